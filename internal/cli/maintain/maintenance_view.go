package maintain

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/ops/safety"
)

// clusterView is a cluster as its brokers and its active controller describe it.
//
// The obvious way to get it is to ask one broker. But that broker may be behind, and a broker that
// has just died remains in every ISR until its session ends. Both would lead to a wrong yes. So all
// brokers are asked, and a view is used only if each one answers or is fenced.
type clusterView struct {
	safety.Cluster
	index   map[kafka.TopicPartition]int // into Partitions
	reports map[kafka.BrokerID]*brokerReport
	quorum  *client.QuorumState
	ongoing map[kafka.TopicPartition]admin.Reassignment
	configs map[string]map[string]string // by topic; only the keys that readConfigs asks for
	// doubt is the reason why no decision may be based on this view, or nil.
	doubt error
	// hidden is a topic that a broker stores but doesn't describe, or "".
	hidden string
	// changing is true if the brokers differ about topics, leaders or ISRs. For each partition, the
	// view then has the word of its newest leader.
	changing bool
}

// brokerReport contains the answers of one broker.
type brokerReport struct {
	addr     string
	link     *kgo.Broker
	err      error
	metadata *kmsg.MetadataResponse // nil if the broker is fenced or didn't answer
	dirs     []kmsg.DescribeLogDirsResponseDir
	sizes    map[kafka.TopicPartition]int64
}

func (v *clusterView) partition(id kafka.TopicPartition) (safety.Partition, bool) {
	if i, ok := v.index[keyOf(id)]; ok {
		return v.Partitions[i], true
	}
	return safety.Partition{}, false
}

// size returns the bytes of one replica, or 0 if they are unknown.
func (v *clusterView) size(p kafka.TopicPartition, broker kafka.BrokerID) int64 {
	if r := v.reports[broker]; r != nil {
		return r.sizes[keyOf(p)]
	}
	return 0
}

// view waits for a view that is beyond doubt. Set aboutVoters if a voter is about to be taken away.
func (m *maintenance) view(aboutVoters bool) (v *clusterView, err error) {
	warned := false
	err = m.poll(func(waited time.Duration) (bool, error) {
		v = &clusterView{}
		err := m.readQuorum(v, aboutVoters)
		if err == nil {
			err = m.readBrokers(v)
		}
		if err = cmp.Or(err, v.doubt); err == nil {
			return !v.changing || waited > 2*time.Second, nil
		}
		if waited > m.Admin.Timeout || client.Denied(err) || err == errZooKeeperMode {
			return false, err
		}
		if waited > 2*time.Second && !warned {
			warned = true
			m.Env.Errorf("Waiting: %v", err)
		}
		return false, nil
	})
	return v, err
}

// needs adds the missing operation to an authorization error, and returns other errors unchanged.
func needs(operation string, err error) error {
	j, ok := errors.AsType[*client.JavaError](err)
	if !ok || j.Code != kerr.ClusterAuthorizationFailed.Code && j.Code != kerr.TopicAuthorizationFailed.Code {
		return err
	}
	resource := "the cluster"
	if j.Code == kerr.TopicAuthorizationFailed.Code {
		resource = "all topics"
	}
	text := strings.TrimSuffix(client.CodeError(j.Code, nil).Text, ".")
	return client.CodeError(j.Code, new(fmt.Sprintf("%s; the user needs %s on %s", text, operation, resource)))
}

var errZooKeeperMode = errors.New("a broker can't describe the quorum, so it runs in ZooKeeper mode, and this command needs KRaft mode; " +
	"use kafka-topics --describe --under-replicated-partitions instead")

// readQuorum finds out which voters are live. With proven, it waits for the proof.
func (m *maintenance) readQuorum(v *clusterView, proven bool) error {
	var proof safety.Proof
	return m.poll(func(waited time.Duration) (bool, error) {
		q, err := m.Admin.DescribeQuorum()
		if j, ok := errors.AsType[*client.JavaError](err); ok && strings.HasSuffix(j.Class, ".UnsupportedVersionException") {
			return false, errZooKeeperMode
		} else if err != nil {
			return false, fmt.Errorf("ask the active controller: %w", needs("Describe", err))
		}
		proof.Add(q.DescribeQuorumResponseTopicPartition)
		v.quorum, v.Voters, v.StaticVoters = q, proof.Voters(proven), q.Leader.ReplicaDirectoryID == [16]byte{}
		decided := proof.Decided() && (!proof.Unseen() || waited >= safety.VoterLag)
		// A leader without a majority soon regains it or resigns, so that is worth waiting for.
		return v.HasMajority() && (decided || !proven) || waited > 2*safety.VoterLag, nil
	})
}

