package capture

import (
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/backoff"
	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/cut"
	"github.com/highwater/highwater/internal/log/cutlog"
	"github.com/highwater/highwater/internal/record"
)

// A point takes these steps:
//
//  1. The copies catch up. What the source has compacted by then, it did for earlier commits.
//  2. It notes the log starts, and the ends of the groups' logs. An application deletes its input,
//     and commits its offsets, only after its output. That output is below the ends of step 3.
//  3. It notes the ends of all logs, in the order that cut.FindLive needs.
//  4. It copies up to those ends. If the source has removed any of these records, it may have done
//     so for a commit that the point lacks. The attempt is then repeated.
//  5. It reads the configs and ACLs, finds the cut, and stores the result.

// The values are guesses. The pause lets the commits from before an attempt write their markers,
// and doubles when it was too short.
const (
	firstPause = 250 * time.Millisecond
	// strictAttempts are repeated for any flaw. After them, a point names its flaws.
	strictAttempts = 3
	allAttempts    = 6
)

// attempt is one try at a point.
type attempt struct {
	began                          time.Time
	groups, floors, ceilings, ends map[*partition]position
	markers                        map[*partition][]cut.Marker
	offsets                        []backup.GroupOffset
	lacks                          []backup.Lack
	flawed                         bool // another attempt may have fewer lacks
	polled                         bool // the offsets were asked for
	needsPause                     bool
	onlyProves                     bool // its copies won't be stored
}

func anyPartition(*partition) bool     { return true }
func ofTransactions(p *partition) bool { return p.topic == kafka.TransactionStateTopic }
func ofOthers(p *partition) bool       { return !ofTransactions(p) }
func ofGroups(p *partition) bool       { return kafka.IsInternalTopic(p.topic) && !ofTransactions(p) }

var (
	errHasty   = errors.New("the source's commits take too long to write their markers")
	errNoTopic = errors.New("--topics matches no topic that the login may read, so no point is stored")
)

// completePoint stores a point that has all that was committed before the call.
func (r *runner) completePoint() error {
	pause := firstPause
	for n := range allAttempts {
		if err := r.catchUp(); err != nil {
			return err
		}
		if err := r.checkChoice(); err != nil {
			return err
		}
		a := &attempt{began: r.rt.Now(), markers: map[*partition][]cut.Marker{}}
		state, err := r.try(a, pause)
		if a.needsPause {
			pause = backoff.Unlimited(firstPause).Next(pause)
		}
		switch {
		case errors.Is(err, errHasty):
		case err != nil:
			return err
		case !a.flawed || n >= strictAttempts:
			return r.commit(state)
		}
	}
	return errHasty
}

// catchUp is step 1. After a long first copy it takes several passes.
func (r *runner) catchUp() error {
	const passes, quick = 4, 5 * time.Second
	for range passes {
		for _, p := range r.partitions {
			p.behind, p.unread = "", false
		}
		ends, err := r.noteOffsets(describe.Latest, anyPartition)
		if err != nil {
			return err
		}
		began := r.rt.Now()
		if err := r.reach(ends, nil); err != nil || r.rt.Now().Sub(began) < quick {
			return err
		}
	}
	return nil
}

func (r *runner) try(a *attempt, pause time.Duration) (*archive.State, error) {
	clear(r.unheard)
	defer func() { r.closed = false }()
	if err := r.noteProgress(a); err != nil {
		return nil, err
	}
	if err := r.noteEnds(a, pause); err != nil {
		return nil, err
	}
	if len(r.unheard) > 0 {
		a.doubt(silentBrokers, slices.Sorted(maps.Keys(r.unheard))...)
	}
	r.holdDecisions(true)
	defer r.holdDecisions(false)
	if err := r.reach(a.ends, a); err != nil {
		return nil, err
	}
	return r.assemble(a)
}

