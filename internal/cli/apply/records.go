package apply

import (
	"slices"
	"time"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/maintenance/manifest"
	"github.com/highwater/highwater/internal/maintenance/preview"
)

// The special timestamps of ListOffsets.
const latest, earliest = -1, -2

// consequences returns what a plan does to the records of each topic. It leaves out the topics for
// which there is nothing to say.
func consequences(links *client.Links, s *state, effects []manifest.Effect) (all []manifest.Consequence) {
	now := time.Now()
	var keys []kafka.TopicPartition
	byTime := map[int64][]kafka.TopicPartition{}
	for _, e := range effects {
		if cut, deletes := e.Cut(now); deletes {
			keys = append(keys, s.Partitions(e.Topic)...)
			if cut.ByAge {
				byTime[cut.Time] = append(byTime[cut.Time], s.Partitions(e.Topic)...)
			}
		}
	}
	var logs preview.Logs
	if len(keys) > 0 {
		logs = readLogs(links, s, keys, byTime)
	}
	for _, e := range effects {
		if c := e.Consequence(now, s.Partitions(e.Topic), logs, clusterview.FirstFew); c.Expiry != nil || len(c.Warnings) > 0 {
			all = append(all, c)
		}
	}
	return all
}

// readLogs leaves out what it can't find out. The preview then says so.
func readLogs(links *client.Links, s *state, keys []kafka.TopicPartition, byTime map[int64][]kafka.TopicPartition) preview.Logs {
	type offsets = map[kafka.TopicPartition]int64
	logs := preview.Logs{Starts: offsets{}, Ends: offsets{}, AtTime: offsets{}, Sizes: offsets{}}
	list := func(into offsets, keys []kafka.TopicPartition, timestamp int64) {
		led := slices.DeleteFunc(slices.Clone(keys), func(key kafka.TopicPartition) bool { return s.leaders[key] == kafka.NoBroker })
		for key, r := range s.admin.ListOffsets(led, timestamp) {
			if r.Err == nil {
				into[key] = r.Offset
			}
		}
	}
	list(logs.Starts, keys, earliest)
	for timestamp, some := range byTime {
		list(logs.AtTime, some, timestamp)
	}
	list(logs.Ends, keys, latest)
	var v clusterview.View
	reader := clusterview.Reader{Links: links, Lenient: true}
	_ = reader.ReadBrokers(&v) // an error only means fewer sizes
	for _, key := range keys {
		if r := v.Reports[s.leaders[key]]; r != nil {
			if size, known := r.Sizes[key]; known {
				logs.Sizes[key] = size
			}
		}
	}
	logs.Groups, logs.Notes = reader.GroupsForPreview()
	return logs
}
