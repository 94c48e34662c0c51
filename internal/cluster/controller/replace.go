package controller

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/cluster/balance"
	"github.com/highwater/highwater/internal/cluster/replace"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/schema"
)

// This file implements highwater.replace.lost.brokers.after.ms. Its moves are ordinary
// reassignments, each with a note in the same batch. The note tells the new replica to use the
// throttle for replacements, and tells any controller which moves it may cancel.

// These values are guesses.
const (
	replaceInterval  = time.Second
	obstacleInterval = 5 * time.Second // between surveys that start no move
	maxReplacements  = 200             // moves at a time
)

// maxUncleanNotes is a guess too. Each new note copies all others on every node, so one for each
// partition would stall a large cluster after a power cut.
const maxUncleanNotes = 1000

// replacer has the state that a new controller starts without.
type replacer struct {
	c          *Controller
	away       map[kafka.BrokerID]time.Time // since when; only brokers with replicas
	surveying  bool
	nextSurvey time.Time
}

func note(key, value string) Record { return configRecord(safeguard.Notes, key, &value) }

// review ends the moves and notes that have lost their reason, or else looks for a lost
// broker.
func (x *replacer) review(now time.Time) Result {
	x.c.periodic.replace = time.Time{}
	wait := safeguard.Of(x.c.Image()).ReplaceAfter
	if wait == 0 && safeguard.NoteKeys(x.c.Image(), safeguard.NotePrefix) == nil {
		x.away = nil
		return Result{}
	}
	x.c.periodic.replace = now.Add(replaceInterval)
	if res := x.endMoves(); res.Records != nil {
		x.c.periodic.replace = now
		return res
	}
	if lost, obstacle := x.lostBroker(now); lost == kafka.NoBroker {
		return x.withObstacle(Result{}, obstacle)
	}
	if x.surveying || now.Before(x.nextSurvey) {
		return Result{}
	}
	x.surveying = true
	s := replace.NewSurvey(x.c.Image())
	return Result{Survey: &s.Task, Then: func() Result {
		x.surveying = false
		return x.startMoves(s, now)
	}}
}

// lostBroker returns the broker to replace, or NoBroker. It updates replacement.away.
func (x *replacer) lostBroker(now time.Time) (lost kafka.BrokerID, obstacle string) {
	img, away := x.c.Image(), map[kafka.BrokerID]time.Time{}
	for id := range x.c.inactiveWithReplicas() { // any order
		away[id] = cmp.Or(x.away[id], now)
	}
	ids, wait := slices.Sorted(maps.Keys(away)), safeguard.Of(img).ReplaceAfter
	// A broker that is starting or stopping isn't lost, but the others must wait for it.
	maps.DeleteFunc(away, func(id kafka.BrokerID, _ time.Time) bool { h := x.c.heart.get(id); return h != nil && h.session })
	x.away = away
	switch {
	case wait == 0 || !slices.ContainsFunc(ids, func(id kafka.BrokerID) bool { return !away[id].IsZero() && now.Sub(away[id]) >= wait }):
	case len(ids) > 1:
		obstacle = fmt.Sprintf("More than one broker is away: %v. Start them, or run highwater drain for those that are lost.", ids)
	case img.ZkMigration().Running():
		obstacle = "The migration from ZooKeeper is running."
	case HoldsDeletions(img):
		obstacle = "The metadata was recovered, and " + recoveryHoldKey + " is still set."
	case safeguard.Ignoring(img) != nil:
		obstacle = fmt.Sprintf("Nodes %v ignore the setting.", safeguard.Ignoring(img))
	default:
		return ids[0], ""
	}
	return kafka.NoBroker, obstacle
}

// inactiveWithReplicas returns scanned.inactive, which it fills if necessary.
func (c *Controller) inactiveWithReplicas() map[kafka.BrokerID]bool {
	if c.scanned.inactive != nil {
		return c.scanned.inactive
	}
	c.scanned.inactive = map[kafka.BrokerID]bool{}
	for _, id := range c.index.Brokers() {
		if !c.active(id) && c.anyInvolving(id, func(p *metadata.Partition) bool { return p.HasReplica(id) }) {
			c.scanned.inactive[id] = true
		}
	}
	return c.scanned.inactive
}

func (x *replacer) withObstacle(res Result, obstacle string) Result {
	switch was, _ := x.c.Image().ConfigValue(safeguard.Notes, safeguard.ObstacleNote); obstacle {
	case was:
	case "":
		res.Records = append(res.Records, configRecord(safeguard.Notes, safeguard.ObstacleNote, nil))
	default:
		res.Records = append(res.Records, note(safeguard.ObstacleNote, obstacle))
		res.Notices = append(res.Notices, Notice{"a lost broker is not being replaced in full", []any{"reason", obstacle}})
	}
	return res
}

func (x *replacer) startMoves(s *replace.Survey, began time.Time) Result {
	img := x.c.Image()
	lost, obstacle := x.lostBroker(began) // it may have returned during the survey
	if lost == kafka.NoBroker {
		return x.withObstacle(Result{}, obstacle)
	}
	moves, crowded, obstacle := s.Plan(img, lost, maxReplacements-len(safeguard.NoteKeys(img, safeguard.MoveNote)))
	res := Result{Atomic: true}
	for _, m := range moves {
		t, id := img.Topic(m.Partition.Topic), m.Partition.Partition
		p, _ := t.Partition(id)
		ch := x.c.change(t, id, &p)
		ch.adding, ch.removing, ch.replicas = withoutAll(m.Replicas, p.Replicas), []kafka.BrokerID{lost}, append(m.Replicas, lost)
		text, _ := json.Marshal(safeguard.Move{From: lost, To: ch.adding[0], Before: p.Replicas}) // never fails for numbers
		if r := ch.build(); r != nil {
			res.Records = append(res.Records, note(safeguard.NoteKey(safeguard.MoveNote, t.ID, id), string(text)), x.c.version(r))
		}
	}
	if moves == nil {
		x.nextSurvey = began.Add(obstacleInterval)
	} else {
		res.Notices = []Notice{{"rebuilding the replicas of a lost broker on others",
			[]any{"broker", lost, "away", began.Sub(x.away[lost]).Round(time.Second), "partitions", len(moves)}}}
	}
	if crowded != nil {
		res.Notices = append(res.Notices, Notice{"a lost broker's replicas fill disks above the usual limit; add disks or brokers, and run highwater balance",
			[]any{"brokers", crowded, "percent", balance.Ceiling}})
	}
	return x.withObstacle(res, obstacle)
}

