package monitor

// This file answers the questions of highwater safe over HTTP.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/maintenance/safety"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/observe"
)

// safeWait limits the time for finding out the cluster's state. It exceeds safety.VoterLag.
const safeWait = 5 * time.Second

// judge judges one step.
type judge = func(*safety.Cluster) safety.Verdict

// checks returns the paths that need a password, except for the metrics.
func (m *Monitor) checks() map[string]observe.Check {
	return map[string]observe.Check{
		"/health":   m.health,
		"/profiles": profiles,
		"/safe/stop": m.safe(func(p *parameters) judge {
			racks := p.left["rack"] // a name may have a comma
			delete(p.left, "rack")
			var ids []kafka.BrokerID
			if len(racks) == 0 || p.left.Has("broker") {
				ids = p.takeIDs("broker")
			}
			return func(c *safety.Cluster) safety.Verdict { return safety.StopRacks(c, racks, ids...) }
		}),
		"/safe/drain": m.safe(func(p *parameters) judge {
			ids := p.takeIDs("broker")
			return func(c *safety.Cluster) safety.Verdict { return safety.Drain(c, ids...) }
		}),
		"/safe/remove-controller": m.safe(func(p *parameters) judge {
			id := kafka.BrokerID(p.takeNumber("controller"))
			return func(c *safety.Cluster) safety.Verdict { return safety.RemoveController(c, id) }
		}),
		"/safe/min-isr": m.safe(func(p *parameters) judge {
			value, topics := p.takeNumber("value"), p.takeList("topic")
			return func(c *safety.Cluster) safety.Verdict { return safety.SetMinISR(c, int(value), topics...) }
		}),
		"/safe/reassign": m.safe(func(p *parameters) judge {
			tp := kafka.TopicPartition{Topic: p.takeOne("topic"), Partition: p.takeNumber("partition")}
			moves := []safety.Move{{Partition: tp, Replicas: p.takeIDs("replicas")}}
			return func(c *safety.Cluster) safety.Verdict { return safety.Reassign(c, moves) }
		}),
	}
}

func (m *Monitor) safe(parse func(*parameters) judge) observe.Check {
	return func(ctx context.Context, query url.Values) (any, bool, error) {
		p := parameters{left: query}
		judge := parse(&p)
		for name := range p.left { // a yes must not be the answer to a different question
			p.refuse("unknown parameter %q", name)
		}
		if p.err != nil {
			return nil, false, p.err
		}
		c, err := m.currentCluster(ctx)
		if err != nil {
			reason := safety.Reason{Kind: safety.NoQuorum, Text: "the state of the cluster is unknown: " + err.Error()}
			return safety.Verdict{Reasons: []safety.Reason{reason}, Risks: []safety.Risk{}}, false, nil
		}
		v := judge(c)
		return v, v.Safe, nil
	}
}

// currentCluster describes the cluster at some moment after the call began. The node's image alone
// may be old, and a voter that has just died still looks live to the leader. So this waits until
// each live voter is proven, and until the image has everything committed by then.
//
// Likewise, a frozen broker stays in every ISR until its session ends. Brokers fetch the metadata
// log too, so each one that is in service must give the same proof, or there is no answer.
func (m *Monitor) currentCluster(ctx context.Context) (*safety.Cluster, error) {
	if problem := m.staleness(); problem != "" {
		return nil, errors.New(problem)
	}
	ctx, cancel := context.WithTimeout(ctx, safeWait)
	defer cancel()
	pause := func() error {
		select {
		case <-ctx.Done():
			return errors.New("this node could not catch up with the active controller in time")
		case <-time.After(25 * time.Millisecond):
			return nil
		}
	}
	var proof safety.Liveness
	first, err := m.describeQuorum(ctx)
	q := first
	for ; err == nil; q, err = m.describeQuorum(ctx) {
		proof.Add(q)
		image := m.node.Image()
		if err := checkBrokers(image, &proof, safety.NotFetched); err != nil {
			return nil, err
		}
		if proof.Decided() && checkBrokers(image, &proof, safety.Proven) == nil {
			break
		}
		if err := pause(); err != nil {
			return nil, err
		}
	}
	if err != nil {
		return nil, err
	}
	if q.LeaderEpoch != first.LeaderEpoch || q.HighWatermark < 0 {
		return nil, errors.New("the active controller has just changed")
	}
	for m.node.Image().Provenance().Offset+1 < q.HighWatermark {
		if err := pause(); err != nil {
			return nil, err
		}
	}
	image := m.node.Image() // it may have more brokers by now
	if err := checkBrokers(image, &proof, safety.FetchedOnce); err != nil {
		return nil, err
	}
	c, err := m.describeCluster(image, proof.Voters(true))
	if err != nil {
		return nil, err
	}
	c.Reach = proof.Reach()
	return c, nil
}

