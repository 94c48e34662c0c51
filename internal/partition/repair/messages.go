package repair

// Tools learn of damage, let a broker skip it, and revive log directories through tagged fields
// that Kafka ignores.

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
)

// Finding is a range of offsets that a replica can't serve.
type Finding struct {
	First kafka.Offset `json:"first"`
	Last  kafka.Offset `json:"last"`
	Lost  bool         `json:"lost"` // no other replica has them either
	Why   string       `json:"why"`  // why they aren't repaired yet; empty before the first attempt
	// Causes has the parts of Why that tools act on. SetFindings fills it in; use Has.
	Causes Cause `json:"causes,omitzero"`
	// OldGap is set for a gap that may come from a file lost under Kafka. Consumers wait at it.
	OldGap bool `json:"oldGap,omitzero"`
	// Skipped takes its place up to release 0.6.0, whose readers pass the gap without an error.
	Skipped bool `json:"skipped,omitzero"`
	// Missing is set if the files with these offsets are gone. The replica then isn't elected.
	Missing bool `json:"missing,omitzero"`
	// Unsynced is set for a missing end that had never been synced. The wait for it is limited.
	Unsynced    bool `json:"unsynced,omitzero"`
	OnlyPrimary bool `json:"-"` // see Plan.OnlyPrimary
	// Together covers the lost ranges of the segment, if it has several. They can only be skipped
	// at once.
	Together Span `json:"together,omitzero"`
}

// Offsets returns the range as in "100-119".
func (f Finding) Offsets() string { return fmt.Sprintf("%d-%d", f.First, f.Last) }

// SkipCommand returns the command that lets the readers of a partition skip the range.
func (f Finding) SkipCommand(p kafka.TopicPartition) string {
	if f.Together != (Span{}) {
		f.First, f.Last = f.Together.First, f.Together.End-1
	}
	return fmt.Sprintf("highwater skip-lost --bootstrap-server … --topic %s --partition %d --offsets %s", p.Topic, p.Partition, f.Offsets())
}

// SetFindings adds a replica's findings to its part of a response.
func SetFindings(p *kmsg.DescribeLogDirsResponseDirTopicPartition, findings []Finding) {
	if len(findings) == 0 {
		return
	}
	findings = slices.Clone(findings)
	for i, f := range findings {
		findings[i].Causes = causesIn(f.Why)
	}
	extension.DamagedOffsets.SetJSON(&p.UnknownTags, findings)
}

// Findings returns what SetFindings has added.
func Findings(p *kmsg.DescribeLogDirsResponseDirTopicPartition) (findings []Finding) {
	extension.DamagedOffsets.GetJSON(&p.UnknownTags, &findings)
	return findings
}

// SetFull marks a directory as refusing records until it has resume free bytes.
func SetFull(d *kmsg.DescribeLogDirsResponseDir, resume int64) {
	extension.FullDir.Set(&d.UnknownTags, binary.BigEndian.AppendUint64(nil, uint64(resume)))
}

// Full returns what SetFull has added.
func Full(d *kmsg.DescribeLogDirsResponseDir) (resume int64, full bool) {
	if b := extension.FullDir.Get(&d.UnknownTags); len(b) == 8 {
		return int64(binary.BigEndian.Uint64(b)), true
	}
	return 0, false
}

// Skip allows a replica to drop the lost offsets from First to Last.
type Skip struct {
	Topic     string       `json:"topic"`
	Partition int32        `json:"partition"`
	First     kafka.Offset `json:"first"`
	Last      kafka.Offset `json:"last"`
}

// AcceptedLoss lets a replica that lacks records take part in an operator's unclean election.
type AcceptedLoss struct {
	Topic       string            `json:"topic"`
	Partition   int32             `json:"partition"`
	LeaderEpoch kafka.LeaderEpoch `json:"leaderEpoch"`
}

// The limits of one request. So many losses fit, even with the longest names.
const (
	MaxAcceptedLosses    = 1000
	MaxAcceptedLossBytes = 400 * MaxAcceptedLosses
)

// Revive asks a broker to take an offline log directory into service again. That can take long, so
// the broker answers at once, and the tool asks again with Poll.
type Revive struct {
	Dir     string `json:"dir"`
	Replace bool   `json:"replace"` // the directory is a new, empty one
	Poll    bool   `json:"poll"`    // only report on the last attempt
}

// Revival is the state of an attempt to revive a directory.
type Revival struct {
	Step  string `json:"step"`  // what the broker is doing; empty at the end
	Error string `json:"error"` // why the directory is still offline
	// The rest describes a success.
	Recovered int      `json:"recovered"` // replicas whose logs were in the directory
	Copying   int      `json:"copying"`   // replicas that begin empty
	Waiting   []string `json:"waiting"`   // the first partitions that remain offline, with the reasons
	Offline   int      `json:"offline"`   // how many remain offline
}

// ReviveCommand returns the command that revives a directory.
func ReviveCommand(broker kafka.BrokerID, dir string) string {
	return fmt.Sprintf("highwater revive-dir --broker %d --dir %s", broker, dir)
}
