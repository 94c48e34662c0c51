package replace

import (
	"cmp"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/balance"
	"github.com/highwater/highwater/internal/cluster/unclean"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
)

// Survey has what the active brokers say about their disks.
type Survey struct {
	unclean.Task
	reports map[kafka.BrokerID]*report
}

type report struct {
	err     error // if it is set, the rest is unknown
	rolling bool
	open    bool // it takes new replicas
	disk    balance.Disk
	intact  map[kafka.TopicPartition]int64 // the sizes of its logs without damage
	skipped map[kafka.TopicPartition]int64 // see balance.Partition
}

var errNoAnswer = errors.New("no answer")

// NewSurvey returns a task that asks all active brokers.
func NewSurvey(image *metadata.Image) *Survey {
	s := &Survey{reports: map[kafka.BrokerID]*report{}}
	for b := range image.Brokers() {
		if b.Active() {
			s.DescribeLogDirs(b.ID, func(resp *kmsg.DescribeLogDirsResponse, err error) { s.reports[b.ID] = reportOf(resp, err) })
		}
	}
	return s
}

func (s *Survey) of(id kafka.BrokerID) *report {
	return cmp.Or(s.reports[id], &report{err: errNoAnswer})
}

func reportOf(resp *kmsg.DescribeLogDirsResponse, err error) *report {
	var status safeguard.Status
	if err = cmp.Or(err, kerr.ForCode(resp.ErrorCode)); err == nil && !extension.Safeguards.GetJSON(&resp.UnknownTags, &status) {
		err = errors.New("it hasn't read the setting yet")
	}
	r := &report{err: err, rolling: status.Rolling, intact: map[kafka.TopicPartition]int64{}, skipped: map[kafka.TopicPartition]int64{}}
	for _, d := range resp.Dirs {
		if d.ErrorCode == 0 && !d.IsCordoned && extension.FullDir.Get(&d.UnknownTags) == nil {
			r.open = true
		}
		for _, t := range d.Topics {
			for _, p := range t.Partitions {
				key := kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}
				if !p.IsFuture && extension.DamagedOffsets.Get(&p.UnknownTags) == nil {
					r.intact[key] = p.Size
				}
				if backlog := new(balance.Backlog); extension.BytesToCopy.GetJSON(&p.UnknownTags, backlog) {
					r.skipped[key] = backlog.Skipped(p.Size)
				}
			}
		}
	}
	r.disk = balance.DiskOf(resp)
	r.open = r.open && r.disk.Capacity > 0 // nobody is asked before these moves
	return r
}
