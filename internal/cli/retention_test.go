package cli

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/testkit/must"
)

// A standby hears of deletions through a fetch session in which the partition is quiet.
func TestFetchSessionReportsRetention(t *testing.T) {
	v := clitest.Start(t, "log.retention.check.interval.ms=50", "log.initial.task.delay.ms=1")
	v.Create("t")
	cl, err := kgo.NewClient(kgo.SeedBrokers(v.Addr))
	must.Succeed(t, err)
	defer cl.Close()
	must.Succeed(t, cl.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())

	req, atEnd := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	atEnd.FetchOffset, atEnd.PartitionMaxBytes = 1, 1000
	req.SessionEpoch, req.MinBytes, req.MaxWaitMillis = 0, 1, 100
	req.Topics = []kmsg.FetchRequestTopic{{Topic: "t", TopicID: v.Image().Topic("t").ID, Partitions: []kmsg.FetchRequestTopicPartition{atEnd}}}
	hearsOfDeletion := func() bool {
		resp, err := req.RequestWith(t.Context(), cl.SeedBrokers()[0])
		must.Succeed(t, err)
		req.SessionID, req.SessionEpoch, req.Topics = resp.SessionID, req.SessionEpoch+1, nil
		return len(resp.Topics) == 1 && resp.Topics[0].Partitions[0].LogStartOffset == 1
	}
	for range 3 {
		hearsOfDeletion()
	}
	v.Expect("Completed", admin.RunConfigs, "--alter", "--topic", "t", "--add-config", "retention.ms=1")
	v.Await("t:0:1", admin.RunGetOffsets, "--topic", "t", "--time", "earliest")
	for range 100 { // the session visits all partitions only after three times as many
		if hearsOfDeletion() {
			return
		}
	}
	t.Error("no response has the new log start offset")
}
