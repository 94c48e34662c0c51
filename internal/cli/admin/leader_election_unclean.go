package admin

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/cluster/unclean"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// uncleanPatience is how long the tool waits for new leaders, and then for the repair of
// transactions. The value is a guess.
const uncleanPatience = 10 * time.Second

// uncleanElection accompanies one ElectLeaders request.
type uncleanElection struct {
	e     *tool.Env
	links *client.Links
	query unclean.LogEndQuery
	// leaderless contains the partitions in the query.
	leaderless map[kafka.TopicPartition]unclean.Partition
	// accepted has the brokers that have accepted the loss of records; see acceptLosses.
	accepted map[kafka.TopicPartition][]int32

	// The newest metadata:
	addrs      map[kafka.BrokerID]string
	partitions map[kafka.TopicPartition]kmsg.MetadataResponseTopicPartition
}

// queryLogEnds looks at the replicas before the election, while their logs can't change. of is
// nil for all partitions.
func queryLogEnds(e *tool.Env, links *client.Links, of []kafka.TopicPartition) *uncleanElection {
	u := &uncleanElection{e: e, links: links, leaderless: map[kafka.TopicPartition]unclean.Partition{}, accepted: map[kafka.TopicPartition][]int32{}}
	chosen := make(map[kafka.TopicPartition]bool, len(of))
	for _, k := range of {
		chosen[k] = true
	}
	for _, t := range u.refresh() {
		for _, p := range t.Partitions {
			if p.Leader >= 0 || (of != nil && !chosen[kafka.TopicPartition{Topic: *t.Topic, Partition: p.Partition}]) {
				continue
			}
			var live []unclean.Candidate
			for _, id := range p.Replicas {
				if u.addrs[kafka.BrokerID(id)] != "" { // a replica that lacks records is listed as offline
					live = append(live, unclean.Candidate{Broker: kafka.BrokerID(id)})
				}
			}
			tp := kafka.TopicPartition{Topic: *t.Topic, Partition: p.Partition}
			u.leaderless[tp] = unclean.Partition{TopicPartition: tp, TopicID: t.TopicID, LeaderEpoch: kafka.LeaderEpoch(p.LeaderEpoch)}
			u.query.Add(u.leaderless[tp], live)
			u.query.AskOpen(u.leaderless[tp])
		}
	}
	u.run(&u.query.Task, unclean.Timeout)
	return u
}

// refresh reads the metadata. If that fails, the election must still be tried, and it reports a
// cluster that can't be reached.
func (u *uncleanElection) refresh() []kmsg.MetadataResponseTopic {
	a := u.links.Admin
	r, err := a.AnyWithin("metadata", min(a.Timeout, uncleanPatience), client.LookUpAllTopics())
	if err != nil {
		return nil
	}
	m := r.(*kmsg.MetadataResponse)
	u.addrs, u.partitions = map[kafka.BrokerID]string{}, map[kafka.TopicPartition]kmsg.MetadataResponseTopicPartition{}
	for _, b := range m.Brokers {
		u.addrs[kafka.BrokerID(b.NodeID)] = client.JoinAddress(b.Host, b.Port)
	}
	m.Topics = slices.DeleteFunc(m.Topics, func(t kmsg.MetadataResponseTopic) bool { return t.Topic == nil })
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			u.partitions[kafka.TopicPartition{Topic: *t.Topic, Partition: p.Partition}] = p
		}
	}
	return m.Topics
}

func (u *uncleanElection) leader(tp kafka.TopicPartition) kafka.BrokerID {
	if p, ok := u.partitions[tp]; ok {
		return kafka.BrokerID(p.Leader)
	}
	return kafka.NoBroker
}

