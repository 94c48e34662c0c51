package logfile

import (
	"bytes"
	"fmt"
	"hash/crc32"

	"github.com/highwater/highwater/internal/kafka"
)

// KeptFile describes the log in a -delete directory that is kept. Because of its suffix, Kafka and
// every release remove it when they open the log.
const KeptFile = "highwater-kept" + DeletedSuffix

// MaxKeptSize is above the size of any KeptFile.
const MaxKeptSize = 1024

// Kept is the content of a KeptFile. It replaces the log's lines in the checkpoints, which a new
// topic of the same name may need.
type Kept struct {
	TopicID                            kafka.TopicID
	Deleted                            int64 // in milliseconds
	Deletion, LastEpoch                kafka.LeaderEpoch
	Start, HighWatermark, End, Cleaned kafka.Offset
	Bytes                              int64 // of the .log files
	Intact                             bool
}

const keptLines = "version: 0\ntopic_id: %s\ndeleted: %d\ndeletion: %d\nlast_epoch: %d\nstart: %d\nhigh_watermark: %d\nend: %d\ncleaned: %d\nbytes: %d\nintact: %t\n"

// EncodeKept returns the content of a KeptFile.
func EncodeKept(k Kept) []byte {
	b := fmt.Appendf(nil, keptLines, k.TopicID, k.Deleted, k.Deletion, k.LastEpoch, k.Start, k.HighWatermark, k.End, k.Cleaned, k.Bytes, k.Intact)
	return fmt.Appendf(b, "crc: %08x\n", crc32.ChecksumIEEE(b))
}

// DecodeKept parses a KeptFile. ok is false if it is damaged.
func DecodeKept(b []byte) (k Kept, ok bool) {
	var id string
	_, err := fmt.Sscanf(string(b), keptLines, &id, &k.Deleted, &k.Deletion, &k.LastEpoch, &k.Start, &k.HighWatermark, &k.End, &k.Cleaned, &k.Bytes, &k.Intact)
	if err == nil {
		k.TopicID, err = kafka.ParseUUID(id)
	}
	return k, err == nil && bytes.Equal(b, EncodeKept(k))
}
