package clusterview

import (
	"fmt"
	"maps"
	"math"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/insight/activity"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/standby"
)

// OfflineAdvice says what to do about a partition without a leader.
const OfflineAdvice = `An offline partition waits for a replica that is known to have all committed records; kafka-topics.sh --describe lists such replicas as Isr, Elr or LastKnownElr.
Start the brokers of those replicas. If such a broker runs but its log is offline, revive the log directory, or restart the broker.
If none of those replicas can return with its log, highwater leader-election --election-type unclean makes another replica the leader, which may lose records.`

// Diagnosis is the evidence about a cluster.
type Diagnosis struct {
	*View
	// NoQuorum is why no active controller has described the quorum, or nil.
	NoQuorum error
	// Pair is nil unless the cluster is a standby or has one.
	Pair     *standby.Status
	interval time.Duration // between the two samples
	probes   map[kafka.BrokerID]*brokerProbe
}

// brokerProbe is the evidence about one broker.
type brokerProbe struct {
	dial, answer error
	slowest      time.Duration                     // of its answers to requests that need no work
	ends         [2]map[kafka.TopicPartition]int64 // two samples of its log end offsets
	rates        map[string]int64                  // its replication throttles
	tiers        map[kafka.TopicPartition]*Tier    // of the partitions that it leads
	busiest      []activity.Client                 // if it is overloaded
}

// answerTimeout limits the wait for a connection to a broker that doesn't answer. It is a guess.
const answerTimeout = 5 * time.Second

// Diagnose collects evidence with whatever answers it gets. It watches replicas that lag for a
// time. With proven, it waits until each voter has proven that it is live.
func (s Reader) Diagnose(watch time.Duration, proven bool) (*Diagnosis, error) {
	x := &Diagnosis{View: &View{}, interval: watch, probes: map[kafka.BrokerID]*brokerProbe{}}
	x.NoQuorum = s.ReadQuorum(x.View, proven)
	if !s.Lenient && (client.Denied(x.NoQuorum) || x.NoQuorum == ErrZooKeeperMode) {
		return nil, x.NoQuorum
	} else if x.NoQuorum != nil {
		x.View = &View{}
	}
	if err := s.ReadBrokers(x.View); err != nil {
		return x, err
	}
	watched := x.watched()
	var wg sync.WaitGroup
	wg.Go(func() { x.Pair = s.pairStatus(x.View) })
	for id := range x.Reports {
		p := &brokerProbe{}
		x.probes[id] = p
		wg.Go(func() { s.probeBroker(x, id, watched[id], p) })
		wg.Go(func() { p.busiest = s.probeClients(x.Reports[id]) })
		wg.Go(func() { p.tiers = s.probeTiers(x, id) })
	}
	wg.Wait()
	x.Tiers = map[kafka.TopicPartition]*Tier{}
	for _, p := range x.probes {
		maps.Copy(x.Tiers, p.tiers)
	}
	return x, nil
}

// watched returns, for each broker, the partitions whose ends are sampled there: those in which it
// lags, or that it leads with a lagging follower or without a log.
func (v *View) watched() map[kafka.BrokerID][]kafka.TopicPartition {
	keys := map[kafka.BrokerID][]kafka.TopicPartition{}
	for _, p := range v.Partitions {
		ids := slices.DeleteFunc(v.OutOfSync(p), func(id kafka.BrokerID) bool { b, _ := v.Broker(id); return !b.Live })
		leader := v.Reports[p.Leader]
		if leader != nil && !slices.Contains(ids, p.Leader) && (len(ids) > 0 || leader.lacks(p.ID)) {
			ids = append(ids, p.Leader)
		}
		for _, id := range ids {
			keys[id] = append(keys[id], p.ID)
		}
	}
	return keys
}

