package clusterview

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/cluster/balance"
	"github.com/highwater/highwater/internal/insight/rates"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

// Reader reads views. It is not safe for concurrent use.
type Reader struct {
	*client.Links
	// Lenient makes ReadBrokers go on without what the user may not see or a node doesn't tell. The
	// view's Incomplete then says what is missing.
	Lenient bool
}

// Poll calls check until it is done or fails. The pauses grow from 20 ms to a second.
func Poll(ctx context.Context, check func(waited time.Duration) (done bool, err error)) error {
	for began := time.Now(); ; {
		if done, err := check(time.Since(began)); done || err != nil {
			return err
		}
		if err := client.Sleep(ctx, min(20*time.Millisecond+time.Since(began)/10, time.Second)); err != nil {
			return err
		}
	}
}

// AwaitComplete waits for a view on which all nodes agree. Set aboutVoters if a voter is about to
// be taken away. waiting is called once if that takes long.
func (s Reader) AwaitComplete(aboutVoters bool, waiting func(reason error)) (v *View, err error) {
	warned := false
	err = Poll(s.Admin.Context, func(waited time.Duration) (bool, error) {
		v = &View{}
		err := s.ReadQuorum(v, aboutVoters)
		if err == nil {
			err = s.ReadBrokers(v)
		}
		if err = cmp.Or(err, v.Incomplete); err == nil {
			return !v.Changing || waited > 2*time.Second, nil
		}
		if waited > s.Admin.Timeout || client.Denied(err) || err == ErrZooKeeperMode {
			return false, err
		}
		if waited > 2*time.Second && !warned {
			warned = true
			waiting(err)
		}
		return false, nil
	})
	return v, err
}

// NeedsACL adds the missing operation to an authorization error, and returns other errors
// unchanged.
func NeedsACL(operation string, err error) error {
	j, ok := errors.AsType[*client.JavaError](err)
	if !ok || (j.Code != kerr.ClusterAuthorizationFailed.Code && j.Code != kerr.TopicAuthorizationFailed.Code) {
		return err
	}
	resource := "the cluster"
	if j.Code == kerr.TopicAuthorizationFailed.Code {
		resource = "all topics"
	}
	text := strings.TrimSuffix(client.CodeError(j.Code, nil).Text, ".")
	return client.CodeError(j.Code, new(fmt.Sprintf("%s; the user needs %s on %s", text, operation, resource)))
}

// ErrZooKeeperMode means that the cluster has no quorum to describe.
var ErrZooKeeperMode = errors.New("a broker can't describe the quorum, so it runs in ZooKeeper mode, and this command needs KRaft mode; " +
	"use kafka-topics --describe --under-replicated-partitions instead")

// ReadQuorum finds out which voters are live. With proven, it waits for the proof.
func (s Reader) ReadQuorum(v *View, proven bool) error {
	var proof safety.Liveness
	return Poll(s.Admin.Context, func(waited time.Duration) (bool, error) {
		q, err := s.Admin.DescribeQuorum()
		if client.IsException(err, client.UnsupportedVersionException) {
			return false, ErrZooKeeperMode
		} else if err != nil {
			return false, fmt.Errorf("ask the active controller: %w", NeedsACL("Describe", err))
		}
		proof.Add(q.DescribeQuorumResponseTopicPartition)
		v.Quorum, v.Voters, v.StaticVoters = q, proof.Voters(proven), q.Leader.ReplicaDirectoryID == [16]byte{}
		v.Reach = proof.Reach()
		decided := proof.Decided() && (!proof.NeverCaughtUp() || waited >= safety.VoterLag)
		// A leader without a majority soon regains it or resigns, so that is worth waiting for.
		return (v.HasMajority() && (decided || !proven)) || waited > 2*safety.VoterLag, nil
	})
}

