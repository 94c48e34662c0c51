package storage

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/record"
)

// An entry of a transaction index that can't be right must not hide committed records.
func TestImpossibleAbortedEntries(t *testing.T) {
	t.Parallel()
	for world := range uint64(few(8, 4)) {
		w := stoppedWorld(t, world, world&1 != 0, world&2 != 0)
		files := contents(t, w.fsys, w.log.Path())
		f := func(fault, file string, entries ...logfile.AbortedEntry) {
			t.Helper()
			c := w.after(t, func(_ string, b []byte) []byte { return b })
			must(t, logfile.UnlessNotExist(c.fsys.Remove(w.log.Path()+"/"+file)))
			put(t, c.fsys, w.log.Path()+"/"+file, logfile.EncodeAborted(entries))
			if err := c.survives(false); err != nil {
				t.Errorf("world %d, %s in %s, %v: %v", world, fault, file, entries, err)
			}
		}
		for _, name := range slices.Sorted(maps.Keys(files)) {
			stem, ok := strings.CutSuffix(name, logfile.LogSuffix)
			if !ok {
				continue
			}
			index := stem + logfile.TxnIndexSuffix
			entries, err := logfile.DecodeAborted(files[index], 0)
			must(t, err)
			f("zeros", index, logfile.AbortedEntry{})
			if n := len(entries); n > 0 {
				entries[n-1].FirstOffset = 0
				f("an early first offset", index, entries...)
			}
			for rest := files[name]; len(rest) > 0; rest = rest[record.Batch(rest).Size():] {
				if b := record.Batch(rest); b.Transactional() && !b.Control() && b.BaseOffset() > 0 {
					f("data in place of the marker", index, logfile.AbortedEntry{ProducerID: b.ProducerID(), FirstOffset: b.BaseOffset() - 1, LastOffset: b.LastOffset(), LastStableOffset: 0})
					break
				}
			}
		}
	}
}
