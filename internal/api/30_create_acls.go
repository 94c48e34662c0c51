package api

// CreateAcls and DeleteAcls, versions 0 to 3 (KIP-140, 290, 373). Brokers forward them.

import (
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// alterACLs handles APIs 30 and 31 on a controller listener.
func (c *Controller) alterACLs(r *rpc.Request) *rpc.Pending {
	if c.Authorize == nil {
		respondError(r, r.Body, kerr.SecurityDisabled.With("No Authorizer is configured."))
		return nil
	}
	return c.decide(r)
}
