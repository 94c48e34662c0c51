package mirror

import (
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
		if m.Add("g", "B", []Step{s}); err != nil || s.ToOffset != 20 || s.ReadTwice != 0 || m.Notes != nil || m.Risks != nil {
			t.Errorf("%+v, %v", m, err)
		}
	}
}