// readBrokers fills in brokers and partitions. Without a quorum, it leaves out the ongoing moves.
func (m *maintenance) readBrokers(v *clusterView) error {
	c, err := m.Admin.DescribeCluster(true)
	if err != nil {
		return fmt.Errorf("list the brokers: %w", err)
	}
	if v.ongoing, err = m.readMoves(v); err != nil {
		return err
	}
	v.reports = map[kafka.BrokerID]*brokerReport{}
	for _, n := range c.Brokers {
		b, r := safety.Broker{ID: kafka.BrokerID(n.NodeID), Live: !n.IsFenced}, &brokerReport{addr: client.JoinAddress(n.Host, n.Port)}
		if n.Rack != nil {
			b.Rack = *n.Rack
		}
		if r.link, err = m.LinkTo(r.addr); err != nil {
			return err
		}
		v.Brokers, v.reports[b.ID] = append(v.Brokers, b), r
	}
	var wg sync.WaitGroup
	for i, b := range v.Brokers {
		if r := v.reports[b.ID]; b.Live {
			wg.Go(func() { r.err = m.readBroker(&v.Brokers[i], r) })
		}
	}
	wg.Wait()
	var answered []*kgo.Broker
	for _, b := range v.Brokers {
		if r := v.reports[b.ID]; r.metadata != nil {
			answered = append(answered, r.link)
		}
	}
	if len(answered) > 0 {
		// The bootstrap server may be the next to stop. Few seeds, because they share a timeout.
		m.Admin.Prefer(answered[:min(len(answered), 2)])
	} else {
		v.doubt = errors.New("no broker is in service")
	}
	v.merge()
	if again, err := m.readMoves(v); err != nil {
		return err
	} else if !reflect.DeepEqual(again, v.ongoing) {
		v.doubt = errors.New("partitions keep starting and ending moves")
	}
	v.doubt = cmp.Or(m.checkHidden(v), v.doubt)
	return m.readConfigs(v)
}

// checkHidden returns an error if an ACL hides a stored topic. A topic is also missing just after
// its creation or deletion, which is worth waiting for. Asking for it by name shows the difference.
func (m *maintenance) checkHidden(v *clusterView) error {
	if v.hidden == "" {
		return nil
	}
	req := kmsg.NewPtrMetadataRequest()
	req.Topics, req.AllowAutoTopicCreation = []kmsg.MetadataRequestTopic{{Topic: &v.hidden}}, false
	r, err := m.AskOnce(m.Admin.BootstrapNodes()[0], req)
	if err != nil {
		return nil // the view is in doubt already
	}
	for _, t := range r.(*kmsg.MetadataResponse).Topics {
		if t.ErrorCode == kerr.TopicAuthorizationFailed.Code {
			return fmt.Errorf("describe topic %s: %w", v.hidden, needs("Describe and DescribeConfigs", client.CodeError(t.ErrorCode, nil)))
		}
	}
	return nil
}

func (m *maintenance) readMoves(v *clusterView) (map[kafka.TopicPartition]admin.Reassignment, error) {
	if v.quorum == nil {
		return nil, nil
	}
	moves, err := admin.ListReassignments(m.Admin, nil)
	if err != nil {
		return nil, fmt.Errorf("list the reassignments: %w", needs("Describe", client.Cause(err)))
	}
	return moves, nil
}

