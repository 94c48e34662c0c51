package txn

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/schema"
)

func TestLastDecision(t *testing.T) {
	describe := func(s *Shard) string {
		if d := s.LastDecision("a"); d != nil {
			return fmt.Sprint(*d)
		}
		return "none"
	}
	f := func(steps, want string) {
		t.Helper()
		w := newWorld(t, 2)
		p, err := w.init("a", nobody)
		for step := range strings.FieldsSeq(steps) {
			switch step {
			case "restart":
				p, err = w.init("a", nobody)
			case "fence": // the coordinator aborts, and the client has to repeat its request
				_, _ = w.init("a", nobody)
			case "age":
				v := *w.Shard.byID["a"].value
				v.ProducerEpoch, p.epoch = math.MaxInt16-1, math.MaxInt16-1
				w.put("a", v)
			case "add":
				err = w.add("a", p, 2, 3)
			case "commit", "abort":
				p, err = w.end("a", p, 5, step == "commit")
			case "old-add":
				err = w.add("a", p, 0, 3)
			case "old-commit", "old-abort":
				_, err = w.end("a", p, 4, step == "old-commit")
			case "mark":
				w.mark(nil)
			case "promote":
				w.Shard.promoted = p.id + 1
			case "compact":
				key := &schema.TransactionLogKey{TransactionalID: "a"}
				last := coordinator.Record{Key: key, Value: w.Shard.byID["a"].value, Version: 1}
				w.Do(func(_ *Shard, _ time.Time, call coordinator.Call) coordinator.Result {
					return coordinator.Result{Records: []coordinator.Record{{Key: key}, last}, Replies: []coordinator.Reply{{To: call}}}
				})
			}
			if err != nil {
				t.Fatalf("%s: %s: %v", steps, step, err)
			}
		}
		if got := describe(w.Shard); got != want {
			t.Errorf("%s: got %s, want %s", steps, got, want)
		}
	}
	f("add commit", "none")
	f("add commit mark", "{1001 0 true map[t:[3]]}")
	f("add abort mark", "{1001 0 false map[t:[3]]}")
	f("add fence mark", "{1001 0 false map[t:[3]]}")
	f("add commit mark add abort", "{1001 0 true map[t:[3]]}")
	f("add commit mark add abort mark", "{1001 1 false map[t:[3]]}")
	f("add commit mark abort restart", "{1001 0 true map[t:[3]]}")
	f("age add commit mark", "{1001 32766 true map[t:[3]]}")
	f("add commit mark promote", "none")

	// An old client's transactions share an epoch.
	f("old-add old-commit mark", "none")
	f("old-add old-abort mark restart old-add old-commit mark", "none")
	f("old-add old-commit mark old-add fence mark", "none")
	f("old-add old-abort mark add commit mark", "none")
	f("old-add old-abort mark add commit mark add commit mark", "{1001 1 true map[t:[3]]}")

	f("add commit mark compact", "none")
	f("add commit mark compact add commit mark", "{1001 1 true map[t:[3]]}")
	f("old-add old-commit mark compact old-add fence mark", "none")
	f("old-add old-commit mark old-add compact fence mark", "none")
}
