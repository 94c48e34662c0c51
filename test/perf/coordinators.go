package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Rows of the trial with groups and transactions.
const (
	commitRow      = "offset commit"
	txnRow         = "time of 1,000 transactions"
	txnCostRow     = "CPU of a transaction"
	loadOffsetsRow = "load a million offsets"
	groupMemoryRow = "memory of 10,000 groups"
)

func joinRow(protocol string) string { return "join 1,000 members, " + protocol }

// coordinators measures a node that coordinates groups and transactions. The offsets of many groups
// are stored on a separate node because memory freed by the first node would hide their memory
// usage.
func coordinators(r *rival, o *options, put func(row string, value float64)) error {
	properties := []string{
		"offsets.topic.num.partitions=1", "offsets.topic.replication.factor=1", "transaction.state.log.num.partitions=1",
		"transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1", "group.initial.rebalance.delay.ms=0",
		"group.consumer.heartbeat.interval.ms=200", "group.consumer.min.heartbeat.interval.ms=200", "group.consumer.assignment.interval.ms=0",
	}
	for _, trials := range [][]func(*rival, *options, func(string, float64)) error{{commits, transactions, joins}, {offsets}} {
		err := beside(r, o, "coordinators", properties, func(n *rival) error {
			if _, err := ready(n.addr, "t", 100); err != nil {
				return err
			}
			for _, kind := range []int8{0, 1} {
				if err := coordinated(n.addr, kind); err != nil {
					return err
				}
			}
			for _, trial := range trials {
				if err := trial(n, o, put); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// coordinated waits until the node coordinates groups (kind 0) or transactions (kind 1).
func coordinated(addr string, kind int8) error {
	c, err := dial(addr)
	if err != nil {
		return err
	}
	defer c.Close()
	return poll("a coordinator", func() (bool, error) {
		q := kmsg.NewPtrFindCoordinatorRequest()
		q.Version, q.CoordinatorType, q.CoordinatorKey = 3, kind, "x"
		a, err := c.call(q)
		if err != nil || a.(*kmsg.FindCoordinatorResponse).ErrorCode != 0 {
			return false, err
		}
		if kind == 1 {
			_, _, err = producer(c, "warm")
		} else {
			_, err = c.call(commit("warm", 1, 1))
		}
		return err == nil, nil
	})
}

// commit returns an offset commit for a group without members.
func commit(group string, partitions int, offset int64) *kmsg.OffsetCommitRequest {
	q := kmsg.NewPtrOffsetCommitRequest()
	q.Version, q.Group, q.Generation = 8, group, -1
	t := kmsg.NewOffsetCommitRequestTopic()
	t.Topic = "t"
	for i := range partitions {
		p := kmsg.NewOffsetCommitRequestTopicPartition()
		p.Partition, p.Offset, p.Metadata = int32(i), offset, new(string)
		t.Partitions = append(t.Partitions, p)
	}
	q.Topics = append(q.Topics, t)
	return q
}

// committed returns the first error code in the response to a commit.
func committed(a kmsg.Response) error {
	for _, t := range a.(*kmsg.OffsetCommitResponse).Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 {
				return fmt.Errorf("commit to partition %d: error code %d", p.Partition, p.ErrorCode)
			}
		}
	}
	return nil
}

// commits measures the CPU time of committing one offset, with ten connections and ten requests in
// flight on each.
func commits(n *rival, o *options, put func(string, float64)) error {
	frame := formatter.AppendRequest(nil, commit("g", 1, 7), 1)
	once := func(total int) (cpu float64, err error) {
		before, _ := n.cost()
		var sent atomic.Int64
		_, err = pipeline(n.addr, 10, 10, func() bool { return sent.Add(1) <= int64(total) }, frame, func(a []byte) ([]byte, error) {
			resp := kmsg.NewPtrOffsetCommitResponse()
			resp.Version = 8
			return nil, errors.Join(resp.ReadFrom(a[5:]), committed(resp))
		})
		after, _ := n.cost()
		return (after - before) / float64(total) * 1e6, err
	}
	total := int(300_000 * o.scale)
	if _, err := once(total); err != nil { // warm-up
		return err
	}
	cpu, err := once(total)
	put(commitRow, cpu)
	return err
}

// producer takes over a transactional ID.
func producer(c *conn, id string) (pid int64, epoch int16, err error) {
	q := kmsg.NewPtrInitProducerIDRequest()
	q.Version, q.TransactionalID, q.TransactionTimeoutMillis, q.ProducerID, q.ProducerEpoch = 4, &id, 60_000, -1, -1
	for {
		a, err := c.call(q)
		if err != nil {
			return 0, 0, err
		}
		switch r := a.(*kmsg.InitProducerIDResponse); r.ErrorCode {
		case 0:
			return r.ProducerID, r.ProducerEpoch, nil
		case 51: // CONCURRENT_TRANSACTIONS: the previous one is still ending
			<-time.After(time.Millisecond)
		default:
			return 0, 0, fmt.Errorf("take over %s: error code %d", id, r.ErrorCode)
		}
	}
}

// transactions runs ten producers that write transactions of one record.
func transactions(n *rival, o *options, put func(string, float64)) error {
	total := int64(20_000 * o.scale)
	var wg sync.WaitGroup
	errs := make([]error, 10)
	once := func() (seconds, cpu float64) {
		var done atomic.Int64
		before, _ := n.cost()
		began := time.Now()
		for i := range errs {
			wg.Go(func() { errs[i] = transact(n.addr, i, func() bool { return done.Add(1) <= total }) })
		}
		wg.Wait()
		after, _ := n.cost()
		return time.Since(began).Seconds(), after - before
	}
	once() // warm-up
	seconds, cpu := once()
	put(txnRow, seconds/float64(total)*1000)
	put(txnCostRow, cpu/float64(total)*1e6)
	return errors.Join(errs...)
}

// transactionalBatch returns a batch with one record.
func transactionalBatch(pid int64, epoch int16, sequence int32) []byte {
	b, err := recordBatch(100, 60, "")
	if err != nil {
		panic(err) // it uses no codec that could fail
	}
	be := binary.BigEndian
	be.PutUint16(b[21:], 1<<4)
	be.PutUint64(b[43:], uint64(pid))
	be.PutUint16(b[51:], uint16(epoch))
	be.PutUint32(b[53:], uint32(sequence))
	return stamped(b)
}

// transact writes and commits transactions until more returns false.
func transact(addr string, i int, more func() bool) error {
	c, err := dial(addr)
	if err != nil {
		return err
	}
	defer c.Close()
	id := fmt.Sprint("x", i)
	pid, epoch, err := producer(c, id)
	if err != nil {
		return err
	}
	for sequence := int32(0); more(); {
		q := kmsg.NewPtrProduceRequest()
		q.Version, q.Acks, q.TimeoutMillis, q.TransactionID = 12, -1, 10_000, &id
		q.Topics = []kmsg.ProduceRequestTopic{{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: int32(i), Records: transactionalBatch(pid, epoch, sequence)}}}}
		var a kmsg.Response
		code := int16(51) // CONCURRENT_TRANSACTIONS: the previous one is still ending
		for code == 51 {
			if a, err = c.call(q); err != nil {
				return err
			}
			code = a.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode
		}
		if code != 0 {
			return fmt.Errorf("write in a transaction: error code %d", code)
		}
		end := kmsg.NewPtrEndTxnRequest()
		end.Version, end.TransactionalID, end.ProducerID, end.ProducerEpoch, end.Commit = 5, id, pid, epoch, true
		for {
			if a, err = c.call(end); err != nil {
				return err
			}
			r := a.(*kmsg.EndTxnResponse)
			if r.ErrorCode == 51 { // CONCURRENT_TRANSACTIONS
				continue
			}
			if r.ErrorCode != 0 {
				return fmt.Errorf("commit a transaction: error code %d", r.ErrorCode)
			}
			if r.ProducerID != pid || r.ProducerEpoch != epoch {
				sequence = 0
			}
			pid, epoch = r.ProducerID, r.ProducerEpoch
			break
		}
	}
	return nil
}

// joins measures how long a thousand members take to join a group and receive their partitions, and
// the CPU cost.
func joins(n *rival, _ *options, put func(string, float64)) error {
	const members = 1000
	for protocol, join := range map[string]func(c *conn, i int) error{"classic": joinClassic, "consumer": joinConsumer} {
		conns := make([]*conn, members)
		for i := range conns {
			c, err := dial(n.addr)
			if err != nil {
				return err
			}
			defer c.Close()
			conns[i] = c
		}
		before, _ := n.cost()
		began := time.Now()
		var wg sync.WaitGroup
		errs := make([]error, members)
		for i, c := range conns {
			wg.Go(func() { errs[i] = join(c, i) })
		}
		wg.Wait()
		after, _ := n.cost()
		put(joinRow(protocol), time.Since(began).Seconds())
		put("CPU: "+joinRow(protocol), after-before)
		if err := errors.Join(errs...); err != nil {
			return err
		}
	}
	return nil
}

// joinClassic rejoins until the group's generation includes all members and then fetches the
// assignment.
func joinClassic(c *conn, _ int) error {
	member := ""
	for {
		q := kmsg.NewPtrJoinGroupRequest()
		q.Version, q.Group, q.SessionTimeoutMillis, q.RebalanceTimeoutMillis, q.MemberID, q.ProtocolType = 7, "classic", 60_000, 60_000, member, "consumer"
		q.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription}}
		a, err := c.call(q)
		if err != nil {
			return err
		}
		r := a.(*kmsg.JoinGroupResponse)
		member = r.MemberID
		switch r.ErrorCode {
		case 79, 27: // MEMBER_ID_REQUIRED, REBALANCE_IN_PROGRESS
			continue
		case 0:
		default:
			return fmt.Errorf("join: error code %d", r.ErrorCode)
		}
		s := kmsg.NewPtrSyncGroupRequest()
		s.Version, s.Group, s.Generation, s.MemberID = 5, "classic", r.Generation, member
		s.ProtocolType, s.Protocol = kmsg.StringPtr("consumer"), kmsg.StringPtr("range")
		if r.LeaderID == member {
			for _, m := range r.Members {
				s.GroupAssignment = append(s.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: m.MemberID, MemberAssignment: []byte(strconv.Itoa(len(r.Members)))})
			}
		}
		if a, err = c.call(s); err != nil {
			return err
		}
		switch g := a.(*kmsg.SyncGroupResponse); {
		case g.ErrorCode == 27, g.ErrorCode == 22, g.ErrorCode == 0 && string(g.MemberAssignment) != "1000":
			// The group keeps rebalancing until all members have joined.
			if g.ErrorCode == 0 {
				if err := rebalances(c, member, r.Generation); err != nil {
					return err
				}
			}
		case g.ErrorCode != 0:
			return fmt.Errorf("take the assignment: error code %d", g.ErrorCode)
		default:
			return nil
		}
	}
}

