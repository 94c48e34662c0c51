package storage_test

import (
	"sync"
	"time"

	"github.com/highwater/highwater/internal/log/compaction"
	"github.com/highwater/highwater/internal/log/logmove"
	"github.com/highwater/highwater/internal/log/storage"
)

// init gives the tests inside the package the code above the log; see export_test.go.
func init() {
	storage.ErrCleaningAborted, storage.MapSlotSize = compaction.ErrAborted, compaction.SlotSize
	storage.NewCleaner = func(o storage.CleanerOptions) (storage.Cleaner, error) {
		c, err := compaction.NewCleaner(compaction.Options(o))
		return realCleaner{c}, err
	}
	var copies sync.Map
	storage.CopyTo = func(future *storage.Log) storage.Copier {
		c, _ := copies.LoadOrStore(future, logmove.NewCopy(future))
		return c.(*logmove.Copy)
	}
	storage.LogHolds = logmove.Holds
}

type realCleaner struct{ *compaction.Cleaner }

func (c realCleaner) Clean(l *storage.Log, r storage.CleanRange, now time.Time) (storage.CleanStats, error) {
	stats, err := c.Cleaner.Clean(l, r, now)
	return storage.CleanStats(stats), err
}
