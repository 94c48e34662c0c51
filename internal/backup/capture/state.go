package capture

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/backup/settings"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
)

// resume goes on from the newest state in the store.
func (r *runner) resume() (*archive.State, error) {
	state, err := r.writer.Resume(r.o.Log)
	if err != nil {
		return nil, err
	}
	if r.o.Full {
		state = &archive.State{Former: cmp.Or(state.Former, state)}
		r.writer.BeginFull()
	}
	known := cmp.Or(state.Former, state)
	r.lastCluster, r.terms = cmp.Or(known.Cluster, r.store.Cluster()), map[string]int64{}
	maps.Copy(r.terms, known.Terms)
	if state.Former != nil {
		if state.Notices, err = r.compareFormer(state.Former); err != nil {
			return nil, err
		}
		state.Former = nil
		r.keepUnreadable(state)
	}
	if err := r.adopt(state); err != nil {
		return nil, err
	}
	r.noteTerm()
	r.cancelSurvey()
	r.suspects = r.suspects || len(r.reported) > 0 // this state may be from before those findings
	r.noteScrubbed(state.Checked)
	return state, r.checkChoice()
}

// adopt makes the copies those of a state, and then reads the source's metadata.
func (r *runner) adopt(state *archive.State) error {
	r.dropped, r.deleted, r.notices, r.departed = nil, nil, state.Notices, nil
	if state.Notices != nil { // otherwise a point has named them
		r.dropped, r.deleted = state.Dropped, state.Deleted
	}
	r.noteConfigs(&state.Catalog)
	r.verdict = backup.Judge(&state.Summary)
	r.partitions, r.byID = nil, map[kafka.TopicIDPartition]*partition{}
	r.highestProducer, r.transactional, r.skipped = state.HighestProducer, state.Transactional, state.Skipped
	r.lastOffset, r.chosen, r.hasPoint = state.MetadataOffset, state.Catalog.Topics, state.FollowsPoint || !state.Began.IsZero()
	for i, log := range state.Logs {
		p := &partition{id: idOf(&log), topic: log.Topic, current: resumeCopy(log, state.Cursors[i])}
		if now := r.rt.Now(); backup.InFuture(time.UnixMilli(p.current.Began), now) { // it would never be renewed
			p.current.Began = now.UnixMilli()
		}
		r.partitions, r.byID[p.id] = append(r.partitions, p), p
	}
	for _, renewal := range state.Renewals {
		if p := r.byID[idOf(&renewal.Log)]; p != nil {
			p.next = resumeCopy(renewal.Log, renewal.Cursor)
		}
	}
	return r.refresh()
}

func idOf(l *backup.Log) kafka.TopicIDPartition {
	return kafka.TopicIDPartition{TopicID: l.TopicID, Partition: l.Partition}
}

// state describes the copies as they are now.
func (r *runner) state() *archive.State {
	r.writer.Flush()
	s := &archive.State{FollowsPoint: r.hasPoint, MetadataOffset: r.lastOffset, Transactional: r.transactional, Terms: maps.Clone(r.terms), Checked: r.scrubbed}
	s.Summary, s.HighestProducer, s.Catalog.Topics = r.summary(), r.highestProducer, r.chosen
	for _, p := range r.partitions {
		log, cursor := p.current.describe(p)
		s.Logs, s.Cursors = append(s.Logs, log), append(s.Cursors, cursor)
		if p.next != nil {
			log, cursor := p.next.describe(p)
			s.Renewals = append(s.Renewals, archive.Renewal{Log: log, Cursor: cursor})
		}
	}
	r.describeDropped(s)
	return s
}

func (r *runner) summary() backup.Summary {
	s := backup.Summary{Cluster: r.cluster, Time: r.rt.Now()}
	for _, t := range r.chosen {
		if !kafka.IsInternalTopic(t.Name) {
			s.Topics, s.Partitions = s.Topics+1, s.Partitions+len(t.Leaders)
		}
	}
	return s
}

// saveProgress lets a long copy survive a restart.
func (r *runner) saveProgress() error {
	if err := r.writer.CommitProgress(r.state()); err != nil {
		return err
	}
	r.o.Full = false
	r.o.Log.Info("still copying; the next point follows once the copy has caught up", "offsetsBehind", r.offsetsBehind())
	return nil
}

