package raftloop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/invariant"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

const (
	// deliverBytes limits how much one Deliver reads, to avoid delaying the protocol for too long.
	// The value is a guess.
	deliverBytes = 1 << 20
)

// Replica is one node's copy of the metadata log, without a goroutine or a clock. Propose,
// UpgradeKRaftVersion, CheckKRaftVersion, Status, LatestSnapshot and CreateSnapshot are safe for
// concurrent use. All other methods may only be called by the owner, which is the Loop or the
// simulator.
type Replica struct {
	opt  Options
	dir  string
	log  Log
	slog *slog.Logger

	// mu guards core. During disk I/O between two steps, other goroutines may call Propose and
	// Status.
	mu   sync.Mutex
	core *raft.Raft
	// latest is the newest snapshot, for LatestSnapshot and CreateSnapshot.
	latest    kafka.OffsetAndEpoch
	hasLatest bool

	send    func(raft.Send)
	answers map[uint64]func(kmsg.Response) // by request id: the callers waiting for a Reply
	lastID  uint64
	// fetches contains the Fetch requests that are under way, by Corr. compared is the leader whose
	// history is known to be this node's.
	fetches  map[uint64]pendingFetch
	compared leadership

	cb         Callbacks
	registered bool
	// delivered is the offset of the next record to pass to the callbacks. delivered <=
	// highWatermark.
	delivered     kafka.Offset
	highWatermark kafka.Offset
	loading       bool // Callbacks.Snapshot runs; nothing else is delivered meanwhile
	// role is the newest role until it is passed to Callbacks.Leader, and nil after that.
	role *raft.RoleChange
	// announced is the last change that was passed to Callbacks.Leader.
	announced LeaderChange

	snapshots []snapshotFile // ascending
	download  *download      // the snapshot being fetched from the leader, or nil
	served    snapshotCursor

	// bytesSince is the size of the record batches delivered since a snapshot was last due or
	// loaded. firstSince is the timestamp of the first of them.
	bytesSince   int64
	firstSince   time.Time
	now          time.Time // of the last step
	cleanAt      time.Time
	cleaning     bool          // clean is waiting for its background work
	stopped      chan struct{} // closed when a graceful shutdown has finished
	stoppedOnce  bool
	closing      bool // Step refuses all events
	appendBuffer []byte
	repeats      repeats
	scrubbing    scrubbing
	damaged      int64 // the files that the scrubber has found damaged
}

type snapshotFile struct {
	id   kafka.OffsetAndEpoch
	size int64
	last time.Time // timestamp of its last record, or of the file if that can't be read
}

// firstElection is the fraction of the election timeout (one fifth) that a voter waits at startup
// before it requests pre-votes. With Kafka's defaults, this gives the other nodes of a new cluster
// 200 ms to start listening.
const firstElection = 5

// saveCommitted is how often the high watermark is saved. Kafka does that as often for partitions.
const saveCommitted = 5 * time.Second

// UnfinishedSuffix is the suffix of the directory in which the command quorum-recover prepares a
// new metadata log.
const UnfinishedSuffix = ".new"

