package api

// SaslAuthenticate, versions 0 to 2 (KIP-152, KIP-368).

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// SaslAuthenticate handles API 36 on a connection that needs no login. The server handles logins
// itself.
func SaslAuthenticate(r *rpc.Request) *rpc.Pending {
	if decode(r, new(kmsg.SASLAuthenticateRequest)) {
		respond(r, &kmsg.SASLAuthenticateResponse{
			ErrorCode: kerr.IllegalSASLState.Code, ErrorMessage: new("SaslAuthenticate request received after successful authentication"),
		})
	}
	return nil
}
