package kafka

import "testing"

func TestRackRule(t *testing.T) {
	type ids = []BrokerID
	racks := map[BrokerID]string{1: "a", 2: "a", 3: "b", 4: "b", 5: "c"} // 8 and 9 are unknown
	f := func(name string, n int, replicas, adding, isr ids, want bool) {
		t.Helper()
		if got := (RackRule{n, racks}).Met(replicas, adding, isr); got != want {
			t.Errorf("%s: got %v", name, got)
		}
	}
	f("off", 1, ids{8, 9}, nil, ids{8}, true)
	f("both sites", 2, ids{1, 2, 3, 4}, nil, ids{1, 4}, true)
	f("one site", 2, ids{1, 2, 3, 4}, nil, ids{1, 2}, false)
	f("two of three", 2, ids{1, 3, 5}, nil, ids{1, 5}, true)
	f("all that it has", 3, ids{1, 2, 3}, nil, ids{1, 3}, true)
	f("an added replica isn't needed", 2, ids{1, 2, 3}, ids{3}, ids{1}, true)
	f("an added replica doesn't help", 2, ids{1, 3, 4}, ids{4}, ids{1, 4}, false)
	f("an unknown rack is needed", 2, ids{1, 2, 9}, nil, ids{1, 2}, false)
	f("an unknown rack doesn't help", 2, ids{1, 3, 9}, nil, ids{1, 9}, false)
	f("unknown racks may differ", 2, ids{8, 9}, nil, ids{8}, false)
	f("all replicas", 2, ids{8, 9}, nil, ids{8, 9}, true)
}
