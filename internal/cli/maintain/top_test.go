package maintain

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

func TestRanking(t *testing.T) {
	type ids = []kafka.BrokerID
	big, hot0, hot1 := kafka.TopicPartition{Topic: "big"}, kafka.TopicPartition{Topic: "hot"}, kafka.TopicPartition{Topic: "hot", Partition: 1}
	v := &clusterview.View{Reports: map[kafka.BrokerID]*clusterview.Report{
		1: {Answered: true, Sizes: map[kafka.TopicPartition]int64{big: 900, hot1: 5}},
		2: {Answered: true, Sizes: map[kafka.TopicPartition]int64{hot0: 7, hot1: 6}},
		3: {},
	}}
	v.HasTraffic = true
	v.Brokers = []safety.Broker{{ID: 1, Live: true}, {ID: 2, Live: true, Rack: "b"}, {ID: 3}}
	v.Partitions = []safety.Partition{
		{ID: big, Leader: 1, Replicas: ids{1, 3}, In: 1},
		{ID: hot0, Leader: 2, Replicas: ids{2}, In: 10},
		{ID: hot1, Leader: 2, Replicas: ids{2, 1}, In: 20, Out: 100},
	}
	f := func(q topQuery, wants ...string) {
		t.Helper()
		var out strings.Builder
		m := &maintenance{CommandLine: tool.NewCommandLine(&tool.Env{Stdout: &out})}
		r := q.rank(v)
		m.printRanking(r, len(r.Topics), len(r.Partitions))
		if err := m.explainUnknown(v); err != nil {
			t.Error(err)
		}
		for _, want := range wants {
			if !strings.Contains(strings.Join(strings.Fields(out.String()), " "), want) {
				t.Errorf("%q is missing in:\n%s", want, &out)
			}
		}
	}
	f(topQuery{},
		"SIZE 2 b 2 2 150 B 30 B 100 B 13 B 1 - 2 1 22 B 1 B 0 B 905 B 3 (down) - 1 0 unknown unknown unknown unknown TOPIC",
		"SIZE hot 2 30 B 100 B 13 B big 1 1 B 0 B 900 B PARTITION",
		"SIZE hot-1 2 2,1 20 B 100 B 6 B hot-0 2 2 10 B 0 B 7 B big-0")
	f(topQuery{bySize: true}, "SIZE 1 -", "SIZE big 1", "SIZE big-0 1 1,3 1 B 0 B 900 B hot-0")
	f(topQuery{topics: []string{"hot"}, brokers: ids{1}}, "SIZE 1 - 1 0 20 B 0 B 0 B 5 B TOPIC", "SIZE hot 1 20 B 100 B 6 B PARTITION")
	v.HasTraffic = false
	f(topQuery{}, "SIZE 1 - 2 1 unknown unknown unknown 905 B", "SIZE big 1 unknown unknown 900 B", "brokers 1, 2 don't report it")
}