// OpenReplica recovers the replica. It removes files left behind by a crash, verifies the newest
// snapshot, recovers the log, and reads its control records.
func OpenReplica(opt Options, now time.Time, send func(raft.Send)) (*Replica, error) {
	opt.Defaults()
	r := &Replica{opt: opt, dir: opt.MetadataLogDir + "/" + kafka.ClusterMetadataTopic + "-0", slog: opt.Log, send: send,
		answers: make(map[uint64]func(kmsg.Response)), fetches: make(map[uint64]pendingFetch), stopped: make(chan struct{}), cleanAt: now.Add(opt.CleanInterval)}
	if r.slog == nil {
		r.slog = slog.New(slog.DiscardHandler)
	}
	if _, err := opt.FS.Stat(r.dir + UnfinishedSuffix); err == nil {
		return nil, fmt.Errorf("%s exists: quorum-recover was interrupted here. Repeat that command; otherwise this node could begin an empty cluster", r.dir+UnfinishedSuffix)
	}
	if err := opt.FS.MkdirAll(r.dir); err != nil {
		return nil, fmt.Errorf("create directory %s: %w", r.dir, err)
	}
	// The last process may have ended before the name of a vote or of a snapshot was durable.
	for _, dir := range []string{opt.MetadataLogDir, r.dir} {
		if err := opt.FS.SyncDir(dir); err != nil {
			return nil, fmt.Errorf("sync %s: %w", dir, err)
		}
	}
	if err := r.findSnapshots(); err != nil {
		return nil, err
	}
	election, err := ReadQuorumState(opt.FS, r.dir)
	if err != nil {
		return nil, err
	}
	recoveryPoint := kafka.Offset(0)
	if r.hasLatest {
		recoveryPoint = r.latest.Offset
	}
	if r.log, err = opt.OpenLog(r.dir, recoveryPoint); err != nil {
		return nil, err
	}
	torn := EndsAtTear(r.log)
	if w := opt.Rewind; w != nil {
		saved, err := r.rewind(now, *w)
		if err != nil {
			return nil, errors.Join(err, r.log.Close())
		}
		election.Committed = min(election.Committed, w.To)
		r.slog.Info("rewound metadata log", "from", w.From, "to", w.To, "savedIn", saved)
	}
	state, committed, err := r.recover(now)
	if err != nil {
		return nil, errors.Join(err, r.log.Close())
	}
	if torn { // the records that take the place of the lost ones may not be committed
		election.TornLog, election.HadOthers = true, election.Committed > 0 // the only voter saves none
		election.Committed = min(election.Committed, state.EndOffset)
	}
	if opt.ProposesWhenActive {
		election.Committed = max(election.Committed, committed)
	}
	if opt.Controller {
		election.CatchingUp = election.CatchingUp || (opt.Lost != nil && opt.Lost())
		election.VoteLost = election.Epoch < 0 && state.EndOffset > 0
	}
	cfg := raft.Config{
		ID: opt.NodeID, Directory: opt.DirectoryID, ClusterID: opt.ClusterID, CanVote: opt.Controller,
		Listener: opt.ControllerListener, Endpoints: opt.Endpoints, StaticVoters: opt.QuorumVoters,
		Bootstrap: opt.QuorumBootstrapServers, AutoJoin: opt.QuorumAutoJoinEnable,
		AwaitAll: max(cmp.Or(opt.QuorumAwaitAll, awaitChangedVoters), 0), AwaitEmpty: opt.QuorumAwaitAll == 0, SaveCommitted: saveCommitted,
		FirstElection:   opt.QuorumElectionTimeout / firstElection,
		ElectionTimeout: opt.QuorumElectionTimeout, ElectionBackoffMax: opt.QuorumElectionBackoffMax,
		FetchTimeout: opt.QuorumFetchTimeout, RequestTimeout: opt.QuorumRequestTimeout,
		RetryBackoff: opt.QuorumRetryBackoff, AppendLinger: opt.QuorumAppendLinger,
		FetchMaxBytes: opt.QuorumFetchMaxBytes, FetchSnapshotMaxBytes: opt.QuorumFetchSnapshotMaxBytes,
		Rand: opt.Rand,
	}
	r.core = raft.New(now, cfg, state, election)
	if err := r.settle(now); err != nil {
		return nil, errors.Join(err, r.log.Close())
	}
	return r, nil
}

// findSnapshots lists the snapshots and removes files left behind by a crash.
func (r *Replica) findSnapshots() error {
	entries, err := r.opt.FS.List(r.dir)
	if err != nil {
		return fmt.Errorf("list %s: %w", r.dir, err)
	}
	for _, e := range entries {
		name := e.Name()
		if strings.HasSuffix(name, partSuffix) || strings.HasSuffix(name, checkpointSuffix+deletedSuffix) {
			if err := r.opt.FS.Remove(r.dir + "/" + name); err != nil {
				return fmt.Errorf("remove %s: %w", name, err)
			}
			continue
		}
		id, ok := ParseSnapshotName(name)
		if !ok {
			continue
		}
		info, err := r.opt.FS.Stat(r.dir + "/" + name)
		if err != nil {
			return fmt.Errorf("stat %s: %w", name, err)
		}
		r.snapshots = append(r.snapshots, snapshotFile{id: id, size: info.Size(), last: info.ModTime()})
	}
	// The names are sorted by offset, and epochs never decrease with increasing offsets, so the
	// last one is the newest.
	if n := len(r.snapshots); n > 0 {
		r.latest, r.hasLatest = r.snapshots[n-1].id, true
	}
	return nil
}

