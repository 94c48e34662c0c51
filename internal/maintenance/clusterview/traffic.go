package clusterview

import (
	"github.com/highwater/highwater/internal/insight/rates"
	"github.com/highwater/highwater/internal/kafka"
)

// sumTraffic sets HasTraffic, and the rates of the partitions.
func (v *View) sumTraffic() {
	sum, reported := rates.Report{}, false
	for _, r := range v.Reports {
		sum.Add(r.served)
		reported = reported || r.served != nil
	}
	v.HasTraffic = reported && len(v.WithoutTraffic()) == 0
	for i := range v.Partitions {
		p := &v.Partitions[i]
		p.In, p.Out = sum[kafka.TopicIDPartition{TopicID: v.topicIDs[p.ID.Topic], Partition: p.ID.Partition}].PerSecond()
	}
}

// WithoutTraffic returns the live brokers that haven't reported their traffic.
func (v *View) WithoutTraffic() (ids []kafka.BrokerID) {
	for _, b := range v.Brokers {
		if b.Live && v.Reports[b.ID].served == nil {
			ids = append(ids, b.ID)
		}
	}
	return ids
}
