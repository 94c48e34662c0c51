package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

func TestWaiverCoversOnlyItsRecords(t *testing.T) {
	f := func(at offsetRange, invariant string, wantWaived bool) {
		t.Helper()
		w := NewWorld(1)
		w.waive(bothCopiesTaken, ownRange(1, 10, 20), "D1")
		w.failAt(at, invariant, "lost")
		if waived := slices.Contains(w.excuses, bothCopiesTaken); waived != wantWaived || waived == (w.Failed() != nil) {
			t.Errorf("%s at %v: waived %v, failed %v, want waived %v", invariant, at, waived, w.Failed(), wantWaived)
		}
	}
	f(ownRange(1, 10, 20), "D1", true)
	f(ownOffset(1, 19), "D1", true)
	f(ownOffset(1, 19), "D2", false)
	f(ownOffset(1, 20), "D1", false)
	f(ownRange(1, 9, 20), "D1", false)
	f(ownOffset(0, 15), "D1", false)
	f(offsetRange{kafka.TopicPartition{Topic: "other", Partition: 1}, 10, 20}, "D1", false)
	f(offsetRange{}, "D1", false)
}

// TestAbandonedRunIsChecked does some harm that no step notices, and abandons the run right away.
func TestAbandonedRunIsChecked(t *testing.T) {
	f := func(wantViolation string, harm func(*partitions)) {
		t.Helper()
		w := NewWorld(1)
		w.Only = []string{}
		cfg, data := DrawOperations(w)
		lossKind{transactional: true}.configure(w.Rand("files"), &cfg, &data)
		data.Idempotent, data.Partitions = 1, 1
		c := NewDataCluster(w, cfg, data)
		w.After(12*time.Second, func() {
			harm(c.data)
			w.Abandon(noSource)
		})
		got := ""
		if err := c.Run(); err != nil {
			got, _, _ = strings.Cut(err.Error(), ":")
		}
		if got != wantViolation {
			t.Errorf("the run ends with %v, want %q", w.Failed(), wantViolation)
		}
	}
	f("", func(*partitions) {})
	f("D1", func(d *partitions) {
		for _, n := range d.c.nodes {
			if segments := d.segmentsOf(n, "logs/"+ownPartition(0).String()); segments != nil {
				must(n.removeSegment(segments[0]))
			}
		}
	})
	f("D2", func(d *partitions) {
		n := d.leader(0)
		const lastByteOfEpoch = 15
		must(n.disk.FlipBit(n.segmentsOf(n.logOf(0))[0].name, 8*lastByteOfEpoch))
	})
	f("E1", func(d *partitions) {
		idempotent := slices.DeleteFunc(slices.Clone(d.committed[0]), func(e written) bool { _, ok := d.sent[e.id]; return !ok })
		d.committed[0][find(d.committed[0], idempotent[1].base)].id = idempotent[0].id
	})
	f("T2", func(d *partitions) {
		i := slices.IndexFunc(d.txns.all, func(x *transaction) bool { return x.outcome == txnCommitted })
		d.txns.all[i].outcome = txnAborted
	})
}
