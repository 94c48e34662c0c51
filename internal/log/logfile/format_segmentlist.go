package logfile

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
)

// SegmentListFile lists the closed segments of a partition; see
// docs/contributors/format/segment-list.md. Kafka and older releases remove it because of its
// suffix, and so can't leave one that is outdated.
const SegmentListFile = "highwater-segments" + DeletedSuffix

// CopyDir is a directory in that of a partition, in which 0.5.0 and earlier copied the log again. A
// start removes it.
const CopyDir = "highwater-copy.tmp"

// ListedSegment is a line of SegmentListFile.
type ListedSegment struct {
	Base, End kafka.Offset
	Size      int64  // -1 if the segment lacks an unknown number of bytes
	Digest    uint64 // 0 if it isn't known
	Adopted   bool   // nothing has confirmed yet that the segment ends where it should
	// MaxTimestamp is the largest timestamp of its records, or 0 if that isn't known or positive.
	MaxTimestamp int64
}

// EncodeSegmentList returns the content of SegmentListFile.
func EncodeSegmentList(list []ListedSegment) []byte {
	const usualLine = 64
	b := append(make([]byte, 0, usualLine*(len(list)+1)), "0\n"...)
	for _, s := range list {
		origin := " own"
		if s.Adopted {
			origin = " adopted"
		}
		for _, n := range []int64{s.Base, s.End, s.Size} {
			b = append(strconv.AppendInt(b, n, 10), ' ')
		}
		b = append(strconv.AppendUint(b, s.Digest, 16), origin...)
		if s.MaxTimestamp > 0 {
			b = strconv.AppendInt(append(b, ' '), s.MaxTimestamp, 10)
		}
		b = append(b, '\n')
	}
	return withChecksumLine(b)
}

// DecodeSegmentList is the inverse of EncodeSegmentList.
func DecodeSegmentList(b []byte) (list []ListedSegment, _ error) {
	rest, err := checkedLines(b)
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(rest) {
		var f [6]string
		copy(f[:], strings.Fields(line))
		base, err1 := strconv.ParseInt(f[0], 10, 64)
		end, err2 := strconv.ParseInt(f[1], 10, 64)
		size, err3 := strconv.ParseInt(f[2], 10, 32)
		digest, err4 := strconv.ParseUint(f[3], 16, 64)
		newest, err5 := strconv.ParseUint(cmp.Or(f[5], "0"), 10, 63)
		if errors.Join(err1, err2, err3, err4, err5) != nil || base < 0 || end <= base || size < -1 {
			return nil, fmt.Errorf("malformed line %.80q", line)
		}
		list = append(list, ListedSegment{base, end, size, digest, f[4] == "adopted", int64(newest)})
	}
	return list, nil
}
