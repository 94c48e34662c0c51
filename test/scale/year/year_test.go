//go:build integration

package year

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

const (
	// tolerance is how much worse an old cluster may be.
	tolerance = 1.2
	// heapSettled is the day from which the heap must not grow.
	heapSettled = 60
	// heapTolerance covers the error of the samples.
	heapTolerance = 1.01
	// keptPerDay is the heap, in kB, that a replica of a partition without retention may add. Each
	// segment takes about 2 kB, and each aborted transaction 32 to 64 bytes. We measured 0.7.
	keptPerDay = 0.8
)

func TestYear(t *testing.T) {
	began := realTime(t)
	old := startSite(t, "old")
	var history []figures // of each day
	today := 1
	for ; today <= *days && (*budget == 0 || realTime(t)-began < *budget); today++ {
		tomorrow := time.Now().Add(day)
		old.live(today)
		pass(time.Until(tomorrow))
		old.checkAbandoned()
		history = append(history, old.fullCensus())
		if today%7 == 0 {
			t.Logf("day %d, after %.0f s: %v", today, (realTime(t) - began).Seconds(), history[today-1])
			old.saveProfiles(fmt.Sprint(today))
		}
	}
	t.Logf("the cluster is %d days old, and has got %d records", len(history), old.values)
	checkGrowth(t, history, old.replicasKeptForEver())

	// The new cluster gets the same topics and the same kinds of requests, but has no past.
	old.live(today)
	young := startSite(t, "new")
	for _, v := range visitorsOf(today) {
		young.admit(v)
		young.visit(v, false)
	}
	pass(2 * time.Hour)
	compare(t, old, young)

	old.ledger.audit(old.cluster)
	if *standby {
		old.tellStandby("switch", "--yes")
		old.ledger.audit(old.standby)
	}
}

// live does the work of one day.
func (s *site) live(today int) {
	if today > 1 {
		for _, v := range visitorsOf(today - 1) {
			s.dismiss(v)
		}
	}
	s.runJobs()
	s.work()
	switch today % 7 {
	case 1, 4:
		s.wakeRareClients()
	case 2:
		s.hostBroker(int32(100+today), today%2 == 0)
	case 3:
		for _, c := range s.clusters() {
			c.renewCertificate()
		}
	case 5:
		s.ledger.audit(s.cluster)
	}
	for _, v := range visitorsOf(today) {
		s.admit(v)
		s.visit(v, true)
	}
	s.stall(s.members[today%len(s.members)])
	for _, c := range s.clusters() {
		for _, m := range c.members {
			select {
			case err := <-m.Failed():
				s.t.Fatalf("node %d has failed: %v", m.id, err)
			default:
			}
		}
	}
}

// checkGrowth compares the end of a history with the time when retention had begun to work.
func checkGrowth(t *testing.T, history []figures, keptReplicas int) {
	for _, name := range history[0].names() {
		var values []float64
		for _, f := range history {
			values = append(values, f[name])
		}
		// Files come and go in cycles of a week or more, so the peak is what counts.
		from, length, limit, summary := 14, 10, tolerance, slices.Max[[]float64]
		var allowance float64
		if name == heapFigure {
			from, length, limit, summary = heapSettled, 14, heapTolerance, median
			allowance = keptPerDay * float64(keptReplicas*(len(values)-length-from))
		}
		if len(values) < from+2*length {
			t.Logf("%s: %d days are too few to judge the growth", name, len(values))
			continue
		}
		early, late := summary(values[from:from+length]), summary(values[len(values)-length:])
		judge(t, late <= limit*early+allowance, "%-22s %7.0f after day %d, and %7.0f at the end", name, early, from, late)
	}
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

// judge prints a result, good or bad.
func judge(t *testing.T, good bool, format string, args ...any) {
	t.Helper()
	if good {
		t.Logf(format, args...)
	} else {
		t.Errorf(format+": too much", args...)
	}
}