func (m *Monitor) describeCluster(image *metadata.Image, voters []safety.Voter) (*safety.Cluster, error) {
	c := &safety.Cluster{StaticVoters: m.quorum.Load().Status().KRaftVersion == 0, Racks: safeguard.RackRule(image)}
	c.ControllerRacks = safeguard.ControllerRacks(image)
	for _, v := range voters {
		b := image.Broker(v.ID)
		stopping := b != nil && b.ShuttingDown && !b.Fenced
		c.Voters = append(c.Voters, safety.Voter{ID: v.ID, Live: v.Live && !stopping})
	}
	for b := range image.Brokers() {
		open := slices.ContainsFunc(b.LogDirs, func(d kafka.DirectoryID) bool { return !slices.Contains(b.CordonedDirs, d) })
		c.Brokers = append(c.Brokers, safety.Broker{
			ID: b.ID, Rack: *cmp.Or(b.Rack, new("")), Live: !b.Fenced && !b.ShuttingDown, Cordoned: len(b.LogDirs) > 0 && !open,
		})
	}
	for t := range image.Topics() {
		minISR, err := m.clusterMinISR(image, t.Name)
		if err != nil {
			return nil, err
		}
		all := slices.Compact(slices.Sorted(maps.Values(minISR)))
		for id, p := range t.Partitions() {
			part := safety.Partition{
				ID: kafka.TopicPartition{Topic: t.Name, Partition: id}, Leader: p.Leader,
				Replicas: p.Replicas, ISR: p.ISR, Adding: p.Adding, Removing: p.Removing,
			}
			part.SetMinISR(minISR[p.Leader], all)
			c.Partitions = append(c.Partitions, part)
		}
	}
	return c, nil
}

// clusterMinISR returns the min.insync.replicas that each broker uses for a topic. Without ELR, the
// value can come from each broker's own config. If a broker hasn't registered its file's value, we
// assume that its file agrees with ours.
func (m *Monitor) clusterMinISR(image *metadata.Image, topic string) (map[kafka.BrokerID]kafka.MinISR, error) {
	_, ofTopic := image.ConfigValue(metadata.Resource{Type: metadata.ResourceTopic, Name: topic}, safeguard.MinISRKey)
	ofCluster, _ := safeguard.ClusterMinISR(image)
	byBroker := map[kafka.BrokerID]kafka.MinISR{}
	for b := range image.Brokers() {
		file, known := safeguard.FileMinISR(b)
		if !known {
			file = m.static.FileMinISR()
		}
		if !known && !ofTopic && ofCluster == 0 && file == 0 && !m.static.IsBroker {
			return nil, errors.New("this controller doesn't know the brokers' min.insync.replicas; ask a broker")
		}
		byBroker[b.ID] = safeguard.MinISR(image, topic, b.ID, file)
	}
	return byBroker, nil
}

// checkBrokers returns an error if the Contact of a broker in service is below least.
func checkBrokers(image *metadata.Image, proof *safety.Liveness, least safety.Contact) error {
	for b := range image.Brokers() {
		if !b.Fenced && !b.ShuttingDown && proof.Broker(b.ID) < least {
			return fmt.Errorf("the cluster counts on broker %d, but the active controller doesn't hear from it", b.ID)
		}
	}
	return nil
}

func (m *Monitor) describeQuorum(ctx context.Context) (q *kmsg.DescribeQuorumResponseTopicPartition, err error) {
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: kafka.ClusterMetadataTopic, Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1)}}
	extension.UnreachedVoters.SetIf(&req.Topics[0].Partitions[0].UnknownTags, true)
	var resp *kmsg.DescribeQuorumResponse
	done := make(chan error, 1)
	// A shorter timeout could fail the clients' requests, which share the connection.
	m.quorum.Load().AskController(req, m.static.RequestTimeout(), func(r kmsg.Response, err error) {
		resp, _ = r.(*kmsg.DescribeQuorumResponse)
		done <- err
	})
	select {
	case err = <-done:
	case <-ctx.Done():
		err = ctx.Err()
	}
	switch {
	case err != nil:
	case resp.ErrorCode != 0 || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1:
		err = kerr.ForCode(cmp.Or(resp.ErrorCode, kerr.UnknownServerError.Code))
	default:
		q = &resp.Topics[0].Partitions[0]
		err = kerr.ForCode(q.ErrorCode)
	}
	if err != nil {
		return nil, fmt.Errorf("describe the quorum: %w", err)
	}
	return q, nil
}

// parameters parses a query, and keeps the first error.
type parameters struct {
	left url.Values
	err  error
}

func (p *parameters) refuse(format string, args ...any) {
	p.err = cmp.Or(p.err, fmt.Errorf(format, args...))
}

// takeList accepts both a=1,2 and a=1&a=2.
func (p *parameters) takeList(name string) (list []string) {
	for _, v := range p.left[name] {
		list = append(list, strings.Split(v, ",")...)
	}
	delete(p.left, name)
	return list
}

func (p *parameters) takeOne(name string) string {
	list := p.takeList(name)
	if len(list) != 1 {
		p.refuse("parameter %s needs exactly one value", name)
		return ""
	}
	return list[0]
}

func (p *parameters) takeNumber(name string) int32 { return p.number(name, p.takeOne(name)) }

func (p *parameters) takeIDs(name string) (ids []kafka.BrokerID) {
	for _, text := range p.takeList(name) {
		ids = append(ids, kafka.BrokerID(p.number(name, text)))
	}
	if len(ids) == 0 {
		p.refuse("parameter %s is missing; for example, add %[1]s=1", name)
	}
	return ids
}

func (p *parameters) number(name, text string) int32 {
	n, err := strconv.ParseUint(text, 10, 31)
	if err != nil {
		p.refuse("parameter %s must be a number from 0, not %q", name, text)
	}
	return int32(n)
}
