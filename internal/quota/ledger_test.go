package quota

import "testing"

func TestLedger(t *testing.T) {
	var l Ledger[int, int]
	for i := range 1000 {
		*l.Use(at(0), -1, 10)++
		l.Use(at(0), i, 10)
	}
	if busy := *l.Use(at(1), -1, 10); busy != 1000 || len(l.entries) != 10 {
		t.Errorf("the busy key has %d, among %d entries", busy, len(l.entries))
	}
	l.Use(at(0).Add(expiry), 5000, 10)
	if len(l.entries) != 2 || l.byUse.Len() != 2 {
		t.Errorf("%d entries after the expiry", len(l.entries))
	}
}

func TestLedgerExpiresWithoutUse(t *testing.T) {
	var l Ledger[int, int]
	l.Use(at(0), 0, 10)
	l.Use(at(1), 1, 10)
	l.Expire(at(0).Add(expiry))
	if len(l.entries) != 1 || l.entries[1] == nil {
		t.Errorf("after the first expiry: %v", l.entries)
	}
	l.Expire(at(1).Add(expiry))
	if l.entries != nil || l.byUse.Len() != 0 {
		t.Errorf("after the last expiry: %v", l.entries)
	}
}