// recover opens the snapshots and reads the control records. The log proves that the records below
// committed are committed.
func (r *Replica) recover(now time.Time) (state raft.LogState, committed kafka.Offset, err error) {
	if state, err = r.align(now); err != nil {
		return state, 0, err
	}
	from := state.StartOffset
	if r.hasLatest {
		from = max(from, r.latest.Offset)
	}
	found, err := r.scan(from, r.opt.Scan)
	state.Control = append(state.Control, found.control...)
	return state, found.committed, err
}

// align makes the log consistent with the snapshots.
func (r *Replica) align(now time.Time) (raft.LogState, error) {
	var state raft.LogState
	if r.hasLatest {
		control, err := verifySnapshot(r.opt.FS, r.dir+"/"+SnapshotName(r.latest), r.latest, r.opt.Scan)
		if err != nil {
			return state, err
		}
		for _, c := range control {
			state.Control = append(state.Control, raft.ControlAt{Offset: r.latest.Offset - 1, Record: c})
		}
		if err := r.readSnapshotTimes(); err != nil {
			return state, err
		}
		if r.replacesLog(r.latest) {
			// The node crashed after it had stored a fetched snapshot, but before it reset the log.
			r.slog.Info("metadata log now starts at its snapshot", "snapshot", r.latest, "logEnd", r.log.EndOffset())
			if err := r.log.Reset(now, r.latest.Offset); err != nil {
				return state, err
			}
		}
	}
	if err := r.startAtSnapshot(now); err != nil {
		return state, err
	}
	for _, s := range r.snapshots {
		state.Snapshots = append(state.Snapshots, s.id)
	}
	state.StartOffset, state.EndOffset = r.log.StartOffset(), r.log.EndOffset()
	for _, e := range r.log.Epochs() {
		if e.Offset < state.EndOffset {
			state.Epochs = append(state.Epochs, e)
		}
	}
	// From now on, everything in the log counts as flushed, so flush it.
	return state, r.log.Flush()
}

// readSnapshotTimes notes the timestamp of the last record in each snapshot.
func (r *Replica) readSnapshotTimes() error {
	for i := range r.snapshots {
		s := &r.snapshots[i]
		f, err := OpenSnapshot(r.opt.FS, r.dir, s.id)
		var bad *SnapshotError
		var disk *fs.PathError
		if errors.As(err, &bad) && !errors.As(err, &disk) && s.id != r.latest {
			// It isn't needed because there is a newer one. It will be deleted based on the age
			// of its file.
			r.slog.Warn("old snapshot is damaged", "snapshot", s.id, "error", err)
			continue
		}
		if err != nil {
			return err
		}
		s.last = f.LastTimestamp
		if err := f.Close(); err != nil {
			return err
		}
	}
	return nil
}

// startAtSnapshot makes a log that has lost its first records start at its oldest usable snapshot,
// and deletes the older ones.
func (r *Replica) startAtSnapshot(now time.Time) error {
	start := r.log.StartOffset()
	if start <= 0 {
		return nil
	}
	for _, s := range r.snapshots {
		if s.id.Offset < start {
			continue
		}
		if s.id.Offset > start { // the log's first segment may begin below the snapshot
			if err := r.log.DeletePrefix(now, s.id.Offset); err != nil {
				return err
			}
		}
		return r.dropSnapshotsBelow(r.log.StartOffset())
	}
	return fmt.Errorf("%s: log starts at %d, but there is no snapshot of the earlier records", r.dir, start)
}

// scanned is the result of scan.
type scanned struct {
	control   []raft.ControlAt
	committed kafka.Offset
}