func (m *maintenance) readBroker(b *safety.Broker, r *brokerReport) error {
	resp, err := m.AskOnce(r.link, kmsg.NewPtrDescribeLogDirsRequest())
	if err != nil {
		return err
	}
	dirs := resp.(*kmsg.DescribeLogDirsResponse)
	if err := client.CodeError(dirs.ErrorCode, nil); err != nil {
		return needs("Describe", err)
	}
	r.dirs, r.sizes = dirs.Dirs, map[kafka.TopicPartition]int64{}
	var open, free int64
	for _, d := range r.dirs {
		if d.ErrorCode == 0 && !d.IsCordoned {
			open++
			if d.UsableBytes >= 0 {
				free, b.Free = free+d.UsableBytes, &free
			}
		}
		for _, t := range d.Topics {
			for _, p := range t.Partitions {
				if !p.IsFuture {
					r.sizes[kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = p.Size
				}
			}
		}
	}
	b.Cordoned = open == 0
	if resp, err = m.AskOnce(r.link, kmsg.NewPtrMetadataRequest()); err == nil {
		r.metadata = resp.(*kmsg.MetadataResponse)
	}
	return err
}

// merge builds the partitions from the brokers' reports, and notes where they differ.
func (v *clusterView) merge() {
	var live []int32
	for _, b := range v.Brokers {
		if b.Live {
			live = append(live, int32(b.ID))
		}
	}
	newest, mentions := map[kafka.TopicPartition]*kmsg.MetadataResponseTopicPartition{}, 0
	for _, id := range live {
		r := v.reports[kafka.BrokerID(id)]
		if r.err != nil {
			v.doubt = fmt.Errorf("the cluster counts on broker %d, but it doesn't answer at %s: %w", id, r.addr, r.err)
			continue
		}
		if len(r.metadata.Brokers) != len(live) || slices.ContainsFunc(r.metadata.Brokers, func(b kmsg.MetadataResponseBroker) bool { return !slices.Contains(live, b.NodeID) }) {
			v.doubt = fmt.Errorf("broker %d disagrees about which brokers are alive", id)
		}
		for _, t := range r.metadata.Topics {
			for i := range t.Partitions {
				p := &t.Partitions[i]
				k := kafka.TopicPartition{Topic: tool.OrNull(t.Topic), Partition: p.Partition}
				other := cmp.Or(newest[k], p)
				if move, ok := v.ongoing[k]; !slices.Equal(p.Replicas, other.Replicas) || ok && !slices.Equal(p.Replicas, move.Replicas) {
					v.doubt = fmt.Errorf("the nodes disagree about the replicas of %s", k)
				}
				v.changing = v.changing || p.LeaderEpoch != other.LeaderEpoch || !slices.Equal(p.ISR, other.ISR)
				if p == other || p.LeaderEpoch > other.LeaderEpoch || p.LeaderEpoch == other.LeaderEpoch && p.Leader == id {
					newest[k] = p
				}
				mentions++
			}
		}
	}
	v.changing = v.changing || mentions != len(newest)*len(live)
	v.index = make(map[kafka.TopicPartition]int, len(newest))
	ids := convertIDs[kafka.BrokerID, int32]
	for i, k := range client.SortedPartitions(newest) {
		n := newest[k]
		p := safety.Partition{ID: kafka.TopicPartition{Topic: k.Topic, Partition: k.Partition}, Leader: kafka.BrokerID(n.Leader),
			Replicas: ids(n.Replicas), ISR: ids(n.ISR), Adding: ids(v.ongoing[k].Adding), Removing: ids(v.ongoing[k].Removing)}
		p.Size = v.size(p.ID, p.Leader)
		v.Partitions, v.index[k] = append(v.Partitions, p), i
	}
	// Metadata leaves out the topics that the user may not describe. DescribeLogDirs doesn't.
	for id, r := range v.reports {
		for k := range r.sizes {
			if newest[k] == nil && r.err == nil && k.Topic != kafka.ClusterMetadataTopic {
				v.hidden = k.Topic
				v.doubt = fmt.Errorf("broker %d stores %s, but doesn't describe it; this command needs Describe and DescribeConfigs on all topics", id, k)
			}
		}
	}
}

// readConfigs asks each broker about all topics, because the default of min.insync.replicas may
// differ between brokers, and any of them may be the next leader.
func (m *maintenance) readConfigs(v *clusterView) error {
	const minISR = "min.insync.replicas"
	v.configs = map[string]map[string]string{}
	byTopic := map[string]map[kafka.BrokerID]int{}
	for id, r := range v.reports {
		if r.metadata == nil || len(r.metadata.Topics) == 0 {
			continue
		}
		req := kmsg.NewPtrDescribeConfigsRequest()
		for _, t := range r.metadata.Topics {
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: tool.OrNull(t.Topic),
				ConfigNames: []string{minISR, admin.LeaderReplicas, admin.FollowerReplicas}})
		}
		resp, err := m.AskOnce(r.link, req)
		if err != nil {
			return fmt.Errorf("ask broker %d for the configs of topics: %w", id, err)
		}
		for _, t := range resp.(*kmsg.DescribeConfigsResponse).Resources {
			if err := client.CodeError(t.ErrorCode, t.ErrorMessage); err != nil {
				return fmt.Errorf("read the configs of topic %s: %w", t.ResourceName, needs("DescribeConfigs", err))
			}
			values := map[string]string{}
			for _, c := range t.Configs {
				if c.Value != nil {
					values[c.Name] = *c.Value
				}
			}
			n, err := strconv.Atoi(values[minISR])
			if err != nil {
				return fmt.Errorf("read %s of topic %s: %w", minISR, t.ResourceName, err)
			}
			if byTopic[t.ResourceName] == nil {
				byTopic[t.ResourceName] = map[kafka.BrokerID]int{}
			}
			v.configs[t.ResourceName], byTopic[t.ResourceName][id] = values, n
		}
	}
	for i, p := range v.Partitions {
		v.Partitions[i].SetMinISR(byTopic[p.ID.Topic])
	}
	return nil
}
