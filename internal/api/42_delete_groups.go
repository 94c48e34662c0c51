package api

// DeleteGroups, versions 0 to 3 (KIP-229, 1331). It removes groups without members, including their
// offsets.

import (
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// DeleteGroups handles API 42.
func (g *Groups) DeleteGroups(r *rpc.Request) *rpc.Pending {
	req := kmsg.NewPtrDeleteGroupsRequest()
	if !decodeKept(r, req) {
		return nil
	}
	resp := kmsg.NewPtrDeleteGroupsResponse()
	refuseGroup := func(name string, err error) {
		resp.Groups = append(resp.Groups, kmsg.DeleteGroupsResponseGroup{Group: name, ErrorCode: kerr.Code(err)})
	}
	slices.Sort(req.Groups)
	var allowed []string
	for _, name := range slices.Compact(req.Groups) {
		if g.mayGroup(r, kmsg.ACLOperationDelete, name) {
			allowed = append(allowed, name)
		} else {
			refuseGroup(name, kerr.GroupAuthorizationFailed)
		}
	}
	parts, changed := g.parts(allowed), changesOf(g.Broker.Journal, r)
	pending := &rpc.Pending{Finish: func(r *rpc.Request, _ bool) {
		for _, p := range parts {
			if p.err != nil {
				for _, name := range p.groups {
					refuseGroup(name, p.err)
				}
				continue
			}
			resp.Groups = append(resp.Groups, p.resp.(*kmsg.DeleteGroupsResponse).Groups...)
		}
		respond(r, resp)
	}}
	done := afterAll(len(parts), pending.Complete)
	for _, p := range parts {
		g.clearShareGroups(p, func(failed map[string]int16, err error) {
			p.err = err
			if err != nil {
				done()
				return
			}
			g.Shards.Do(p.partition, func(s *group.Shard, _ time.Time, call coordinator.Call) coordinator.Result {
				return s.DeleteGroups(call, p.groups, failed)
			}, func(resp kmsg.Response, err error) {
				p.resp, p.err = resp, err
				changed.deletedGroups(resp, err)
				done()
			})
		})
	}
	return pending
}

// clearShareGroups deletes the state that the share coordinators have for the empty share groups
// in p. It calls done with their error code for each such group, or with the shard's error.
func (g *Groups) clearShareGroups(p *part, done func(codes map[string]int16, err error)) {
	var next []*kmsg.DeleteShareGroupStateRequest
	g.Shards.Do(p.partition, func(s *group.Shard, now time.Time, call coordinator.Call) (out coordinator.Result) {
		out, next = s.ClearShareGroups(now, call, p.groups)
		return out
	}, func(_ kmsg.Response, err error) {
		if err != nil {
			done(nil, err)
			return
		}
		codes := make([]int16, len(next))
		answered := afterAll(len(next), func() {
			byGroup := map[string]int16{}
			for i, req := range next {
				byGroup[req.GroupID] = codes[i]
			}
			done(byGroup, nil)
		})
		for i, req := range next {
			g.Broker.ShareStates.Delete(req, func(resp *kmsg.DeleteShareGroupStateResponse) {
				for _, t := range resp.Topics {
					for _, x := range t.Partitions {
						codes[i] = cmp.Or(codes[i], x.ErrorCode)
					}
				}
				answered()
			})
		}
	})
}