// refresh reads the source's metadata, and makes the partitions agree with it.
func (r *runner) refresh() error {
	v, err := r.look()
	if err = cmp.Or(r.ctx.Err(), err); err != nil {
		return err
	}
	if err := r.followSwitch(&v); err != nil {
		return err
	}
	if err := r.addHidden(&v, r.chosen); err != nil {
		return err
	}
	if err := r.checkHistory(&v); err != nil {
		return err
	}
	r.view, r.refreshed, r.lastOffset, r.lastCluster = v, r.rt.Now(), v.offset, v.cluster
	for _, b := range v.silent {
		r.unheard[fmt.Sprintf("broker %d at %s", b.ID, b.Address)] = true
	}
	known, before, wasChosen := r.byID, r.partitions, r.chosen
	r.chosen, r.partitions, r.byID = nil, nil, make(map[kafka.TopicIDPartition]*partition, len(known))
	for _, t := range v.topics {
		if r.takes(t.Name, known[kafka.TopicIDPartition{TopicID: t.ID}] != nil) {
			r.choose(t, known)
		}
	}
	r.noteDeleted(wasChosen, before)
	for _, b := range v.brokers {
		r.noteConnections(b.ID, b.Address)
	}
	return nil
}

// takes reports whether a topic of the view is copied. One that has become unreadable stays, so
// that it is behind, and the alert fires. An old copy of an internal topic is worse than none.
func (r *runner) takes(topic string, wasCopied bool) bool {
	switch {
	case !r.wants(topic):
		return false
	case r.closed:
		return wasCopied
	case r.unreadable[topic]:
		return wasCopied && !kafka.IsInternalTopic(topic)
	}
	return true
}

func (r *runner) checkChoice() error {
	if r.o.NeedsTopic && r.summary().Topics == 0 {
		return errNoTopic
	}
	return nil
}

func (r *runner) choose(t describe.Topic, known map[kafka.TopicIDPartition]*partition) {
	for n, leader := range t.Leaders {
		id := kafka.TopicIDPartition{TopicID: t.ID, Partition: int32(n)}
		p := known[id]
		if p == nil {
			p = r.newPartition(id, t.Name)
		}
		if p.leader != leader {
			p.due = time.Time{}
		}
		p.topic, p.leader = t.Name, leader // highwater undelete can change the name
		r.partitions, r.byID[id] = append(r.partitions, p), p
		t.Leaders[n].Epoch = max(leader.Epoch, p.current.lastEpoch)
	}
	r.chosen = append(r.chosen, t)
}

// newPartition begins the copy of a partition that was created after the last point at offset 0. So
// a point names the records that the source deletes before it answers.
func (r *runner) newPartition(id kafka.TopicIDPartition, topic string) *partition {
	p := &partition{id: id, current: newCopy(topic, 0)}
	if r.hasPoint && !r.verdict.LacksTopic(topic) {
		p.current.Began = r.rt.Now().UnixMilli()
	}
	return p
}

// checkHistory refuses a view that doesn't follow the last one. A cluster that was formatted again
// with its old ID would otherwise add empty points, and expire would remove the good ones.
func (r *runner) checkHistory(v *view) error {
	wentBack := v.offset < r.lastOffset
	shared := slices.ContainsFunc(v.topics, func(t describe.Topic) bool { return r.byID[kafka.TopicIDPartition{TopicID: t.ID}] != nil })
	hadInternal := slices.ContainsFunc(r.partitions, func(p *partition) bool { return kafka.IsInternalTopic(p.topic) })
	switch {
	case r.o.Full:
	case len(r.partitions) > 0 && !shared && (wentBack || hadInternal):
		return fmt.Errorf("cluster %s shows none of the topics of its last point, so it may be a new cluster with the same ID: %w, "+
			"or use --full if it is the same", v.cluster, errOtherCluster)
	case wentBack && v.silent != nil:
		return fmt.Errorf("broker %d doesn't answer, and the others have older metadata than before", v.silent[0].ID)
	}
	return nil
}

func (r *runner) wants(topic string) bool {
	return r.o.Topics == nil || kafka.IsInternalTopic(topic) || r.o.Topics(topic)
}

func (r *runner) copiesTopic(name string) bool {
	_, found := slices.BinarySearchFunc(r.chosen, describe.Topic{Name: name}, byName)
	return found
}

func (r *runner) readSettings() (*backup.Settings, []backup.Lack, error) {
	s, lacks, err := r.settings().Read(r.chosen, r.o.Store.Key != nil)
	if err != nil {
		return nil, nil, err
	}
	r.described = r.rt.Now()
	r.noteConfigs(&s.Catalog)
	policies := settings.Policies(s)
	for _, p := range r.partitions {
		p.setPolicy(policies[p.topic])
	}
	return s, lacks, nil
}