// subscription is a consumer's subscription to the topic t.
var subscription = []byte{0, 0, 0, 0, 0, 1, 0, 1, 't', 0, 0, 0, 0}

// rebalances sends heartbeats until the group rebalances.
func rebalances(c *conn, member string, generation int32) error {
	return poll("a rebalance", func() (bool, error) {
		q := kmsg.NewPtrHeartbeatRequest()
		q.Version, q.Group, q.Generation, q.MemberID = 4, "classic", generation, member
		a, err := c.call(q)
		if err != nil {
			return false, err
		}
		return a.(*kmsg.HeartbeatResponse).ErrorCode != 0, nil
	})
}

// joinConsumer joins with the consumer protocol and sends heartbeats until the group has an epoch
// that includes all members and this member has reached it.
func joinConsumer(c *conn, i int) error {
	q := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	q.Version, q.Group, q.MemberID, q.RebalanceTimeoutMillis = 1, "consumer", fmt.Sprint("m", i), 60_000
	q.SubscribedTopicNames, q.Topics = []string{"t"}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	still := 0
	for still < 5 { // no changes for a second
		a, err := c.call(q)
		if err != nil {
			return err
		}
		r := a.(*kmsg.ConsumerGroupHeartbeatResponse)
		if r.ErrorCode != 0 {
			return fmt.Errorf("heartbeat: error code %d", r.ErrorCode)
		}
		again := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		again.Version, again.Group, again.MemberID, again.MemberEpoch = 1, "consumer", q.MemberID, r.MemberEpoch
		again.RebalanceTimeoutMillis = -1
		still++
		if r.MemberEpoch != q.MemberEpoch {
			still = 0
		}
		if r.Assignment != nil {
			still = 0
			again.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
			for _, t := range r.Assignment.Topics {
				again.Topics = append(again.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: t.TopicID, Partitions: t.Partitions})
			}
		}
		q = again
		<-time.After(time.Duration(r.HeartbeatIntervalMillis) * time.Millisecond)
	}
	return nil
}