// scan verifies the log from an offset on. If show is not nil, it is called with the value of each
// record.
func (r *Replica) scan(from kafka.Offset, show func(value []byte)) (found scanned, err error) {
	var epochBegun kafka.Offset // the end of the last LeaderChange
	for from < r.log.EndOffset() {
		buf, err := r.log.Read(from, deliverBytes)
		if err != nil {
			return found, err
		}
		infos, size, err := parse(buf)
		if err != nil || len(infos) == 0 {
			return found, fmt.Errorf("%s: read log at offset %d: %d batches: %w", r.dir, from, len(infos), err)
		}
		if err := checkBatches(buf[:size], from); err != nil {
			return found, fmt.Errorf("%s: %w", r.dir, err)
		}
		if err := eachValue(buf[:size], show); err != nil {
			return found, fmt.Errorf("%s: read log at offset %d: %w", r.dir, from, err)
		}
		for _, b := range infos {
			found.control = append(found.control, b.Control...)
			from = b.LastOffset + 1
			if len(b.Control) == 0 {
				found.committed = epochBegun // see Options.ProposesWhenActive
			} else if _, ok := b.Control[0].Record.(raft.LeaderChange); ok {
				epochBegun = from
			}
		}
	}
	return found, nil
}

// replacesLog reports whether a snapshot is ahead of the log, or belongs to a log that this one has
// diverged from.
func (r *Replica) replacesLog(id kafka.OffsetAndEpoch) bool {
	end := r.log.EndOffset()
	if id.Offset > end {
		return true
	}
	last, hasRecords := r.epochAt(end - 1)
	beyondSnapshot := last >= id.Epoch && end > id.Offset
	if !hasRecords || beyondSnapshot {
		return false
	}
	// No checksum covers the epoch of a batch, so the last batch alone is not enough to drop a log.
	epoch, ok := r.epochAt(id.Offset - 1)
	return ok && epoch != id.Epoch
}

// epochAt returns the epoch of a record. ok is false if the record can't be read from the log.
func (r *Replica) epochAt(offset kafka.Offset) (epoch kafka.LeaderEpoch, ok bool) {
	if b := r.batchAt(offset); b != nil {
		return b.PartitionLeaderEpoch(), true
	}
	return 0, false
}

// TimestampAt returns the timestamp of a record's batch in milliseconds, or 0 if the record can't
// be read from the log.
func (r *Replica) TimestampAt(offset kafka.Offset) int64 {
	if b := r.batchAt(offset); b != nil {
		return b.MaxTimestamp()
	}
	return 0
}

// batchAt returns the intact batch with an offset, or nil.
func (r *Replica) batchAt(offset kafka.Offset) record.Batch {
	if offset < r.log.StartOffset() {
		return nil
	}
	buf, err := r.log.Read(offset, 1)
	if err != nil {
		return nil
	}
	if infos, _, err := parse(buf); err != nil || len(infos) == 0 {
		return nil
	}
	b, _, _ := record.Next(buf) // parse has checked it
	return b
}

// Register sets the callbacks. The next Deliver is the first to use them.
func (r *Replica) Register(cb Callbacks) {
	r.cb, r.registered = cb, true
}

// Step passes an event to raft and executes the resulting work.
func (r *Replica) Step(now time.Time, ev raft.Event) error {
	if r.closing {
		return ErrClosed
	}
	r.stepCore(now, ev)
	return r.settle(now)
}

func (r *Replica) stepCore(now time.Time, events ...raft.Event) {
	r.mu.Lock()
	defer r.mu.Unlock() // deferred because a broken invariant panics
	for _, ev := range events {
		r.core.Step(now, ev)
	}
}

func (r *Replica) takeReady() (ready raft.Ready, stopped bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.core.Ready(), r.core.Status().Stopped
}

// settle executes the work returned by Ready until there is none left.
func (r *Replica) settle(now time.Time) error {
	r.now = now
	for {
		ready, stopped := r.takeReady()
		if stopped && !r.stoppedOnce {
			r.stoppedOnce = true
			close(r.stopped)
		}
		if ready.Empty() {
			break
		}
		events, err := r.apply(now, &ready)
		if err != nil {
			return err
		}
		r.stepCore(now, events...)
	}
	if !now.Before(r.cleanAt) {
		r.cleanAt = now.Add(r.opt.CleanInterval)
		return r.clean()
	}
	return r.scrub(now)
}

