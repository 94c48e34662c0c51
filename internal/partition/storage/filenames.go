package storage

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
)

// Suffixes of a segment's files. The name before the suffix is the segment's base offset, padded to
// 20 digits.
const (
	logSuffix       = ".log"
	indexSuffix     = ".index"
	timeIndexSuffix = ".timeindex"
	txnIndexSuffix  = ".txnindex"
	snapshotSuffix  = ".snapshot"

	deletedSuffix = ".deleted" // to be removed after file.delete.delay.ms
	cleanedSuffix = ".cleaned" // being written by a cleaner
	asideSuffix   = ".aside"   // a .log after a gap in offsets; no longer read, and never removed
	swapSuffix    = ".swap"    // completed by a cleaner; replaces the original, even after a crash
)

// Names of the other files.
const (
	epochsName            = "leader-epoch-checkpoint"
	partitionMetadataName = "partition.metadata"

	lockName             = ".lock"
	metaName             = "meta.properties"
	cleanShutdownName    = ".kafka_cleanshutdown"
	recoveryPointsName   = "recovery-point-offset-checkpoint"
	highWatermarksName   = "replication-offset-checkpoint"
	startOffsetsName     = "log-start-offset-checkpoint"
	cleanerOffsetsName   = "cleaner-offset-checkpoint"
	remoteIndexCacheName = "remote-log-index-cache"
	lostAndFoundName     = "lost+found"

	deleteDirSuffix = "-delete"
	futureDirSuffix = "-future"
	strayDirSuffix  = "-stray"
)

// segmentName returns the name of a segment file.
func segmentName(base kafka.Offset, suffix string) string {
	var b [40]byte
	s := strconv.AppendInt(b[:0], base, 10)
	var out [48]byte
	n := copy(out[:], "00000000000000000000"[:max(0, 20-len(s))])
	n += copy(out[n:], s)
	n += copy(out[n:], suffix)
	return string(out[:n])
}

// parseSegmentName splits a name such as 00000000000000000042.log. ok is false for names that don't
// have this form. suffix is everything after the digits.
func parseSegmentName(name string) (base kafka.Offset, suffix string, ok bool) {
	dot := strings.IndexByte(name, '.')
	if dot <= 0 || dot > 20 {
		return 0, "", false
	}
	for i := range dot {
		if name[i] < '0' || name[i] > '9' {
			return 0, "", false
		}
	}
	base, err := strconv.ParseInt(name[:dot], 10, 64)
	return base, name[dot:], err == nil
}

// parseDirName splits the name of a partition directory. For a deleted or stray directory the topic
// name may be truncated.
func parseDirName(name string) (PartitionDir, bool) {
	d := PartitionDir{Name: name}
	tp, unique := name, true
	switch {
	case strings.HasSuffix(name, deleteDirSuffix):
		d.Kind, tp = Deleted, strings.TrimSuffix(name, deleteDirSuffix)
	case strings.HasSuffix(name, futureDirSuffix):
		d.Kind, tp = Future, strings.TrimSuffix(name, futureDirSuffix)
	case strings.HasSuffix(name, strayDirSuffix):
		d.Kind, tp = Stray, strings.TrimSuffix(name, strayDirSuffix)
	default:
		unique = false
	}
	if unique {
		// topic-partition.<unique>
		dot := strings.LastIndexByte(tp, '.')
		if dot < 0 || dot == len(tp)-1 {
			return d, false
		}
		tp = tp[:dot]
	}
	var ok bool
	d.Partition, ok = kafka.ParseTopicPartition(tp)
	return d, ok
}

// futureDir returns the name of a partition's directory while the replica is moving into the log
// directory. Like Kafka, it doesn't truncate the topic name, so the result can be too long for the
// file system.
func futureDir(p kafka.TopicPartition, unique [16]byte) string {
	return fmt.Sprintf("%s-%d.%x%s", p.Topic, p.Partition, unique, futureDirSuffix)
}

// renamedDir returns the directory name for a deleted or stray partition. The name is unique,
// allowing the topic to be created again before the directory is removed. The topic name is
// truncated if the result would exceed 255 bytes.
func renamedDir(p kafka.TopicPartition, unique [16]byte, suffix string) string {
	tail := fmt.Sprintf("-%d.%x%s", p.Partition, unique, suffix)
	topic := p.Topic
	if room := 255 - len(tail); len(topic) > room {
		topic = topic[:room]
	}
	return topic + tail
}
