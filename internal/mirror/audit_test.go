package mirror

import "testing"

// TestAuditAwaitsMarker has a clean election, and a commit whose marker is still on its way.
func TestAuditAwaitsMarker(t *testing.T) {
	f := flowOf(t, "B.exactly.once.source.support=enabled")
	source, target, c := copiedLogs(t, f, 10)
	target.elect()
	txn := &transaction{open: true}
	c.Copied(source.append(modelRecord{id: 11}), target.append(modelRecord{id: 11, txn: txn}), 0, 0)
	c.Save()
	audit := func() {
		_, err := c.Audit(source.look(), target.look(), new(Writes))
		equal(t, err, nil)
	}
	audit()
	txn.open = false
	target.append(modelRecord{})
	audit()
	equal(t, []int64{c.Copy.Complete, c.Downstream, int64(c.Copy.Epoch)}, []int64{0, 10, 1})
}

// TestInheritedHole has a copy that lost records under an earlier release.
func TestInheritedHole(t *testing.T) {
	f := func(want int64, ids ...int) {
		t.Helper()
		saved := Position{Last: 4, Next: 5, Downstream: int64(len(ids) - 1), Run: 1}
		c, err := flowOf(t).Resume(Start{Saved: saved, Found: true, Source: logWith(1, 2, 3, 4, 5).look(), Target: logWith(ids...).look(), Writes: new(Writes)})
		equal(t, err, nil)
		equal(t, c.Copy.Complete, want)
	}
	f(0, 1, 2, 3, 4, 5)
	f(0, 1, 2, 1, 2, 3, 4, 5)
	f(4, 1, 2, 5)
	f(4, 3, 4, 5)
	f(4, 5)
}
