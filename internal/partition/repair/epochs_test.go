package repair

import (
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

func TestWrongEpoch(t *testing.T) {
	answers := map[string]Answer{
		"listed":    {Batches: []Batch{{First: 10, Last: 10, Epoch: 2}}},
		"same":      {Batches: []Batch{{First: 10, Last: 10, Epoch: 4}}},
		"compacted": {Batches: []Batch{{First: 11, Last: 11, Epoch: 2}}},
		"short":     {Err: kerr.OffsetOutOfRange},
		"offline":   {Err: kerr.KafkaStorageError},
	}
	f := func(want string, willCompact bool, others ...string) {
		t.Helper()
		r := Replicas{
			Others:       []kafka.BrokerID{0, 1}[:len(others)],
			Fetch:        func(id kafka.BrokerID, _ kafka.Offset) Answer { return answers[others[id]] },
			WasCompacted: func(kafka.BrokerID) (bool, error) { return true, nil },
		}
		if wrong, unknown := r.WrongEpoch(10, 4, 2, willCompact); wrong != (want == "wrong") || (unknown != nil) != (want == "unknown") {
			t.Errorf("%v: got %v, %v, want %s", others, wrong, unknown, want)
		}
	}
	f("stays", false)
	f("stays", false, "short")
	f("stays", false, "compacted", "same")
	f("stays", true, "compacted")
	f("wrong", false, "compacted")
	f("wrong", false, "same", "listed")
	f("wrong", false, "offline", "listed")
	f("unknown", false, "same", "offline")
}
