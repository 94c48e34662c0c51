package traffic

import (
	"regexp"
	"testing"

	"github.com/highwater/highwater/internal/cli/clitest"
)

func TestPrintMetrics(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t)
	v.Create("a")
	var out string
	f := func(name, tags, value string) {
		t.Helper()
		if !regexp.MustCompile(`(?m)^` + name + `:\{client-id=[\w-]+` + tags + `\} +: ` + value).MatchString(out) {
			t.Errorf("no %s with the value %s in\n%s", name, value, out)
		}
	}
	_, out = v.Run(t.Context(), RunProducerPerf, nil, "--topic", "a", "--num-records", "50", "--record-size", "100", "--throughput", "-1", "--print-metrics")
	f("producer-metrics:record-send-total", "", "50.000")
	f("producer-metrics:request-latency-avg", "", `\d`)
	f("producer-node-metrics:outgoing-byte-total", ", node-id=node-1", `\d{4}`)
	f("producer-topic-metrics:byte-total", ", topic=a", `\d{4}`)
	f("producer-topic-metrics:record-error-total", ", topic=a", "0.000")
	_, out = v.Run(t.Context(), RunConsumerPerf, nil, "--topic", "a", "--num-records", "50", "--timeout", "60000", "--print-metrics")
	f("consumer-fetch-manager-metrics:records-consumed-total", ", topic=a", "50.000")
	f("consumer-fetch-manager-metrics:bytes-consumed-total", "", `5\d{3}`)
	f("consumer-metrics:connection-count", "", "[1-9]")
}
