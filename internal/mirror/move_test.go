package mirror

import (
	"strings"
	"testing"
)

// TestSwitchBesideKafka has the syncs of Kafka's MirrorMaker, and its position from a while ago.
// The group's commit on the target is just past a marker.
func TestSwitchBesideKafka(t *testing.T) {
	source, target := newModelLog(), newModelLog()
	for id := 1; id <= 20; id++ {
		source.append(modelRecord{id: id})
		target.append(modelRecord{id: id})
	}
	target.append(modelRecord{})
	p, _ := ParsePosition(Record{Value: []byte(`{"offset":4}`)})
	l, err := flowOf(t).AuditedLink(partition, p, syncsOf(pairAt(0, 0, 1), pairAt(19, 19, 1)), source.look(), target.look())
	equal(t, err, nil)
	for _, there := range []*Commit{nil, {Offset: 21}} {
		s, err := l.Switch(Upstream, Group{"g", Commit{Offset: 20}, there}, 20, 100)
		var m Move
		m.Add("g", "B", []Step{s})
		if err != nil || s.ToOffset != 20 || s.ReadTwice != 0 || m.Notes != nil || m.Risks != nil {
			t.Errorf("%+v, %v", m, err)
		}
	}
}

// logWith returns a log whose records have these ids.
func logWith(ids ...int) *modelLog {
	l := newModelLog()
	for _, id := range ids {
		l.append(modelRecord{id: id})
	}
	return l
}

// says checks that one of some sentences has a text, or that there are none if it is empty.
func says(t *testing.T, sentences []string, want string) {
	t.Helper()
	if got := strings.Join(sentences, "\n"); !strings.Contains(got, want) || (want == "" && got != "") {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestInheritedCommit has a group that an earlier mirror has put past a foreign record.
func TestInheritedCommit(t *testing.T) {
	p := Position{Last: 3, Next: 4, Downstream: 4, Run: 2}
	l, err := flowOf(t).AuditedLink(partition, p, syncsOf(pairAt(0, 0, 1)), logWith(1, 2, 3, 4).look(), logWith(1, 2, 99, 3, 4).look())
	equal(t, err, nil)
	for epoch, want := range map[int32]int64{-1: 2, 0: 5} {
		s, err := l.Switch(Upstream, Group{"g", Commit{Offset: 4}, &Commit{Offset: 5, Epoch: epoch}}, 4, 100)
		equal(t, err, nil)
		equal(t, s.ToOffset, want)
	}
}

// TestSyncedCommit has a group that the mirror has put past records that the source has lost.
func TestSyncedCommit(t *testing.T) {
	for enabled, want := range map[string]string{"true": "g passes records before offset 5 of A.t-0", "false": ""} {
		f := flowOf(t, "sync.group.offsets.enabled="+enabled)
		source, target, c := copiedLogs(t, f, 10)
		c.Copy.Since = 5
		l, err := f.Link(partition, c.Position, syncsOf(), source.look(), target.look())
		equal(t, err, nil)
		s, err := l.Switch(Upstream, Group{"g", Commit{Offset: 8}, &Commit{Offset: 8}}, 10, 100)
		equal(t, err, nil)
		says(t, s.Notes, want)
	}
}

// TestWayBackFromTrimmedCopy has a group that left at offset 30, and a copy that starts at 70.
func TestWayBackFromTrimmedCopy(t *testing.T) {
	for retained, want := range map[int64]string{1: "g skips offsets 30 to 69 of t-0 on A", 70: "", 0: ""} {
		source, target := new(longLog).between(0, 100), new(longLog).between(70, 100)
		target.Retained = retained
		p := Position{Last: 99, Next: 100, Downstream: 99, Run: 100, Copy: Ledger{Valid: true, End: 100}}
		l, err := flowOf(t).Link(partition, p, syncsOf(), source, target)
		equal(t, err, nil)
		s, err := l.Switch(Downstream, Group{"g", Commit{Offset: 100}, &Commit{Offset: 30}}, 100, 100)
		equal(t, err, nil)
		says(t, s.Notes, want)
	}
}

// Retention explains why the copy has deleted the last synced record before its start, but not the
// later ones.
func TestWayBackFromCopyTrimmedBetweenSyncs(t *testing.T) {
	for retained, want := range map[int64]string{50: "g skips offsets 30 to 98 of t-0 on A", 70: ""} {
		source, target := new(longLog).between(0, 100), new(longLog).between(70, 100)
		target.Retained = retained
		p := Position{Last: 99, Next: 100, Downstream: 99, Run: 1, Copy: Ledger{Valid: true, End: 100, Adopted: 100}}
		l, err := flowOf(t).Link(partition, p, syncsOf(pairAt(10, 10, 1)), source, target)
		equal(t, err, nil)
		s, err := l.Switch(Downstream, Group{"g", Commit{Offset: 100}, &Commit{Offset: 30}}, 100, 100)
		equal(t, err, nil)
		says(t, s.Notes, want)
	}
}

// TestFiguresOfPlan checks that a plan doesn't give a bound as a fact.
func TestFiguresOfPlan(t *testing.T) {
	f, p := flowOf(t), Position{Last: 4, Next: 5, Downstream: 5, Run: 2}
	l, err := f.AuditedLink(partition, p, syncsOf(pairAt(0, 0, 1)), logWith(1, 2, 3, 4, 5).look(), logWith(1, 2, 3, 99, 4, 5).look())
	equal(t, err, nil)
	s, _ := l.Switch(Upstream, Group{"g", Commit{Offset: 5}, nil}, 5, 100)
	equal(t, s.ReadTwice, 2)

	source, target, c := copiedLogs(t, f, 30)
	c.Copy.Since, c.Copy.Complete = 20, 20
	l, err = f.Link(partition, c.Position, syncsOf(), source.look(), target.look())
	equal(t, err, nil)
	s, _ = l.Switch(Upstream, Group{"g", Commit{Offset: 2}, nil}, 30, 7)
	says(t, s.Notes, "passes records before offset 2 ")
	says(t, s.Risks, "B may lack up to 10 of")
}
