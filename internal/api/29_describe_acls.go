package api

// DescribeAcls, versions 0 to 3 (KIP-140, 290, 373). Each node answers from its own metadata.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/security/auth"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// DescribeACLs handles API 29 on a broker listener.
func (b *Broker) DescribeACLs(r *rpc.Request) *rpc.Pending {
	return describeACLs(r, b.Authorize, b.Image())
}

// DescribeACLs handles API 29 on a controller listener.
func (c *Controller) DescribeACLs(r *rpc.Request) *rpc.Pending {
	return describeACLs(r, c.Authorize, c.Image())
}

func describeACLs(r *rpc.Request, authorize Authorize, image *metadata.Image) *rpc.Pending {
	req := kmsg.NewPtrDescribeACLsRequest()
	if !decode(r, req) {
		return nil
	}
	if authorize == nil {
		return refuse(r, req, kerr.SecurityDisabled.With("No Authorizer is configured on the broker"))
	}
	filter := auth.Filter{
		ResourceType: req.ResourceType, ResourceName: req.ResourceName, ResourcePatternType: req.ResourcePatternType,
		Principal: req.Principal, Host: req.Host, Operation: req.Operation, PermissionType: req.PermissionType,
	}
	if err := filter.Check(); err != nil {
		return refuse(r, req, err)
	}
	type pattern struct {
		resourceType, patternType int8
		name                      string
	}
	resp := kmsg.NewPtrDescribeACLsResponse()
	resp.ErrorMessage = new("") // as in Kafka
	positions := make(map[pattern]int)
	for a := range image.ACLs() {
		if !filter.Matches(a) {
			continue
		}
		p := pattern{a.ResourceType, a.PatternType, a.ResourceName}
		if _, ok := positions[p]; !ok {
			positions[p] = len(resp.Resources)
			resp.Resources = append(resp.Resources, kmsg.DescribeACLsResponseResource{
				ResourceType: kmsg.ACLResourceType(a.ResourceType), ResourceName: a.ResourceName, ResourcePatternType: kmsg.ACLResourcePatternType(a.PatternType),
			})
		}
		out := &resp.Resources[positions[p]]
		out.ACLs = append(out.ACLs, kmsg.DescribeACLsResponseResourceACL{
			Principal: a.Principal, Host: a.Host, Operation: kmsg.ACLOperation(a.Operation), PermissionType: kmsg.ACLPermissionType(a.Permission),
		})
	}
	respond(r, resp)
	return nil
}
