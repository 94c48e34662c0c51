package storage

import (
	"strings"
	"time"

	"github.com/highwater/highwater/internal/log/border"
	"github.com/highwater/highwater/internal/log/ledger"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/loss"
)

// Losses returns the records that the directory's logs have given up without a command. The
// first call of Partitions reads them.
func (d *Dir) Losses() *ledger.Ledger { return d.losses }

// LossesOf describes some offsets of a log for its directory's ledger. It leaves out those below
// the log start offset. files may still have some of the records.
func LossesOf(l *Log, cause loss.Cause, now time.Time, files []string, spans ...border.Span) (all []loss.Loss) {
	for _, s := range spans {
		s.First = max(s.First, l.LogStartOffset())
		if !s.Empty() {
			all = append(all, loss.Loss{
				Topic: l.partition.Topic, TopicID: l.TopicID(), Partition: l.partition.Partition,
				First: s.First, Last: s.End - 1, Cause: cause, UnixMilli: now.UnixMilli(), Files: files,
			})
		}
	}
	return all
}

// AsideFilesIn returns the .aside files of a log that begin within some offsets. Recovery puts the
// rest of a log there when it ends that at a damaged batch or a gap.
func AsideFilesIn(l *Log, s border.Span) (paths []string) {
	if s.Empty() {
		return nil
	}
	dir := l.Path()
	entries, _ := l.fs.List(dir) // the loss is reported without them
	for _, e := range entries {
		base, suffix, ok := logfile.ParseSegmentName(e.Name())
		if ok && s.Contains(base) && strings.HasPrefix(suffix, logfile.LogSuffix+logfile.AsideSuffix) {
			paths = append(paths, dir+"/"+e.Name())
		}
	}
	return paths
}
