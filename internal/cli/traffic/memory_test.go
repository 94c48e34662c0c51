package traffic

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// Consumers read batches that only fit into memory one by one, and end at one that doesn't fit.
func TestBatchTooLargeForMemory(t *testing.T) {
	v := clitest.Start(t, "share.coordinator.state.topic.replication.factor=1", "share.coordinator.state.topic.min.isr=1", "share.coordinator.state.topic.num.partitions=1")
	recordtest.SmallMemory(t)
	ctx, cancel := context.WithTimeout(t.Context(), wait.Patience)
	defer cancel()
	producer, err := kgo.NewClient(kgo.SeedBrokers(v.Addr), kgo.ProducerBatchCompression(kgo.ZstdCompression()), kgo.ProducerBatchMaxBytes(16<<20))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	fill := func(topic string, sizes ...int) {
		v.Create(topic)
		for _, size := range sizes {
			if err := producer.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: make([]byte, size)}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
	}
	fill("fits", 3<<20, 3<<20, 3<<20, 3<<20)
	fill("huge", 1000, 5<<20, 1000)
	check := func(out string, wants ...string) {
		t.Helper()
		for _, want := range wants {
			if !strings.Contains(out, want) {
				t.Errorf("%q is missing in %.1000s", want, out)
			}
		}
	}
	const refusal = "more than 4194304 bytes, which is too much for the memory of this process; give it more memory"
	_, out := v.Run(ctx, RunConsoleConsumer, nil, "--topic", "fits", "--from-beginning", "--max-messages", "4", "--formatter-property", "print.value=false")
	check(out, "total of 4 messages")
	_, out = v.Run(ctx, RunConsoleConsumer, nil, "--topic", "huge", "--from-beginning", "--max-messages", "3", "--formatter-property", "print.value=false")
	check(out, "huge-0", refusal, "total of 1 messages")
	_, out = v.Run(ctx, RunConsumerPerf, nil, "--topic", "huge", "--num-records", "3")
	check(out, "huge-0", refusal)
	v.Expect("Completed", admin.RunConfigs, "--alter", "--entity-type", "groups", "--entity-name", "s", "--add-config", "share.auto.offset.reset=earliest")
	_, out = v.Run(ctx, RunConsoleShareConsumer, nil, "--topic", "huge", "--group", "s", "--max-messages", "3", "--formatter-property", "print.value=false")
	check(out, "huge-0", refusal)

	// One response has several times more than fits. Each record comes once, and is accepted.
	fill("many", slices.Repeat([]int{500 << 10}, 30)...)
	var want strings.Builder
	for offset := range 30 {
		fmt.Fprintf(&want, "Offset:%d\tDelivery:1\n", offset)
	}
	share := func(most string) string {
		_, out := v.Run(ctx, RunConsoleShareConsumer, nil, "--topic", "many", "--group", "s", "--max-messages", most,
			"--formatter-property", "print.value=false", "--formatter-property", "print.offset=true", "--formatter-property", "print.delivery=true")
		return out
	}
	first, rest, _ := strings.Cut(want.String(), "Offset:18")
	check(share("18"), first, "total of 18 messages")
	check(share("12"), "Offset:18"+rest, "total of 12 messages")
}
