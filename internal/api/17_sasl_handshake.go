package api

// SaslHandshake, versions 0 and 1 (KIP-43, KIP-152).

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// SaslHandshake handles API 17 on a connection that needs no login. The server handles logins
// itself.
func SaslHandshake(r *rpc.Request) *rpc.Pending {
	if decode(r, new(kmsg.SASLHandshakeRequest)) {
		respond(r, &kmsg.SASLHandshakeResponse{ErrorCode: kerr.IllegalSASLState.Code})
	}
	return nil
}