// offsets fills one shard with a million offsets from 10,000 groups, and measures how soon it is
// available after a restart.
func offsets(n *rival, o *options, put func(string, float64)) error {
	groups := int(10_000 * o.scale)
	c, err := dial(n.addr)
	if err != nil {
		return err
	}
	defer c.Close()
	fill := func(kind string, partitions int) error {
		for i := range groups {
			a, err := c.call(commit(fmt.Sprint(kind, i), partitions, int64(i)))
			if err == nil {
				err = committed(a)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
	before := settled(n)
	if err := fill("small-", 1); err != nil {
		return err
	}
	put(groupMemoryRow, (settled(n)-before)/float64(groups)*10_000)
	if err := fill("group-", 100); err != nil {
		return err
	}
	if err := n.node.Stop(); err != nil {
		return err
	}
	if _, err := n.node.Start(); err != nil {
		return err
	}
	began := time.Now()
	if c, err = dial(n.addr); err != nil {
		return err
	}
	defer c.Close()
	q := kmsg.NewPtrOffsetFetchRequest()
	q.Version, q.Group, q.Topics = 7, "group-1", []kmsg.OffsetFetchRequestTopic{{Topic: "t", Partitions: []int32{99}}}
	for {
		a, err := c.call(q)
		if err != nil {
			return err
		}
		r := a.(*kmsg.OffsetFetchResponse)
		if r.ErrorCode == 0 && len(r.Topics) == 1 && r.Topics[0].Partitions[0].Offset == 1 {
			break
		}
		if r.ErrorCode == 0 {
			return fmt.Errorf("the committed offset is lost: %+v", r.Topics)
		}
		<-time.After(5 * time.Millisecond)
	}
	put(loadOffsetsRow, time.Since(began).Seconds())
	return nil
}