// endMoves cancels the moves whose old replica is in sync again, and deletes outdated notes.
func (x *replacer) endMoves() (res Result) {
	img, needed := x.c.Image(), map[string]bool{safeguard.ObstacleNote: true}
	keys := safeguard.NoteKeys(img, safeguard.NotePrefix)
	if keys == nil {
		return res
	}
	for found := range x.c.having(underReplicated | reassigning) {
		t, id, p := found.Topic, found.ID, &found.Partition
		if len(p.ISR) < len(p.Replicas) {
			needed[safeguard.NoteKey(safeguard.UncleanNote, t.ID, id)], needed[safeguard.AnyUncleanNote] = true, true
		}
		switch m, ours := safeguard.MoveOf(img, t.ID, id, p); {
		case !ours:
		case p.InISR(m.From) && x.c.mayLead(m.From, p) && x.c.guard.checkCancel(t, id, p) == nil:
			ch := x.c.change(t, id, p)
			ch.isr, ch.replicas, ch.removing, ch.adding = without(p.ISR, m.To), m.Before, nil, nil
			if r := ch.build(); r != nil {
				res.Records = append(res.Records, x.c.version(r))
			}
		default:
			needed[safeguard.NoteKey(safeguard.MoveNote, t.ID, id)] = true
		}
	}
	if n := len(res.Records); n > 0 {
		res.Notices = []Notice{{"cancelled the replacement of replicas that are in sync again", []any{"partitions", n}}}
	}
	for _, key := range keys {
		if !needed[key] {
			res.Records = append(res.Records, configRecord(safeguard.Notes, key, nil))
		}
	}
	return res
}

// disown appends a record that deletes the note on a partition's move, if there is one. An operator
// has reassigned the partition, and owns the move even if its target is the same.
func disown(img *metadata.Image, records []Record, r *schema.PartitionChangeRecord) []Record {
	key := safeguard.NoteKey(safeguard.MoveNote, r.TopicID, r.PartitionID)
	if _, ok := img.ConfigValue(safeguard.Notes, key); ok {
		return append(records, configRecord(safeguard.Notes, key, nil))
	}
	return records
}

// keepsLostReplica reports whether the controller's own move must not end, because its old replica
// may be the last with some record.
func keepsLostReplica(img *metadata.Image, t *metadata.Topic, id int32, p *metadata.Partition) bool {
	_, ours := safeguard.MoveOf(img, t.ID, id, p)
	return ours && replace.MayBeLast(img, t.ID, id, p)
}

// NoteUnclean puts a note before each unclean election of a decision, because a snapshot forgets
// them. If the decision switches the replacement on, the partitions that may have had one get it.
func NoteUnclean(img *metadata.Image, res Result) Result {
	if len(res.Records) == 0 {
		return res
	}
	replaces := replacementIsOn(img) || len(img.Config(safeguard.Notes).Under(safeguard.MoveNote)) > 0
	var notes []Record
	add := func(t *metadata.Topic, id int32) {
		notes = append(notes, note(safeguard.NoteKey(safeguard.UncleanNote, t.ID, id), ""))
	}
	for _, r := range res.Records {
		switch r := r.Message.(type) {
		case *schema.PartitionChangeRecord:
			if !replaces || r.Leader < 0 {
				continue
			}
			if t := img.TopicByID(r.TopicID); t != nil && needsUncleanNote(img, t, r) {
				add(t, r.PartitionID)
			}
		case *schema.ConfigRecord:
			switchesOn := r.Name == safeguard.ReplaceAfterKey && !replacementIsOn(img) && safeguard.Parse(r.Name, r.Value).Int > 0
			if !switchesOn {
				continue
			}
			for t := range img.Topics() {
				for id, p := range t.Partitions() {
					if p.CleanSince > 0 && len(p.ISR) < len(p.Replicas) {
						add(t, id)
					}
				}
			}
		}
	}
	if notes != nil {
		if len(notes)+len(safeguard.NoteKeys(img, safeguard.UncleanNote)) > maxUncleanNotes {
			notes = []Record{note(safeguard.AnyUncleanNote, "")}
		}
		res.Records = append(notes, res.Records...)
		res.Atomic = res.Atomic && len(res.Records) <= MaxRecords
	}
	return res
}

// needsUncleanNote reports whether a change is an unclean election that a replacement must know of.
func needsUncleanNote(img *metadata.Image, t *metadata.Topic, r *schema.PartitionChangeRecord) bool {
	p, _ := t.Partition(r.PartitionID)
	after, err := p.Changed(r)
	unclean := err == nil && after.CleanSince > p.LeaderEpoch
	if !unclean || len(p.Replicas) < 2 {
		return false
	}
	_, beingReplaced := safeguard.MoveOf(img, t.ID, r.PartitionID, &p)
	return beingReplaced || replacementIsOn(img)
}

func replacementIsOn(img *metadata.Image) bool { return safeguard.Of(img).ReplaceAfter > 0 }