// finish reports the losses and repairs the transactions. It also repairs partitions that needed no
// election, so that a second run completes what the first could not.
func (u *uncleanElection) finish(resp *kmsg.ElectLeadersResponse) {
	repair := &unclean.Repair{
		Leader:  u.leader,
		Brokers: func() []kafka.BrokerID { return slices.Sorted(maps.Keys(u.addrs)) },
		Ended: func(t unclean.Transaction, o unclean.Outcome) {
			u.e.Errorf("%v: %v the transaction of %s (producer %d) from offset %d, which had no end marker.", t.Partition, o, t.TransactionalID, t.Producer, t.FirstOffset)
		},
	}
	var elected []kafka.TopicPartition
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			tp := kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}
			if p.ErrorCode == 0 {
				elected = append(elected, tp)
			}
			if _, visible := u.partitions[tp]; visible && (p.ErrorCode == 0 || p.ErrorCode == kerr.ElectionNotNeeded.Code) {
				repair.Add(tp)
			}
		}
	}
	// The broker may apply the election after it has passed on the response.
	pending := func(tp kafka.TopicPartition) bool { return u.partitions[tp].Leader < 0 }
	for end := time.Now().Add(uncleanPatience); u.refresh() != nil && slices.ContainsFunc(elected, pending) && time.Now().Before(end); {
		time.Sleep(100 * time.Millisecond)
	}
	for _, tp := range elected {
		u.report(tp)
	}
	u.run(&repair.Task, uncleanPatience)
	left := repair.MissingMarkers()
	for _, t := range left {
		if t.Producer == kafka.NoProducerID {
			u.e.Errorf("%v: could not look for open transactions: %v", t.Partition, t.Err)
		} else {
			u.e.Errorf("%v: the transaction of producer %d from offset %d is still open: %v", t.Partition, t.Producer, t.FirstOffset, t.Err)
		}
	}
	if len(left) > 0 {
		u.e.FailLine("read_committed consumers may be stuck. Run this command again with these partitions named, or run highwater doctor, which says how to end a transaction.")
	}
}

func (u *uncleanElection) report(tp kafka.TopicPartition) {
	before, queried := u.leaderless[tp]
	after := u.partitions[tp]
	if !queried || kafka.LeaderEpoch(after.LeaderEpoch) != before.LeaderEpoch+1 {
		u.e.Errorf("%v: the lost range is unknown, because the tool did not see the partition right before and after the election.", tp)
		return
	}
	var replicas []kafka.BrokerID
	for _, id := range after.Replicas {
		replicas = append(replicas, kafka.BrokerID(id))
	}
	loss := u.query.Loss(before, replicas, u.leader(tp))
	u.e.Errorf("%v: broker %d leads now.\n  %s", tp, loss.Leader, strings.Join(loss.Lines(), "\n  "))
	if u.isTiered(tp) {
		u.e.Errorf("  The topic is tiered. Lost records that were uploaded stay in remote storage, and highwater tiered diverged saves them.")
		u.e.Errorf("  If the partition has started empty, highwater tiered resume brings them back, but only until its first write.")
	}
}

// isTiered reports whether a partition is known to use remote storage.
func (u *uncleanElection) isTiered(tp kafka.TopicPartition) bool {
	if _, hasCatalog := u.partitions[kafka.TopicPartition{Topic: kafka.RemoteLogMetadata}]; !hasCatalog {
		return false
	}
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: tp.Topic, ConfigNames: []string{"remote.storage.enable"}}}
	resp, err := u.links.Admin.AnyWithin("describeConfigs", uncleanPatience, req)
	return err == nil && slices.ContainsFunc(resp.(*kmsg.DescribeConfigsResponse).Resources, func(r kmsg.DescribeConfigsResponseResource) bool {
		return len(r.Configs) == 1 && r.Configs[0].Value != nil && *r.Configs[0].Value == "true"
	})
}

// run sends the questions of a task until it is done.
func (u *uncleanElection) run(t *unclean.Task, limit time.Duration) {
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(u.links.Admin.Context)
	defer cancel()
	answers := make(chan func())
	for t.Start(time.Now(), limit); ; {
		for _, q := range t.Step(time.Now()) {
			send := u.sender(q.To)
			asking.Go(func() {
				one, cancel := context.WithTimeout(ctx, unclean.Timeout)
				defer cancel()
				resp, err := send(one, q.Request)
				select {
				case answers <- func() { q.Answer(time.Now(), resp, err) }:
				case <-ctx.Done():
				}
			})
		}
		if t.Done() {
			return
		}
		select {
		case deliver := <-answers:
			deliver()
		case <-time.After(time.Until(t.Deadline())):
		case <-ctx.Done():
			return
		}
	}
}

// sender returns a function that sends requests to a broker from any goroutine.
func (u *uncleanElection) sender(id kafka.BrokerID) func(context.Context, kmsg.Request) (kmsg.Response, error) {
	if addr := u.addrs[id]; addr != "" {
		if b, err := u.links.LinkTo(addr); err == nil {
			return b.Request
		}
	}
	return func(context.Context, kmsg.Request) (kmsg.Response, error) { return nil, kerr.BrokerNotAvailable }
}