// ReadBrokers fills in brokers and partitions. Without a quorum, it leaves out the ongoing moves.
func (s Reader) ReadBrokers(v *View) error {
	c, err := s.Admin.DescribeCluster(true)
	if err != nil {
		return fmt.Errorf("list the brokers: %w", err)
	}
	if v.Ongoing, err = s.readMoves(v); err != nil {
		return err
	}
	v.Reports = map[kafka.BrokerID]*Report{}
	for _, n := range c.Brokers {
		b, r := safety.Broker{ID: kafka.BrokerID(n.NodeID), Live: !n.IsFenced}, &Report{Addr: client.JoinAddress(n.Host, n.Port)}
		if n.Rack != nil {
			b.Rack = *n.Rack
		}
		if r.Link, err = s.LinkTo(r.Addr); err != nil {
			return err
		}
		v.Brokers, v.Reports[b.ID] = append(v.Brokers, b), r
	}
	var wg sync.WaitGroup
	for i, b := range v.Brokers {
		if b.Live {
			r := v.Reports[b.ID]
			wg.Go(func() { r.Err = s.readBroker(&v.Brokers[i], r) })
		}
	}
	wg.Wait()
	readings := v.readTopics(s.describeTopics)
	var answered []*kgo.Broker
	for _, b := range v.Brokers {
		if r := v.Reports[b.ID]; r.Answered {
			answered = append(answered, r.Link)
		}
	}
	if len(answered) == 0 {
		v.Incomplete = cmp.Or(v.Incomplete, errors.New("no broker is in service"))
	} else if !s.Lenient {
		// The bootstrap server may be the next to stop. Few seeds, because they share a timeout. A
		// request that waits for a controller then breaks a link, which a lenient view would blame
		// on that broker.
		s.Admin.Prefer(answered[:min(len(answered), 2)])
	}
	v.mergeSafeguards()
	if again, err := s.readMoves(v); err != nil {
		return err
	} else if !reflect.DeepEqual(again, v.Ongoing) {
		v.Incomplete = errors.New("partitions keep starting and ending moves")
	}
	v.Incomplete = cmp.Or(s.checkHidden(v), v.Incomplete)
	return s.readConfigs(v, readings)
}

// without returns the error of a part of a view, or notes it if the view may be incomplete.
func (s Reader) without(v *View, err error) error {
	if !s.Lenient {
		return err
	}
	v.Incomplete = cmp.Or(v.Incomplete, err)
	return nil
}

// checkHidden returns an error if an ACL hides a stored topic. A topic is also missing just after
// its creation or deletion, which is worth waiting for. Asking for it by name shows the difference.
func (s Reader) checkHidden(v *View) error {
	if v.hidden == "" {
		return nil
	}
	req := kmsg.NewPtrMetadataRequest()
	req.Topics, req.AllowAutoTopicCreation = []kmsg.MetadataRequestTopic{{Topic: &v.hidden}}, false
	r, err := s.AskOnce(s.Admin.BootstrapNodes()[0], req)
	if err != nil {
		return nil // the view is incomplete already
	}
	for _, t := range r.(*kmsg.MetadataResponse).Topics {
		if t.ErrorCode == kerr.TopicAuthorizationFailed.Code {
			return fmt.Errorf("describe topic %s: %w", v.hidden, NeedsACL("Describe and DescribeConfigs", client.CodeError(t.ErrorCode, nil)))
		}
	}
	return nil
}

func (s Reader) readMoves(v *View) (map[kafka.TopicPartition]client.Reassignment, error) {
	if v.Quorum == nil {
		return nil, nil
	}
	moves, err := s.Admin.ListReassignments(nil)
	if err != nil {
		return nil, s.without(v, fmt.Errorf("list the reassignments: %w", NeedsACL("Describe", err)))
	}
	return moves, nil
}