// noteProgress is step 2.
func (r *runner) noteProgress(a *attempt) error {
	starts, err := r.noteOffsets(describe.Earliest, anyPartition)
	if err != nil {
		return err
	}
	for p, start := range starts { // in any order
		p.followStart(p.current, start.offset)
	}
	a.polled = !r.copiesTopic(kafka.ConsumerOffsetsTopic)
	if a.polled {
		if a.offsets, a.lacks, err = r.settings().Offsets(r.chosen); err != nil {
			return err
		}
	}
	a.groups, err = r.noteOffsets(describe.Latest, ofGroups)
	return err
}

// noteEnds is step 3. A partition that is created meanwhile counts as empty in the earlier results.
func (r *runner) noteEnds(a *attempt, pause time.Duration) (err error) {
	if a.floors, err = r.noteOffsets(describe.Latest, ofTransactions); err != nil {
		return err
	}
	// Applications may delete their input soon after they have written it, so the copy goes on.
	ofApplications := func(p *partition) bool { return p.behind == "" && !kafka.IsInternalTopic(p.topic) }
	for end := r.rt.Now().Add(pause); len(a.floors) > 0 && r.rt.Now().Before(end); {
		if err := r.fetch(r.selected(ofApplications), a); err != nil {
			return err
		}
	}
	if a.ceilings, err = r.noteOffsets(describe.Latest, ofTransactions); err != nil {
		return err
	}
	if a.ends, err = r.noteOtherEnds(); err != nil {
		return err
	}
	r.closed = true
	last, err := r.noteOffsets(describe.Latest, ofTransactions)
	maps.Copy(a.ends, last)
	return err
}

// noteOtherEnds begins with the topics in which applications keep their progress. That is written
// after the output, so the output is below the ends that are noted later.
func (r *runner) noteOtherEnds() (map[*partition]position, error) {
	named := func(p *partition) bool { return r.o.Progress != nil && r.o.Progress(p.topic) }
	compacted := func(p *partition) bool { return p.policy.Compacts && !kafka.IsInternalTopic(p.topic) }
	ends := map[*partition]position{}
	note := func(only func(*partition) bool) error {
		found, err := r.noteOffsets(describe.Latest, func(p *partition) bool {
			_, noted := ends[p]
			return !noted && ofOthers(p) && only(p)
		})
		maps.Copy(ends, found)
		return err
	}
	for _, early := range []func(*partition) bool{named, compacted} {
		if !slices.ContainsFunc(r.partitions, early) {
			continue
		}
		if err := note(early); err != nil {
			return nil, err
		}
	}
	return ends, note(anyPartition)
}

func (r *runner) holdDecisions(hold bool) {
	for _, p := range r.selected(ofTransactions) {
		p.current.ledger.Holds = hold
	}
}

// endOf returns how far a partition may be copied.
func (a *attempt) endOf(p *partition) position {
	if a.ends == nil {
		return position{math.MaxInt64, p.leader.Epoch}
	}
	return a.ends[p]
}

// admit reports whether the attempt may copy a batch.
func (a *attempt) admit(p *partition, b record.Batch, afterGap bool) bool {
	switch {
	case afterGap:
		a.abandon(p, stoppedByGap)
	case b.PartitionLeaderEpoch() > a.endOf(p).epoch:
		a.abandon(p, stoppedByFork)
	case b.Control():
		a.markers[p] = append(a.markers[p], cut.Marker{Stamp: cutlog.StampOf(b), Producer: b.ProducerID(), Offset: b.BaseOffset()})
	}
	return p.behind == ""
}

// abandon leaves a partition as it is for this attempt.
func (a *attempt) abandon(p *partition, why string) { p.behind, a.flawed = why, true }

func (a *attempt) abandonSpoiled(some []*partition) {
	for _, p := range some {
		if p.current.Stopped != "" {
			a.abandon(p, p.current.Stopped)
		} else if p.doubts(p.current) {
			a.abandon(p, stoppedByTime)
		}
	}
}

func (a *attempt) doubt(text string, names ...string) {
	a.lacks, a.flawed = append(a.lacks, backup.Lack{Kind: backup.Torn, Text: text, Names: names}), true
}