func (s Reader) probeBroker(x *Diagnosis, id kafka.BrokerID, keys []kafka.TopicPartition, p *brokerProbe) {
	r := x.Reports[id]
	if !r.Answered {
		var conn net.Conn
		conn, p.dial = (&net.Dialer{Timeout: min(answerTimeout, s.Admin.Timeout)}).DialContext(s.Admin.Context, "tcp", r.Addr)
		if p.dial == nil {
			conn.Close()
			p.answer = r.Err
			if r.Err == nil {
				_, p.answer = s.AskOnce(r.Link, kmsg.NewPtrDescribeClusterRequest())
			}
		}
		return
	}
	if len(keys) == 0 {
		return
	}
	p.ends[0] = s.Offsets(r.Link, keys, client.DebuggingReplica, -1)
	for end := time.Now().Add(x.interval); time.Now().Before(end) && p.answer == nil && client.Sleep(s.Admin.Context, 50*time.Millisecond) == nil; {
		began := time.Now()
		_, p.answer = s.AskOnce(r.Link, kmsg.NewPtrDescribeClusterRequest())
		p.slowest = max(p.slowest, time.Since(began))
	}
	p.ends[1], p.rates = s.Offsets(r.Link, keys, client.DebuggingReplica, -1), s.throttleRates(r, id)
}

// Offsets returns the offsets that a broker reports for a timestamp, or for its log ends with -1.
// It leaves out the partitions without an answer. It is safe for concurrent use.
func (s Reader) Offsets(link *kgo.Broker, keys []kafka.TopicPartition, replica int32, timestamp int64) map[kafka.TopicPartition]int64 {
	offsets := map[kafka.TopicPartition]int64{}
	s.listOffsets(link, keys, replica, timestamp, func(key kafka.TopicPartition, p kmsg.ListOffsetsResponseTopicPartition) {
		if p.ErrorCode == 0 {
			offsets[key] = p.Offset
		}
	})
	return offsets
}

func (s Reader) listOffsets(link *kgo.Broker, keys []kafka.TopicPartition, replica int32, timestamp int64, each func(kafka.TopicPartition, kmsg.ListOffsetsResponseTopicPartition)) {
	if len(keys) > 0 {
		s.askOffsets(link, s.offsetsRequest(keys, replica, timestamp), each)
	}
}

func (s Reader) offsetsRequest(keys []kafka.TopicPartition, replica int32, timestamp int64) *kmsg.ListOffsetsRequest {
	req := client.LookUpOffsets(keys, timestamp, false)
	// A broker whose remote store hangs must answer before the request is given up.
	req.ReplicaID, req.TimeoutMillis = replica, int32(s.Admin.Config.Duration("request.timeout.ms").Milliseconds()/2)
	return req
}

func (s Reader) askOffsets(link *kgo.Broker, req *kmsg.ListOffsetsRequest, each func(kafka.TopicPartition, kmsg.ListOffsetsResponseTopicPartition)) {
	if resp, err := s.AskOnce(link, req); err == nil {
		for _, t := range resp.(*kmsg.ListOffsetsResponse).Topics {
			for _, p := range t.Partitions {
				each(kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}, p)
			}
		}
	}
}

func (s Reader) throttleRates(r *Report, id kafka.BrokerID) map[string]int64 {
	rates := map[string]int64{}
	for name, value := range s.brokerConfigs(r, id, client.LeaderRate, client.FollowerRate) {
		if n, err := strconv.ParseInt(value, 10, 64); err == nil && n < math.MaxInt64 {
			rates[name] = n
		}
	}
	return rates
}

// brokerConfigs returns the values that a broker reports, or none if it doesn't answer.
func (s Reader) brokerConfigs(r *Report, id kafka.BrokerID, names ...string) map[string]string {
	req, values := kmsg.NewPtrDescribeConfigsRequest(), map[string]string{}
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: fmt.Sprint(id), ConfigNames: names}}
	if resp, err := s.AskOnce(r.Link, req); err == nil {
		for _, resource := range resp.(*kmsg.DescribeConfigsResponse).Resources {
			for _, c := range resource.Configs {
				values[c.Name] = text(c.Value)
			}
		}
	}
	return values
}