// apply executes raft's work in the only safe order: everything that must survive a crash is on
// disk before anything that depends on it leaves this node. This order is defined nowhere else.
func (r *Replica) apply(now time.Time, ready *raft.Ready) (events []raft.Event, err error) {
	for _, n := range ready.Notes {
		if n.Warn {
			if r.repeats.first(now, n) {
				r.slog.Warn(n.Text, n.Args...)
			}
		} else {
			r.slog.Info(n.Text, n.Args...)
		}
	}
	if events, err = r.persist(now, &ready.Persist); err != nil {
		return nil, err
	}
	// Send records to followers before the leader syncs them. This way, all nodes sync at the same
	// time, and a commit takes only as long as a single sync. This is safe because the leader
	// counts its own copy only after Flushed, and after a restart it never writes in the same epoch
	// again.
	for i := range ready.Reply {
		if ready.Reply[i].Read != nil {
			if err := r.reply(&ready.Reply[i]); err != nil {
				return nil, err
			}
		}
	}
	if ready.Persist.Flush {
		if err := r.log.Flush(); err != nil {
			return nil, err
		}
		events = append(events, raft.Flushed{EndOffset: r.log.EndOffset()})
	}
	for _, s := range ready.Send {
		if _, ok := s.Msg.(*kmsg.FetchRequest); ok {
			r.fetches[s.Corr] = pendingFetch{Send: s}
		}
		r.send(s)
	}
	for i := range ready.Reply {
		if ready.Reply[i].Read == nil {
			if err := r.reply(&ready.Reply[i]); err != nil {
				return nil, err
			}
		}
	}
	if ready.Committed {
		invariant.Check(ready.HighWatermark >= r.highWatermark, "K5: new high watermark %d is below the previous one, %d", ready.HighWatermark, r.highWatermark)
		r.highWatermark = ready.HighWatermark
	}
	if ready.Role != nil {
		level := slog.LevelInfo
		if was := r.role; was != nil && was.Epoch == ready.Role.Epoch && searching(was.Role) && searching(ready.Role.Role) {
			level = slog.LevelDebug // the role changes every second while there is no majority
		}
		r.role = ready.Role
		r.slog.Log(context.Background(), level, "changed quorum role", "role", ready.Role.Role.String(), "leaderEpoch", ready.Role.Epoch, "leader", ready.Role.Leader)
	}
	return events, nil
}

// searching reports whether a node in this role is looking for a leader.
func searching(r raft.Role) bool { return r == raft.Unattached || r == raft.Prospective }

// persist writes everything that must survive a crash, but does not sync the log yet.
func (r *Replica) persist(now time.Time, p *raft.Persist) (events []raft.Event, err error) {
	if p.Election != nil {
		if err := vfs.WriteFileAtomic(r.opt.FS, r.dir, QuorumStateFile, AppendQuorumState(nil, *p.Election)); err != nil {
			return nil, fmt.Errorf("write %s/%s: %w", r.dir, QuorumStateFile, err)
		}
	}
	if p.Truncate != nil {
		if err := r.log.Truncate(now, *p.Truncate); err != nil {
			return nil, err
		}
		events = append(events, raft.Truncated{EndOffset: r.log.EndOffset()})
	}
	if p.SnapshotChunk != nil {
		ev, err := r.fetchedChunk(p.SnapshotChunk, r.checkOrigin)
		if err != nil {
			return nil, err
		}
		if ev != nil {
			events = append(events, *ev)
		}
	}
	if p.ResetTo != nil {
		if err := r.log.Reset(now, p.ResetTo.Offset); err != nil {
			return nil, err
		}
		if err := r.dropSnapshotsBelow(p.ResetTo.Offset); err != nil {
			return nil, err
		}
	}
	if len(p.Append) > 0 {
		buf := r.appendBuffer[:0]
		for i := range p.Append {
			if buf, err = build(buf, &p.Append[i]); err != nil {
				return nil, fmt.Errorf("build metadata batch at offset %d: %w", p.Append[i].BaseOffset, err)
			}
		}
		if err := r.log.Append(now, buf); err != nil {
			return nil, err
		}
		if last := p.Append[len(p.Append)-1].LastOffset; r.log.EndOffset() != last+1 {
			return nil, fmt.Errorf("%s: log ends at %d after an append up to %d", r.dir, r.log.EndOffset(), last)
		}
		if cap(buf) <= 1<<20 {
			r.appendBuffer = buf
		}
	}
	return events, nil
}

