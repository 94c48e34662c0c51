package api

// calls.Timeline reads the changes that a node remembers.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/insight/timeline"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// describeTimeline applies the client's ACLs to all answers. The voters only add what needs
// Describe on the cluster.
func (b *Broker) describeTimeline(r *rpc.Request, q timeline.Query, finish finisher[[]timeline.Report]) *rpc.Pending {
	withVoters := q.Controllers && b.Authorize.quietly(r, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster, clusterName)
	return b.askVoters(withVoters, calls.Timeline, timeline.Query{From: q.From}, func(r *rpc.Request, voters []voterAnswer[[]timeline.Report]) {
		access := timeline.Access(func(op kmsg.ACLOperation, kind kmsg.ACLResourceType, name string) bool {
			return b.Authorize.quietly(r, op, kind, name)
		})
		reports := []timeline.Report{ownReport(b.Journal, b.ID, q)}
		for _, v := range voters {
			reports = append(reports, timeline.ReportsOf(v.id, v.answer, v.err)[0])
		}
		for i := range reports {
			reports[i].Events = access.Visible(reports[i].Events)
		}
		finish(r, reports, nil)
	})
}

func (c *Controller) describeTimeline(_ *rpc.Request, q timeline.Query) ([]timeline.Report, error) {
	return []timeline.Report{ownReport(c.Journal, c.ID, q)}, nil
}

func ownReport(j Journal, id kafka.BrokerID, q timeline.Query) timeline.Report {
	report := j.Report(q.From)
	report.Node = id
	return report
}
