package api

// DescribeCluster with the field extension.Timeline reads the changes that a node remembers.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/insight/timeline"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// Voter is another node of the quorum. Ask doesn't block, and calls done once.
type Voter struct {
	ID  kafka.BrokerID
	Ask func(req kmsg.Request, done func(kmsg.Response, error))
}

// maxTimelineQuery leaves room for the fields of later releases.
const maxTimelineQuery = 4 << 10

func timelineQuery(req *kmsg.DescribeClusterRequest) (q timeline.Query, ok bool) {
	ok = len(extension.Timeline.Get(&req.UnknownTags)) <= maxTimelineQuery && extension.Timeline.GetJSON(&req.UnknownTags, &q)
	return q, ok
}

// describeTimeline asks the voters in this broker's name, and applies the client's ACLs to all
// answers. The voters only add what needs Describe on the cluster.
func (b *Broker) describeTimeline(r *rpc.Request, q timeline.Query) *rpc.Pending {
	var voters []Voter
	if q.Controllers && b.Authorize.quietly(r, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster, clusterName) {
		voters = b.Voters()
	}
	others := make([]timeline.Report, len(voters))
	p := &rpc.Pending{Finish: func(r *rpc.Request, _ bool) {
		access := timeline.Access(func(op kmsg.ACLOperation, kind kmsg.ACLResourceType, name string) bool {
			return b.Authorize.quietly(r, op, kind, name)
		})
		reports := append([]timeline.Report{ownReport(b.Journal, b.ID, q)}, others...)
		for i := range reports {
			reports[i].Events = access.Visible(reports[i].Events)
		}
		respondReports(r, reports...)
	}}
	done := afterAll(len(voters), p.Complete)
	for i, v := range voters {
		v.Ask(timeline.Query{From: q.From}.Request(), func(resp kmsg.Response, err error) {
			others[i] = timeline.ReportsOf(v.ID, resp, err)[0]
			done()
		})
	}
	return p
}

// orTimeline answers a broker's query for the timeline, and leaves other requests to describe. The
// answer isn't filtered, so it needs the same permission as the metadata log.
func (c *Controller) orTimeline(describe rpc.Handler) rpc.Handler {
	return func(r *rpc.Request) *rpc.Pending {
		var req kmsg.DescribeClusterRequest
		if !decode(r, &req) {
			return nil
		}
		q, ok := timelineQuery(&req)
		if !ok || c.Journal == nil {
			return describe(r)
		}
		if err := c.Authorize.cluster(r, kmsg.ACLOperationClusterAction); err != nil {
			return deny(r, err)
		}
		respondReports(r, ownReport(c.Journal, c.ID, q))
		return nil
	}
}

func ownReport(j Journal, id kafka.BrokerID, q timeline.Query) timeline.Report {
	report := j.Report(q.From)
	report.Node = id
	return report
}

func respondReports(r *rpc.Request, reports ...timeline.Report) {
	resp := kmsg.NewPtrDescribeClusterResponse()
	extension.Timeline.SetJSON(&resp.UnknownTags, reports)
	respond(r, resp)
}
