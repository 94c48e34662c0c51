package clusterview

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/insight/rates"
	"github.com/highwater/highwater/internal/kafka"
)

func TestTrafficIsSummed(t *testing.T) {
	key := kafka.TopicIDPartition{TopicID: kafka.TopicID{7}, Partition: 1}
	deleted := kafka.TopicIDPartition{TopicID: kafka.TopicID{8}}
	f := func(third rates.Report, want string) {
		t.Helper()
		v := laggingView()
		v.Reports[1].served = rates.Report{key: {In: 9000, During: 100 * time.Second}} // it has led before
		v.Reports[2].served = rates.Report{key: {In: 1000, Out: 500, During: 10 * time.Second}, deleted: {In: 1}}
		v.Reports[3].served = third
		v.readEdited(func(_ *Report, t *kmsg.MetadataResponseTopic) { t.TopicID = key.TopicID })
		if got := fmt.Sprint(v.Partitions[0].In, v.Partitions[1].In, v.Partitions[1].Out, v.HasTraffic, v.WithoutTraffic()); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f(rates.Report{}, "0 100 5 true []")
	f(nil, "0 100 5 false [3]")
}
