package tiered

import "testing"

func TestHeartbeatContradicts(t *testing.T) {
	own := Heartbeat{Term: 1, Incarnation: "b", Registered: 100, Seen: 200}
	f := func(what string, h Heartbeat, renews, want bool) {
		t.Helper()
		if got := h.Contradicts(own, renews, 5); got != want {
			t.Errorf("%s: %v", what, got)
		}
	}
	f("its own", Heartbeat{1, "b", 100, 200, 5}, true, false)
	f("before a restart", Heartbeat{1, "a", 10, 99, 5}, false, false)
	f("the copy has outgrown the original", Heartbeat{1, "a", 10, 99, 4}, false, true)
	f("the writer had only a snapshot", Heartbeat{1, "a", 10, 99, 0}, false, false)
	if (Heartbeat{1, "a", 10, 99, 4}).Contradicts(own, false, 0) {
		t.Error("an offset before the start of the log proves something")
	}
	f("the original has run on", Heartbeat{1, "a", 10, 100, 5}, false, true)
	f("the original still runs", Heartbeat{1, "a", 10, 150, 5}, true, true)
	f("the original has restarted", Heartbeat{1, "c", 100, 120, 5}, false, true)
	f("the log has gone back", Heartbeat{1, "b", 100, 201, 5}, false, true)
	f("a younger copy", Heartbeat{1, "c", 150, 160, 6}, true, false)
	f("before a takeover", Heartbeat{0, "a", 10, 900, 5}, false, false)
	f("another cluster's takeover", Heartbeat{2, "c", 150, 160, 5}, true, true)
}

func TestOnlyTakeoverEndsCopy(t *testing.T) {
	var c Catalog
	f := func(o, want Ownership) {
		t.Helper()
		c.Apply(Record{Segment: OwnerRecord(o)})
		if got := c.Ownership(); got != want {
			t.Errorf("%+v gives %+v, want %+v", o, got, want)
		}
	}
	f(Ownership{0, true}, Ownership{0, true})
	f(Ownership{0, false}, Ownership{0, true})
	f(c.Ownership().TakenOver(), Ownership{1, false})
	f(Ownership{0, true}, Ownership{1, false})
	f(Ownership{1, true}, Ownership{1, true})
	f(Ownership{1, false}, Ownership{1, true})
}

func TestContests(t *testing.T) {
	f := func(what string, recorded, verdict Ownership, want bool) {
		t.Helper()
		if got := recorded.Contests(verdict); got != want {
			t.Errorf("%s: %v", what, got)
		}
	}
	f("the owner", Ownership{1, false}, Ownership{1, false}, false)
	f("another history of its term", Ownership{1, false}, Ownership{1, true}, true)
	f("another cluster's takeover", Ownership{1, false}, Ownership{2, true}, false)
	f("the check after that", Ownership{2, true}, Ownership{2, true}, false)
}
