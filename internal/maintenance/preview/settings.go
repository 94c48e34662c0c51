package preview

import (
	"math"
	"slices"

	"github.com/highwater/highwater/internal/config"
)

// Settings has a topic's values in force, by key.
type Settings map[string]string

// value parses a config as a broker does.
func (t Settings) value(key string) config.Value {
	v, _ := config.TopicTable.Lookup(key).Parse(t[key]) // a broker has accepted it
	return v
}

func (t Settings) hasPolicy(name string) bool {
	return slices.Contains(t.value("cleanup.policy").List, name)
}

// retention returns retention.ms or retention.bytes, or the largest number if it deletes nothing.
func (t Settings) retention(key string) int64 {
	if n := t.value(key).Int; n >= 0 && t.hasPolicy("delete") {
		return n
	}
	return math.MaxInt64
}

// Warning is a consequence of a change.
type Warning struct {
	Text    string
	Deletes bool // the change itself deletes records, or does so sooner
}

// Warnings names what a change can lose, apart from retention.
func Warnings(before, after Settings) (warnings []Warning) {
	deletes := true
	warn := func(applies bool, text string) {
		if applies {
			warnings = append(warnings, Warning{text, deletes})
		}
	}
	shrinks := func(key string) bool { return after.value(key).Int < before.value(key).Int }
	becomes := func(key string, on bool) bool { return after.value(key).Bool == on && before.value(key).Bool != on }
	compacts := after.hasPolicy("compact")
	warn(compacts && !before.hasPolicy("compact"),
		"Compaction deletes all but the last record of each key, and all records without a key. New records without a key are refused.")
	rollsSooner := shrinks("segment.ms") || shrinks("segment.bytes") || shrinks("segment.index.bytes")
	const ratio = "min.cleanable.dirty.ratio"
	cleansSooner := shrinks("min.compaction.lag.ms") || shrinks("max.compaction.lag.ms") || after.value(ratio).Num < before.value(ratio).Num
	expires := min(after.retention("retention.ms"), after.retention("retention.bytes")) < math.MaxInt64
	warn(expires && rollsSooner, "Records beyond the retention go sooner, because their segments end sooner. A group that lags may then miss them.")
	warn(compacts && (rollsSooner || cleansSooner), "Compaction may delete records sooner. A group that lags may then miss older values of a key.")
	warn(compacts && shrinks("delete.retention.ms"), "Tombstones go sooner. A group that lags may then miss that a key was deleted.")
	warn(becomes("remote.storage.enable", false), "All records that are only in remote storage are deleted.")
	deletes = false
	warn(becomes("unclean.leader.election.enable", true), "A replica that lacks acknowledged records may become the leader. Those records are then lost.")
	warn(shrinks("max.message.bytes"), "Larger batches are refused.")
	return warnings
}
