package mirrorloop

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/mirror"
)

// The group has the name and the protocol type that Kafka's MirrorMaker uses, but another protocol.
// The coordinator therefore refuses either kind of process while the other kind runs.
//
// A process that the group has dropped may still be copying. With exactly-once, three steps stop it
// before its successor reads the positions:
//
//  1. The leader of a generation fences the transactional ids of all tasks, before it hands out the
//     new ones.
//  2. A task initializes its transactional id, and then asks whether its generation is still the
//     current one. If so, any later leader will fence it.
//  3. Only then does the task read the positions.
//
// Without transactions, such a process can write some records a second time. It must not publish
// their offsets, because the records that follow them on the source precede them on the target. So
// a task checks its lease after each write.
const (
	protocolType = "connect"
	protocolName = "highwater"

	rebalanceTimeout = time.Minute // Kafka Connect's default
	// stopGrace is how long a task may take to finish its writes and save its positions.
	stopGrace = 5 * time.Second
)

var (
	errLeaseOver = errors.New("the group has not confirmed this process within session.timeout.ms")
	errJavaRuns  = errors.New("the Java MirrorMaker runs this flow; this process takes over when that has stopped")
)

// member is this process in the group of a flow.
type member struct {
	*flow
	id string
}

// turn is one generation of the group.
type turn struct {
	mirror.Task
	flow       *flow
	memberID   string
	generation int32
	// grace ends stopGrace after the turn, or as soon as the lease is over.
	grace context.Context
	// confirmed is when the last request was sent that the coordinator accepted.
	confirmed atomic.Pointer[time.Time]
}

// leased reports whether the group can't have given the task to another process yet.
func (t *turn) leased() bool { return time.Since(*t.confirmed.Load()) < t.flow.SessionTimeout }

// confirm sends a heartbeat. It returns nil if the generation is the current one.
func (t *turn) confirm(ctx context.Context) error {
	sent := time.Now()
	ctx, cancel := context.WithDeadline(ctx, t.confirmed.Load().Add(t.flow.SessionTimeout))
	defer cancel()
	req := kmsg.HeartbeatRequest{Group: t.flow.Group, Generation: t.generation, MemberID: t.memberID}
	resp, err := req.RequestWith(ctx, t.flow.worker)
	if err == nil {
		err = refusal(resp.ErrorCode, nil)
	}
	if err == nil || errors.Is(err, fkerr.RebalanceInProgress) {
		t.confirmed.Store(&sent)
	}
	return err
}

// takeTurn joins the group, and runs work until the generation or ctx ends.
func (m *member) takeTurn(ctx context.Context, work func(context.Context, *turn)) error {
	t, err := m.join(ctx)
	if isAny(err, fkerr.UnknownMemberID) {
		m.id = ""
	}
	switch {
	case isAny(err, fkerr.UnknownMemberID, fkerr.MemberIDRequired, fkerr.RebalanceInProgress, fkerr.IllegalGeneration):
		return nil
	case errors.Is(err, fkerr.InconsistentGroupProtocol):
		return errJavaRuns
	case err != nil:
		return fmt.Errorf("join the group %s on %s: %w", m.Group, m.Target, err)
	}
	ctx, end := context.WithCancel(ctx)
	grace, abort := context.WithCancelCause(context.WithoutCancel(ctx))
	t.grace = grace
	var wg sync.WaitGroup
	wg.Go(func() {
		work(ctx, t)
		abort(nil)
	})
	wg.Go(func() {
		<-ctx.Done()
		abort(client.Sleep(grace, stopGrace))
	})
	for client.Sleep(grace, m.SessionTimeout/10) == nil {
		switch err := t.confirm(grace); {
		case errors.Is(err, fkerr.RebalanceInProgress):
			end()
		case !t.leased() || isAny(err, fkerr.UnknownMemberID, fkerr.IllegalGeneration):
			abort(errLeaseOver)
		}
	}
	end()
	wg.Wait()
	if errors.Is(context.Cause(grace), errLeaseOver) {
		return errLeaseOver
	}
	return nil
}

