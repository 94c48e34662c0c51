package console

import (
	"time"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/maintenance/preview"
)

// planExpiry takes the layout of one topic. It returns nil unless retention gets stricter.
func planExpiry(l *layout, before, after preview.Settings) *preview.Expiry {
	cut, stricter := preview.CutOf(before, after, time.Now())
	if !stricter {
		return nil
	}
	keys := client.SortedPartitions(l.leaders)
	logs := preview.Logs{Starts: l.offsets(keys, earliest), Ends: l.offsets(keys, latest), Sizes: l.sizes()}
	if cut.ByAge {
		logs.AtTime = l.offsets(keys, cut.Time)
	}
	logs.Groups, logs.Notes = l.GroupsForPreview()
	return preview.Expire(cut, keys, logs, clusterview.FirstFew)
}

// sizes returns the bytes of the leaders' logs. Those without an answer are missing.
func (l *layout) sizes() map[kafka.TopicPartition]int64 {
	var v clusterview.View
	_ = l.ReadBrokers(&v) // an error only means fewer sizes
	sizes := map[kafka.TopicPartition]int64{}
	for key, leader := range l.leaders {
		if r := v.Reports[kafka.BrokerID(leader)]; r != nil && known(r.Sizes, key) != nil {
			sizes[key] = r.Sizes[key]
		}
	}
	return sizes
}
