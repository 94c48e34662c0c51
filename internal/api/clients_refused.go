package api

// This file answers highwater clients --refused:
//
//  1. Everybody may see their own refusals. Those of others need Describe on the cluster.
//  2. The name of a resource needs Describe on it, also in one's own refusals. A client that has
//     sent a topic's ID, or has asked for a group, must not learn the topic's name here.
//  3. The controllers deny changes of the metadata. A broker asks them in its own name, and applies
//     the rules above to their answers.

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/insight/activity"
	"github.com/highwater/highwater/internal/transport/rpc"
)

func (b *Broker) describeRefusals(r *rpc.Request, q activity.Query, finish finisher[activity.RefusalReports]) *rpc.Pending {
	own := r.Conn.Principal
	onlyOwn := !b.Authorize.quietly(r, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster, clusterName)
	if onlyOwn {
		if q.User != "" && q.User != own && "User:"+q.User != own {
			finish(r, activity.RefusalReports{}, &calls.Denial{Operation: kmsg.ACLOperationDescribe})
			return nil
		}
		q.User = own
	}
	forVoters := activity.Query{Refused: true, User: q.User}
	return b.askVoters(q.Controllers, calls.Refusals, forVoters, func(r *rpc.Request, voters []voterAnswer[activity.RefusalReports]) {
		defer r.TakeReportTurn().Leave()
		reports := []activity.RefusalReport{b.Clients.Refusals(r.Now, q)}
		reports[0].Node = b.ID
		for _, v := range voters {
			if v.err != nil {
				reports = append(reports, activity.RefusalReport{Node: v.id, Error: v.err.Error()})
			} else {
				reports = append(reports, v.answer.Nodes[0])
			}
		}
		for i := range reports {
			list := reports[i].Refusals
			if onlyOwn { // the query also matches the user "User:" + own
				list = slices.DeleteFunc(list, func(x activity.Refusal) bool { return x.User != activity.Shorten(own) })
			}
			for j := range list {
				b.hideResource(r, &list[j].Denial)
			}
			reports[i].Refusals = activity.MergeRefusals(list)
		}
		finish(r, activity.RefusalReports{Nodes: reports, OnlyOwn: onlyOwn}, nil)
	})
}

// hideResource removes the name of a resource that the client may not describe.
func (b *Broker) hideResource(r *rpc.Request, d *activity.Denial) {
	if d.Resource == "" {
		return
	}
	kind, err := kmsg.ParseACLResourceType(d.ResourceType)
	visible := false
	switch {
	case err != nil: // from a later release
	case kind == kmsg.ACLResourceTypeCluster:
		visible = true
	case kind == kmsg.ACLResourceTypeUser: // users have no Describe of their own
		visible = b.Authorize.quietly(r, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster, clusterName)
	default:
		visible = b.Authorize.quietly(r, kmsg.ACLOperationDescribe, kind, d.Resource)
	}
	if !visible {
		d.Resource, d.Hidden = "", true
	}
}

func (c *Controller) describeRefusals(r *rpc.Request, q activity.Query) (activity.RefusalReports, error) {
	report := c.Clients.Refusals(r.Now, q)
	report.Node = c.ID
	return activity.RefusalReports{Nodes: []activity.RefusalReport{report}}, nil
}
