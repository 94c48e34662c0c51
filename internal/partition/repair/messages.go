package repair

// Tools learn of damage, and let a broker skip it, through tagged fields that Kafka ignores.

import (
	"encoding/binary"
	"encoding/json"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
)

// Finding is a range of offsets that a replica can't serve.
type Finding struct {
	First kafka.Offset `json:"first"`
	Last  kafka.Offset `json:"last"`
	Lost  bool         `json:"lost"` // no other replica has them either
	Why   string       `json:"why"`  // why they aren't repaired yet; empty before the first attempt
}

// Offsets returns the range as in "100-119".
func (f Finding) Offsets() string { return fmt.Sprintf("%d-%d", f.First, f.Last) }

// SkipCommand returns the command that lets the readers of a partition skip the range.
func (f Finding) SkipCommand(p kafka.TopicPartition) string {
	return fmt.Sprintf("highwater skip-lost --topic %s --partition %d --offsets %s", p.Topic, p.Partition, f.Offsets())
}

// tag is far from Kafka's tags.
const tag = 0x4857

// SetFindings adds a replica's findings to its part of a response.
func SetFindings(p *kmsg.DescribeLogDirsResponseDirTopicPartition, findings []Finding) {
	if len(findings) > 0 {
		set(&p.UnknownTags, findings)
	}
}

// Findings returns what SetFindings has added.
func Findings(p *kmsg.DescribeLogDirsResponseDirTopicPartition) (findings []Finding) {
	get(&p.UnknownTags, &findings)
	return findings
}

// fullTag marks a full directory. It is not tag, because it has another value.
const fullTag = tag + 16

// SetFull marks a directory as refusing records until it has resume free bytes.
func SetFull(d *kmsg.DescribeLogDirsResponseDir, resume int64) {
	d.UnknownTags.Set(fullTag, binary.BigEndian.AppendUint64(nil, uint64(resume)))
}

// Full returns what SetFull has added.
func Full(d *kmsg.DescribeLogDirsResponseDir) (resume int64, full bool) {
	d.UnknownTags.Each(func(t uint32, b []byte) {
		if t == fullTag && len(b) == 8 {
			resume, full = int64(binary.BigEndian.Uint64(b)), true
		}
	})
	return resume, full
}

// Skip allows a replica to drop the lost offsets from First to Last.
type Skip struct {
	Topic     string       `json:"topic"`
	Partition int32        `json:"partition"`
	First     kafka.Offset `json:"first"`
	Last      kafka.Offset `json:"last"`
}

// Request returns the request for s. To Kafka it is a move of no partitions. Highwater's response
// has the partition, with an error code.
func (s Skip) Request() *kmsg.AlterReplicaLogDirsRequest {
	req := kmsg.NewPtrAlterReplicaLogDirsRequest()
	set(&req.UnknownTags, s)
	return req
}

// SkipOf returns the Skip in a request, if there is one.
func SkipOf(req *kmsg.AlterReplicaLogDirsRequest) (s Skip, ok bool) {
	ok = get(&req.UnknownTags, &s)
	return s, ok
}

func set(tags *kmsg.Tags, v any) {
	b, _ := json.Marshal(v) // never fails for these types
	tags.Set(tag, b)
}

func get(tags *kmsg.Tags, v any) (ok bool) {
	tags.Each(func(t uint32, b []byte) {
		if t == tag {
			ok = json.Unmarshal(b, v) == nil
		}
	})
	return ok
}