func (r *Replica) addSnapshot(s snapshotFile) {
	r.snapshots = append(r.snapshots, s)
	r.mu.Lock()
	r.latest, r.hasLatest = s.id, true
	r.mu.Unlock()
}

// dropSnapshotsBelow removes the snapshots below offset.
func (r *Replica) dropSnapshotsBelow(offset kafka.Offset) error {
	kept := r.snapshots[:0:0]
	for _, s := range r.snapshots {
		if s.id.Offset >= offset {
			kept = append(kept, s)
			continue
		}
		name := r.dir + "/" + SnapshotName(s.id)
		if err := r.opt.FS.Rename(name, name+deletedSuffix); err != nil {
			return fmt.Errorf("rename %s: %w", name, err)
		}
		if err := r.opt.FS.Remove(name + deletedSuffix); err != nil {
			return fmt.Errorf("remove %s: %w", name, err)
		}
	}
	r.snapshots = kept
	return nil
}

// Handle serves a request of the quorum's APIs. See Loop.Handle.
func (r *Replica) Handle(now time.Time, listener string, req kmsg.Request, answer func(kmsg.Response)) error {
	r.lastID++
	r.answers[r.lastID] = answer
	return r.Step(now, raft.Request{ID: r.lastID, Listener: listener, Msg: req})
}

func (r *Replica) reply(p *raft.Reply) error {
	answer := r.answers[p.ID]
	delete(r.answers, p.ID)
	if answer == nil {
		return nil
	}
	switch {
	case p.Read != nil:
		part := &p.Msg.(*kmsg.FetchResponse).Topics[0].Partitions[0]
		buf, err := r.log.Read(p.Read.Offset, int(p.Read.MaxBytes))
		if err != nil {
			return err
		}
		if err := checkBatches(buf, p.Read.Offset); err != nil && r.replaceable() {
			return fmt.Errorf("%s: %w; move this directory away, and the node fetches the metadata again", r.dir, err)
		}
		part.RecordBatches = buf
	case p.Snapshot != nil:
		part := &p.Msg.(*kmsg.FetchSnapshotResponse).Topics[0].Partitions[0]
		if err := r.readSnapshot(p.Snapshot, part); err != nil {
			return err
		}
	}
	answer(p.Msg)
	return nil
}

func (r *Replica) readSnapshot(s *raft.SnapshotRead, part *kmsg.FetchSnapshotResponseTopicPartition) (err error) {
	f, err := r.opt.FS.Open(r.dir+"/"+SnapshotName(s.ID), vfs.ReadOnly)
	if errors.Is(err, fs.ErrNotExist) {
		part.ErrorCode = kerr.SnapshotNotFound.Code
		return nil
	}
	if err != nil {
		return fmt.Errorf("open snapshot %v: %w", s.ID, err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	size, err := f.Size()
	if err != nil {
		return fmt.Errorf("stat snapshot %v: %w", s.ID, err)
	}
	if s.Position < 0 || s.Position >= size {
		part.ErrorCode = kerr.PositionOutOfRange.Code
		return nil
	}
	if err := r.served.check(f, size, s); err != nil && r.replaceable() {
		return err
	}
	part.Size = size
	part.Bytes = make([]byte, min(int64(s.MaxBytes), size-s.Position))
	if _, err := f.ReadAt(part.Bytes, s.Position); err != nil {
		return fmt.Errorf("read snapshot %v: %w", s.ID, err)
	}
	return nil
}

// Answered passes the response to a Send to raft.
func (r *Replica) Answered(now time.Time, corr uint64, m kmsg.Response, err error) error {
	ev := raft.Response{Corr: corr, Msg: m, Err: err}
	if f, ok := m.(*kmsg.FetchResponse); ok && err == nil && len(f.Topics) == 1 && len(f.Topics[0].Partitions) == 1 {
		p := &f.Topics[0].Partitions[0]
		infos, _, perr := parse(p.RecordBatches)
		if perr != nil && len(infos) == 0 {
			r.slog.Warn("could not read records from leader", "error", perr)
			ev.Msg, ev.Err = nil, perr
		}
		ev.Batches = infos
	}
	if f, ok := r.fetches[corr]; ok && !r.closing {
		delete(r.fetches, corr)
		return r.fetchAnswered(now, f, ev)
	}
	return r.Step(now, ev)
}

// Propose is like Loop.Propose. It only takes the lock and never waits for the disk.
func (r *Replica) Propose(now time.Time, epoch kafka.LeaderEpoch, records [][]byte) (kafka.Offset, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.core.Propose(now, epoch, records)
}

// UpgradeKRaftVersion is like Loop.UpgradeKRaftVersion. It only takes the lock and never waits for
// the disk.
func (r *Replica) UpgradeKRaftVersion(now time.Time, epoch kafka.LeaderEpoch, level int16) (kafka.Offset, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.core.UpgradeKRaftVersion(now, epoch, level)
}

// CheckKRaftVersion is like Loop.CheckKRaftVersion.
func (r *Replica) CheckKRaftVersion(level int16) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.core.CheckKRaftVersion(level)
}

// Status returns the replica's present state.
func (r *Replica) Status() raft.Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.core.Status()
}

