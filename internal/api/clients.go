package api

// This file notes the topics that a client uses, and answers highwater clients.

import (
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/insight/activity"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// describeClients responds within its turn, because encoding the report is much of the work.
func (b *Broker) describeClients(r *rpc.Request, q activity.Query, finish finisher[activity.Report]) *rpc.Pending {
	if err := b.checkClientsQuery(r, q); err != nil {
		finish(r, activity.Report{}, err)
		return nil
	}
	defer r.TakeReportTurn().Leave()
	report := b.Clients.Report(r.Now, q)
	if !q.WithBrokers {
		report.Clients = slices.DeleteFunc(report.Clients, sentByBroker(b.Image(), b.Config().InterBrokerListener))
	}
	if q.Limit > 0 { // otherwise the client ranks the sums
		report.Clients = q.Rank(report.Clients)
	}
	hiddenTopic, hiddenGroup := b.hides(r, kmsg.ACLResourceTypeTopic), b.hides(r, kmsg.ACLResourceTypeGroup)
	for i := range report.Clients {
		c := &report.Clients[i]
		c.Writes, c.Reads = slices.DeleteFunc(c.Writes, hiddenTopic), slices.DeleteFunc(c.Reads, hiddenTopic)
		c.Groups = slices.DeleteFunc(c.Groups, hiddenGroup)
	}
	finish(r, report, nil)
	return nil
}

// sentByBroker returns a test for the requests of coordinators, whose client id is their broker's
// id. An application with such an id still shows, because it uses a topic or a group.
func sentByBroker(image *metadata.Image, listener string) func(activity.Client) bool {
	return func(c activity.Client) bool {
		if c.Listener != listener || len(c.Writes)+len(c.Reads)+len(c.Groups) > 0 {
			return false
		}
		id, err := strconv.ParseInt(c.ClientID, 10, 32)
		return err == nil && image.Broker(kafka.BrokerID(id)) != nil
	}
}

// checkClientsQuery checks that the user may describe the topic and the group of a query.
func (b *Broker) checkClientsQuery(r *rpc.Request, q activity.Query) error {
	switch {
	case q.Topic != "" && !b.may(r, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTopic, q.Topic):
		return kerr.TopicAuthorizationFailed.With("The user needs Describe on the topic")
	case q.Group != "" && !b.may(r, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup, q.Group):
		return kerr.GroupAuthorizationFailed.With("The user needs Describe on the group")
	}
	return nil
}

// hides returns a function that reports whether the user may not see a topic or a group.
func (b *Broker) hides(r *rpc.Request, kind kmsg.ACLResourceType) func(activity.Use) bool {
	hidden := map[string]bool{}
	return func(u activity.Use) bool {
		if _, known := hidden[u.Name]; !known {
			hidden[u.Name] = !b.Authorize.quietly(r, kmsg.ACLOperationDescribe, kind, u.Name)
		}
		return hidden[u.Name]
	}
}

func (c *produceCall) noteTopics(r *rpc.Request) {
	for i := range c.parts {
		if p := &c.parts[i]; p.replica != nil {
			r.Notes.Use(activity.Write, p.replica.Partition().Topic, len(p.Records))
		}
	}
}

// noteTopics also notes the topics without new records. An idle session visits them in each round.
func (c *fetchCall) noteTopics(r *rpc.Request) {
	if r.Notes == nil || r.Conn.Node {
		return
	}
	for i := range c.open {
		r.Notes.Use(activity.Read, c.open[i].replica.Partition().Topic, 0)
	}
	r.Notes.SetError(c.resp.ErrorCode)
	for i := range c.resp.Topics {
		t, bytes := &c.resp.Topics[i], 0
		for j := range t.Partitions {
			r.Notes.SetError(t.Partitions[j].ErrorCode)
			bytes += t.Partitions[j].Bytes()
		}
		if bytes == 0 {
			continue
		}
		if t.Name != "" {
			r.Notes.Use(activity.Read, t.Name, bytes)
		} else if topic := c.broker.Image().TopicByID(t.ID); topic != nil {
			r.Notes.Use(activity.Read, topic.Name, bytes)
		}
	}
}

func (c *shareFetch) noteTopics(r *rpc.Request) {
	r.Notes.Use(activity.Group, c.member.Group, 0)
	for _, p := range c.open {
		bytes := 0
		if p.records != nil {
			bytes = p.records.Len()
		}
		r.Notes.Use(activity.Read, p.from.Replica().Partition().Topic, bytes)
	}
}