func (s Reader) readBroker(b *safety.Broker, r *Report) error {
	req := kmsg.NewPtrDescribeLogDirsRequest()
	extension.Durability.SetIf(&req.UnknownTags, true)
	extension.Traffic.SetIf(&req.UnknownTags, true)
	extension.Disks.SetIf(&req.UnknownTags, true)
	resp, err := s.AskOnce(r.Link, req)
	if err != nil {
		return err
	}
	dirs := resp.(*kmsg.DescribeLogDirsResponse)
	if err := client.CodeError(dirs.ErrorCode, nil); err != nil && !s.Lenient {
		return NeedsACL("Describe", err)
	}
	r.durability = readDurability(dirs)
	r.served = rates.Decode(extension.Traffic.Get(&dirs.UnknownTags))
	extension.Safeguards.GetJSON(&dirs.UnknownTags, &r.safeguards)
	extension.ControllerRacks.GetJSON(&dirs.UnknownTags, &r.controllerRacks)
	extension.IgnoredMinISR.GetJSON(&dirs.UnknownTags, &r.ignoredMinISR)
	extension.Losses.GetJSON(&dirs.UnknownTags, &r.losses)
	extension.Overloads.GetJSON(&dirs.UnknownTags, &r.overloads)
	extension.MemoryShortage.GetJSON(&dirs.UnknownTags, &r.memory)
	extension.ConversionWaits.GetJSON(&dirs.UnknownTags, &r.converting)
	r.Dirs = dirs.Dirs
	r.indexLogs()
	r.Volumes = balance.Volumes(dirs)
	b.Disk, b.Cordoned = balance.DiskOf(dirs), len(r.Volumes) == 0 && dirs.ErrorCode == 0
	return s.readDigest(r)
}

// indexLogs reads the lists of logs in Dirs. It then drops the bulk of them.
func (r *Report) indexLogs() {
	r.Sizes, r.DirBytes = map[kafka.TopicPartition]int64{}, map[string]int64{}
	r.backlogs, r.remote = map[kafka.TopicPartition]balance.Backlog{}, map[kafka.TopicPartition]tieredmsg.Findings{}
	for i, d := range r.Dirs {
		slow := slices.ContainsFunc(r.durability.Slow, func(s extension.SlowSyncs) bool { return s.Dir == d.Dir })
		r.Dirs[i].Topics = nil
		for _, t := range d.Topics {
			name, tagged := intern(t.Topic), false
			for j := range t.Partitions {
				p := &t.Partitions[j]
				r.DirBytes[d.Dir] += p.Size
				r.indexLog(kafka.TopicPartition{Topic: name, Partition: p.Partition}, p)
				tagged = tagged || p.UnknownTags.Len() > 0
			}
			if tagged || slow {
				r.Dirs[i].Topics = append(r.Dirs[i].Topics, t)
			}
		}
	}
}

func (r *Report) indexLog(key kafka.TopicPartition, p *kmsg.DescribeLogDirsResponseDirTopicPartition) {
	if !p.IsFuture {
		r.Sizes[key] = p.Size
	}
	if p.UnknownTags.Len() == 0 {
		return
	}
	if backlog := new(balance.Backlog); extension.BytesToCopy.GetJSON(&p.UnknownTags, backlog) {
		r.backlogs[key] = *backlog
	}
	if f := new(tieredmsg.Findings); extension.RemoteFindings.GetJSON(&p.UnknownTags, f) {
		r.remote[key] = *f
	}
}

// readDigest asks a broker which brokers are alive, and for the digest of its topics.
func (s Reader) readDigest(r *Report) error {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{}
	extension.TopicsDigest.SetIf(&req.UnknownTags, true)
	answer, err := s.AskOnce(r.Link, req)
	if err != nil {
		return err
	}
	resp := answer.(*kmsg.MetadataResponse)
	for _, b := range resp.Brokers {
		r.alive = append(r.alive, kafka.BrokerID(b.NodeID))
	}
	slices.Sort(r.alive)
	r.Answered, r.digest = true, string(extension.TopicsDigest.Get(&resp.UnknownTags))
	return nil
}
