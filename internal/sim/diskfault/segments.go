package diskfault

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// Segment is a .log file, read past the log that owns it.
type Segment struct {
	Name    string
	Batches []record.Batch // the intact ones, as far as their lengths lead
	Damaged bool
	End     kafka.Offset // the base offset of the next segment, or math.MaxInt64

	disk *vfs.Mem
}

// Segments returns the segments in a directory, the oldest first.
func Segments(disk *vfs.Mem, dir string) (all []Segment, _ error) {
	entries, err := disk.List(dir)
	for _, e := range entries {
		base, suffix, _ := logfile.ParseSegmentName(e.Name())
		if suffix != logfile.LogSuffix {
			continue
		}
		if len(all) > 0 {
			all[len(all)-1].End = base
		}
		s := Segment{Name: dir + "/" + e.Name(), End: math.MaxInt64, disk: disk}
		rest, err := disk.ReadFile(s.Name, math.MaxInt32)
		if err != nil {
			return nil, err
		}
		for len(rest) > 0 {
			b, after, _ := record.Next(rest)
			switch {
			case b == nil:
				s.Damaged, rest = true, nil
			case b.Check() != nil:
				s.Damaged, rest = true, after
			default:
				s.Batches, rest = append(s.Batches, b), after
			}
		}
		all = append(all, s)
	}
	return all, err
}

// Rot flips a bit of batch i that its checksum covers. The segment must not be damaged yet.
func (s Segment) Rot(r *rand.Rand, i int) error {
	body, _ := s.Batches[i].Checksummed()
	return s.disk.FlipBit(s.Name, 8*(s.position(i)+int64(body))+r.Int64N(8*int64(len(s.Batches[i])-body)))
}

func (s Segment) position(batch int) (at int64) {
	for _, b := range s.Batches[:batch] {
		at += int64(len(b))
	}
	return at
}

// Lose removes or truncates a segment that has batches, and says what it has done.
func (s Segment) Lose(r *rand.Rand) (what string, err error) {
	if r.IntN(2) == 0 {
		size := s.position(r.IntN(len(s.Batches))) + r.Int64N(2)*r.Int64N(record.HeaderSize)
		f, err := s.disk.Open(s.Name, vfs.ReadWrite)
		if err != nil {
			return "", err
		}
		return fmt.Sprintf("%d bytes remain of %s", size, s.Name), errors.Join(f.Truncate(size), f.Sync(), f.Close())
	}
	suffixes := []string{logfile.LogSuffix, ".index", logfile.TimeIndexSuffix, logfile.TxnIndexSuffix, logfile.SnapshotSuffix}[:[]int{1, 4, 5}[r.IntN(3)]]
	stem := strings.TrimSuffix(s.Name, logfile.LogSuffix)
	for _, suffix := range suffixes {
		err = errors.Join(err, logfile.UnlessNotExist(s.disk.Remove(stem+suffix)))
	}
	return fmt.Sprintf("%s loses %v", stem, suffixes), errors.Join(err, s.disk.SyncDir(stem[:strings.LastIndex(stem, "/")]))
}