func (m *member) join(ctx context.Context) (*turn, error) {
	req := kmsg.NewPtrJoinGroupRequest()
	req.Group, req.MemberID, req.ProtocolType = m.Group, m.id, protocolType
	req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = int32(m.SessionTimeout.Milliseconds()), int32(rebalanceTimeout.Milliseconds())
	req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: protocolName, Metadata: []byte(m.Fingerprint)}}
	joined, err := req.RequestWith(ctx, m.worker)
	if err != nil {
		return nil, err
	}
	if joined.MemberID != "" {
		m.id = joined.MemberID
	}
	if err := refusal(joined.ErrorCode, nil); err != nil {
		return nil, err
	}
	sync := kmsg.NewPtrSyncGroupRequest()
	sync.Group, sync.Generation, sync.MemberID = m.Group, joined.Generation, m.id
	sync.ProtocolType, sync.Protocol = new(protocolType), new(protocolName)
	if joined.LeaderID == m.id {
		if sync.GroupAssignment, err = m.assign(ctx, joined.Members); err != nil {
			return nil, err
		}
	}
	t := &turn{flow: m.flow, memberID: m.id, generation: joined.Generation}
	t.confirmed.Store(new(time.Now()))
	synced, err := sync.RequestWith(ctx, m.worker)
	if err == nil {
		err = refusal(synced.ErrorCode, nil)
	}
	if err != nil {
		return nil, err
	}
	if _, err := fmt.Sscanf(string(synced.MemberAssignment), "%d/%d/%t", &t.Index, &t.Count, &t.Outvoted); err != nil || t.Index < 0 || t.Count < 1 {
		return nil, fmt.Errorf("the assignment %.40q is not of the form INDEX/COUNT/OUTVOTED", synced.MemberAssignment)
	}
	return t, nil
}

// assign is the leader's part of a rebalance.
func (m *member) assign(ctx context.Context, members []kmsg.JoinGroupResponseMember) (out []kmsg.SyncGroupRequestGroupAssignment, err error) {
	// The leader is usually the oldest member, so its file wins a tie.
	rank := func(x kmsg.JoinGroupResponseMember) string { return strings.TrimPrefix(x.MemberID, m.id) }
	slices.SortFunc(members, func(a, b kmsg.JoinGroupResponseMember) int { return strings.Compare(rank(a), rank(b)) })
	var fingerprints []string
	for _, x := range members {
		fingerprints = append(fingerprints, string(x.ProtocolMetadata))
	}
	tasks := m.Tasks(fingerprints)
	for i, t := range tasks {
		out = append(out, kmsg.SyncGroupRequestGroupAssignment{MemberID: members[i].MemberID, MemberAssignment: fmt.Appendf(nil, "%d/%d/%t", t.Index, t.Count, t.Outvoted)})
	}
	if m.ExactlyOnce && len(tasks) > 0 {
		ctx, cancel := context.WithTimeout(ctx, m.SessionTimeout)
		defer cancel()
		err = m.fenceTasks(ctx, tasks[0].Count)
	}
	return out, err
}

// fenceTasks aborts the open transactions of all earlier tasks, and locks their producers out.
func (m *member) fenceTasks(ctx context.Context, count int) error {
	listed, err := kmsg.NewPtrListTransactionsRequest().RequestWith(ctx, m.writer)
	if err == nil {
		err = refusal(listed.ErrorCode, nil)
	}
	if err != nil {
		return fmt.Errorf("list transactions, which exactly-once needs (Kafka 3.0 or later): %w", err)
	}
	ids := make(map[string]bool)
	for i := range count { // the list lacks an id whose coordinator is moving
		ids[m.TransactionalID(mirror.Task{Index: i})] = true
	}
	for _, txn := range listed.TransactionStates {
		if m.MustFence(txn.TransactionalID, txn.TransactionState == "Ongoing") {
			ids[txn.TransactionalID] = true
		}
	}
	for id := range ids {
		for err = fkerr.ConcurrentTransactions; errors.Is(err, fkerr.ConcurrentTransactions); {
			req := kmsg.NewPtrInitProducerIDRequest()
			req.TransactionalID, req.TransactionTimeoutMillis = &id, int32(m.writer.conf.Int("transaction.timeout.ms"))
			var resp *kmsg.InitProducerIDResponse
			if resp, err = req.RequestWith(ctx, m.writer); err == nil && resp.ErrorCode != 0 {
				err = refusal(resp.ErrorCode, nil)
				_ = client.Sleep(ctx, 20*time.Millisecond) // the next request checks ctx
			}
		}
		if err != nil {
			return fmt.Errorf("fence the transactional id %s: %w", id, err)
		}
	}
	return nil
}

// leave lets the other processes take over at once. If it fails, they wait for the session to end.
func (m *member) leave(ctx context.Context) {
	if m.id == "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	req := kmsg.LeaveGroupRequest{Group: m.Group, MemberID: m.id, Members: []kmsg.LeaveGroupRequestMember{{MemberID: m.id}}}
	if _, err := req.RequestWith(ctx, m.worker); err != nil {
		m.log.Warn("could not leave the group", "group", m.Group, "error", err)
	}
}
