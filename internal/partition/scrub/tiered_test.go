package scrub

import (
	"errors"
	"testing"

	"github.com/highwater/highwater/internal/partition/restore"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/record"
)

// The batches that replace a log don't show a transaction whose records are only remote. An upload
// without its abort would make those records visible on all replicas.
func TestReplaceKeepsAbortOfRemoteRecords(t *testing.T) {
	w := newWorld(t, 1, false)
	w.run(func() {
		n := w.nodes[0]
		n.config.Tier = storage.TierConfig{Mode: storage.TierOn, LocalTime: -1}
		n.restart()
		w.script("txn | abort bad | c", "", "", "")
		l := n.log()
		_, err := l.Tier().DeleteUploaded(1, l.Revision(), w.now)
		w.must(err)
		f := func(when string) {
			upload, err := l.Tier().Check(1, func(int) error { return nil })
			if w.must(err); len(upload.Aborted) != 1 || upload.Aborted[0].FirstOffset != 0 {
				w.failf("%s the repair, the upload has the aborted transactions %v", when, upload.Aborted)
			}
		}
		f("before")
		_, err = restore.Replace(l, 3, func(add func(record.Batch) error) error { return errors.Join(add(w.history[1]), add(w.history[2])) }, false, w.now)
		w.must(err)
		f("after")
	})
}
