package timeline

import (
	"cmp"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

// Query asks a node for its events. The answer is a list of Reports.
type Query struct {
	From time.Time `json:"from,omitzero"`
	// Controllers makes a broker add the reports of the quorum's voters.
	Controllers bool `json:"controllers,omitempty"`
}

// Source says how much a node knows.
type Source struct {
	Node  kafka.BrokerID `json:"node"`
	Since time.Time      `json:"since,omitzero"`  // it has all of its later events
	Error string         `json:"error,omitempty"` // why it couldn't answer
}

// Report has the events of one node, oldest first.
type Report struct {
	Source
	Events []Event `json:"events,omitempty"`
}

// ReportsOf returns a node's answer. After a failure, there is one report with the error.
func ReportsOf(node kafka.BrokerID, answer []Report, err error) []Report {
	if err != nil {
		return []Report{{Source: Source{Node: node, Error: err.Error()}}}
	}
	return answer
}

// Timeline is what the nodes know together.
type Timeline struct {
	Events []Event `json:"events"` // oldest first
	// Since is the time after which the nodes that answered lack nothing. Before it, some events
	// or their authors may be missing. It is zero if no node answered.
	Since   time.Time `json:"since,omitzero"`
	Sources []Source  `json:"sources"` // by node
}

// Merge joins reports. A node may have several, if it is both a broker and a controller.
func Merge(reports []Report) Timeline {
	reports = slices.Clone(reports)
	slices.SortStableFunc(reports, func(a, b Report) int {
		return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Error, b.Error))
	})
	reports = slices.CompactFunc(reports, func(a, b Report) bool { return a.Node == b.Node })

	t := Timeline{Sources: []Source{}}
	var batches [][]Event
	index := map[Origin]int{}
	for _, r := range reports {
		t.Sources = append(t.Sources, r.Source)
		if r.Since.After(t.Since) {
			t.Since = r.Since
		}
		for rest := r.Events; len(rest) > 0; {
			var batch []Event
			batch, rest = cutBatch(rest)
			switch i, seen := index[batch[0].Origin]; {
			case !seen || batch[0].Origin == Origin{}:
				index[batch[0].Origin] = len(batches)
				batches = append(batches, batch)
			case saysMore(batch, batches[i]):
				batches[i] = batch
			}
		}
	}
	events := slices.Concat(batches...)
	slices.SortStableFunc(events, func(a, b Event) int {
		return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Origin.Offset, b.Origin.Offset))
	})
	t.Events = append([]Event{}, Sum(events)...)
	return t
}

// cutBatch splits events after those that have the origin of the first.
func cutBatch(events []Event) (batch, rest []Event) {
	n := 1
	for n < len(events) && events[n].Origin == events[0].Origin {
		n++
	}
	return events[:n], events[n:]
}

// saysMore compares two nodes' events for the same batch.
func saysMore(a, b []Event) bool {
	knowsAuthor := func(e Event) bool { return e.Author != Author{} || e.ByCluster }
	knowsLog := func(e Event) bool { return e.LoggedBy != nil }
	for _, knows := range []func(Event) bool{knowsAuthor, knowsLog} {
		if inA, inB := slices.ContainsFunc(a, knows), slices.ContainsFunc(b, knows); inA != inB {
			return inA
		}
	}
	return len(a) > len(b)
}
