package api

// CreateDelegationToken, versions 0 to 3 (KIP-48, 373), and the checks that RenewDelegationToken
// and ExpireDelegationToken share with it. The active controller decides all three. A broker checks
// them before forwarding, because only it knows the client's security protocol.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// tokenChanges lists the APIs that change delegation tokens.
var tokenChanges = []kmsg.Key{kmsg.CreateDelegationToken, kmsg.RenewDelegationToken, kmsg.ExpireDelegationToken}

// guardTokens returns a handler for tokenChanges that calls h if the client may send the request.
func (a Authorize) guardTokens(h rpc.Handler) rpc.Handler {
	return func(r *rpc.Request) *rpc.Pending {
		req := kmsg.RequestForKey(r.Key)
		if !decode(r, req) {
			return nil
		}
		err := checkTokenClient(r)
		create, creates := req.(*kmsg.CreateDelegationTokenRequest)
		if creates && err == nil {
			owner := controller.TokenOwner(create, r.Conn.Principal)
			if owner != r.Conn.Principal && !a.may(r, kmsg.ACLOperationCreateTokens, kmsg.ACLResourceTypeUser, owner) {
				err = kerr.DelegationTokenAuthorizationFailed
			}
		}
		switch {
		case err == nil:
			return h(r)
		case creates:
			respond(r, controller.TokenResponse(create, r.Conn.Principal, err))
			return nil
		}
		return refuse(r, req, err)
	}
}

// checkTokenClient returns an error unless the client has authenticated with something other than a
// token. Otherwise a stolen token could be used to get new ones forever.
func checkTokenClient(r *rpc.Request) error {
	c := r.Conn
	anonymous := c.Protocol == "PLAINTEXT" || (c.Protocol == "SSL" && c.Principal == rpc.Anonymous)
	if c.Token || (anonymous && !r.Forwarded) {
		return kerr.DelegationTokenRequestNotAllowed
	}
	return nil
}
