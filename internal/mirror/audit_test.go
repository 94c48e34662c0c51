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