// assemble is step 5.
func (r *runner) assemble(a *attempt) (*archive.State, error) {
	settings, lacks, err := r.readSettings()
	if err != nil {
		return nil, err
	}
	more, err := r.lacksOfTopics()
	if err != nil {
		return nil, err
	}
	if vanished := r.withoutConfigs(settings, lacks); vanished != nil {
		more, a.flawed = append(more, backup.Lack{Kind: backup.Expired, Text: deletedTopics, Names: vanished}), true
	}
	a.abandonSpoiled(r.selected(func(p *partition) bool { return p.behind == "" })) // by the new configs
	state := r.state()
	if err := r.applyCut(a, state); err != nil {
		return nil, err
	}
	state.Settings, state.Began = *settings, a.began.UTC()
	copiesOffsets := r.copiesTopic(kafka.ConsumerOffsetsTopic)
	if accessChanged := copiesOffsets == a.polled; accessChanged {
		a.flawed = true
	}
	if !copiesOffsets {
		state.Offsets = a.offsets
		if r.transactional && r.copiesTopic(kafka.TransactionStateTopic) && a.offsets != nil {
			more = append(more, backup.Lack{Kind: backup.Torn, Text: polledOffsets})
		}
	}
	state.Lacks = slices.Concat(r.lacksOfPartitions(state.Skipped), state.Notices, a.lacks, more, lacks)
	state.Skipped, state.Notices = nil, nil
	for i := range state.Cursors {
		state.Cursors[i].Unsaved = 0
	}
	return state, nil
}

// applyCut sets the edits of a state's logs, which are in the order of the partitions.
func (r *runner) applyCut(a *attempt, state *archive.State) error {
	var coordinators []cut.Coordinator
	var theirLogs []*backup.Log
	var markers []cut.Marker
	for i, p := range r.partitions {
		markers = append(markers, a.markers[p]...)
		if ofTransactions(p) && p.behind == "" {
			coordinators = append(coordinators, cut.Coordinator{Ledger: p.current.ledger, Floor: a.floors[p].offset, Ceiling: a.ceilings[p].offset})
			theirLogs = append(theirLogs, &state.Logs[i])
		}
	}
	found := cut.FindLive(coordinators, markers)
	a.needsPause = found.Hasty || found.Unsure
	if found.Hasty {
		return errHasty
	}
	if found.Unsure {
		a.doubt(unsureClocks)
	}
	for i, log := range theirLogs {
		log.Undone = found.Records[i]
	}
	for i, p := range r.partitions {
		a.edit(&state.Logs[i], p, found)
	}
	return nil
}

func (a *attempt) edit(log *backup.Log, p *partition, found *cut.Live) {
	for _, m := range a.markers[p] {
		if found.Undoes(m) {
			log.Undone = append(log.Undone, m.Offset)
		}
	}
	for i, open := range log.Open {
		log.Open[i].Commits = p.behind == "" && found.Completes(p.name(), open.Producer)
	}
	if _, copied := a.ends[p]; copied && ofGroups(p) {
		log.Late = max(log.End-a.groups[p].offset, 0)
	}
}

func (r *runner) commit(state *archive.State) error {
	if err := r.writer.CommitPoint(state); err != nil {
		return err
	}
	r.o.Full, r.hasPoint, r.verdict = false, true, backup.Judge(&state.Summary)
	r.skipped, r.dropped, r.deleted, r.notices, r.departed = nil, nil, nil, nil, nil
	r.stored = state
	r.reportUnread()
	for _, p := range r.partitions {
		p.wasBehind, p.skipped = p.wasBehind && p.behind != "", [2]kafka.Offset{}
		p.current.saved, p.dropped = p.current.end, nil
		if p.behind == "" && p.current.whole {
			p.current.pass = nil
		}
	}
	if r.o.Completed != nil {
		r.o.Completed(&state.Summary)
	}
	return nil
}

// reportUnread logs one line for a point, because the failure of a broker affects many partitions.
func (r *runner) reportUnread() {
	unread := r.selected(func(p *partition) bool { return p.unread })
	if unread == nil {
		return
	}
	p := unread[0]
	r.o.Log.Warn("could not read partitions; the point has an older state of them",
		"partitions", len(unread), "first", p.name().String(), "offset", p.current.end, "error", p.behind)
	if r.o.Unread != nil {
		r.o.Unread()
	}
}