// Deadline returns when Step must be called with a Tick.
func (r *Replica) Deadline() time.Time {
	r.mu.Lock()
	d := r.core.Deadline()
	r.mu.Unlock()
	if r.cleanAt.Before(d) {
		return r.cleanAt
	}
	return d
}

// LatestSnapshot returns the id of the newest snapshot. The second result is false if there is
// none.
func (r *Replica) LatestSnapshot() (kafka.OffsetAndEpoch, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.latest, r.hasLatest
}

// CreateSnapshot begins a snapshot of the state at the end offset id.Offset. It fails with
// ErrSnapshotExists if there is already one at or above that offset.
func (r *Replica) CreateSnapshot(id kafka.OffsetAndEpoch, lastTimestamp time.Time) (*SnapshotWriter, error) {
	r.mu.Lock()
	latest, has := r.latest, r.hasLatest
	voters, version := r.core.VotersAt(id.Offset)
	hw := r.core.Status().HighWatermark
	r.mu.Unlock()
	if id.Offset > hw {
		return nil, fmt.Errorf("snapshot %v is above the high watermark %d", id, hw)
	}
	if has && latest.Offset >= id.Offset {
		return nil, fmt.Errorf("snapshot %v: %w", id, ErrSnapshotExists)
	}
	return CreateSnapshot(r.opt.FS, r.dir, id, lastTimestamp, voters, version)
}

// VotersAtEnd returns the voters and kraft.version after the last record of the log.
func (r *Replica) VotersAtEnd() (raft.VoterSet, int16) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.core.VotersAt(r.log.EndOffset())
}

// SnapshotCreated registers a snapshot that this node has written and frozen.
func (r *Replica) SnapshotCreated(now time.Time, id kafka.OffsetAndEpoch) error {
	r.mu.Lock()
	latest, has := r.latest, r.hasLatest
	r.mu.Unlock()
	name := r.dir + "/" + SnapshotName(id)
	if has && latest.Offset >= id.Offset {
		// A newer snapshot has since arrived from the leader.
		if latest == id {
			return nil
		}
		if err := r.opt.FS.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove %s: %w", name, err)
		}
		return nil
	}
	s, err := OpenSnapshot(r.opt.FS, r.dir, id)
	if err != nil {
		return err
	}
	f := snapshotFile{id: id, size: s.size, last: s.LastTimestamp}
	if err := s.Close(); err != nil {
		return err
	}
	r.addSnapshot(f)
	return r.Step(now, raft.SnapshotCreated{ID: id})
}

// Close closes the log. Requests that are still waiting get nil as their response.
func (r *Replica) Close() error {
	for id, answer := range r.answers {
		delete(r.answers, id)
		answer(nil)
	}
	var err error
	if r.download != nil {
		err = r.download.close()
	}
	return errors.Join(err, r.log.Close())
}
