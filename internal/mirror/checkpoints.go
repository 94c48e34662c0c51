package mirror

import (
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

// Commit is a group's committed offset in one partition.
type Commit struct {
	Offset   kafka.Offset
	Metadata string
}

// CheckpointKey names a group and a partition of the target.
type CheckpointKey struct {
	Group string
	kafka.TopicPartition
}

// Checkpoint is a group's offset on the source, and its translation.
type Checkpoint struct {
	CheckpointKey
	Upstream, Downstream kafka.Offset
	Metadata             string
	Written              time.Time // the timestamp of its record, if it was read from one
}

// Checkpoints contains the latest published checkpoints.
type Checkpoints map[CheckpointKey]Checkpoint

// Checkpoint returns the checkpoint that holds for a group's commit in a source partition, and
// whether it has to be published. ok is false if the commit has no translation.
//
// Syncs are compacted and thinned out, so a translation can be lower than an earlier one. The
// earlier one still holds, unless the group or the target has gone backwards.
func (f *Flow) Checkpoint(published Checkpoints, syncs *Syncs, group string, tp kafka.TopicPartition, c Commit) (cp Checkpoint, isNew, ok bool) {
	downstream, _, ok := syncs.Translate(tp, Upstream, c.Offset)
	key := CheckpointKey{group, kafka.TopicPartition{Topic: f.Remote(tp.Topic), Partition: tp.Partition}}
	last, found := published[key]
	stale := found && (c.Offset < last.Upstream || syncs.Skips(tp, c.Offset, last.Downstream))
	// Without a translation, a stale checkpoint is replaced by the start of the log.
	if !f.topics.passes(tp.Topic) || !ok && (!stale || last.Downstream == 0) {
		return Checkpoint{}, false, false
	}
	if found && !stale && downstream <= last.Downstream {
		return last, false, true
	}
	return Checkpoint{CheckpointKey: key, Upstream: c.Offset, Downstream: downstream, Metadata: c.Metadata}, true, true
}

// Advances returns the commits that move a group on the target forward to its checkpoints.
func Advances(checkpoints []Checkpoint, committed map[kafka.TopicPartition]Commit) map[kafka.TopicPartition]Commit {
	out := make(map[kafka.TopicPartition]Commit)
	for _, cp := range checkpoints {
		if now, ok := committed[cp.TopicPartition]; !ok || now.Offset < cp.Downstream {
			out[cp.TopicPartition] = Commit{cp.Downstream, cp.Metadata}
		}
	}
	return out
}
