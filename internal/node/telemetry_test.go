package node_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/schema"
)

// TestTelemetry follows a client's metrics to an OTLP endpoint.
func TestTelemetry(t *testing.T) {
	t.Parallel()
	received := make(chan string, 10)
	endpoint := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		received <- r.URL.Path + " " + r.Header.Get("Key") + " " + string(body)
	}))
	defer endpoint.Close()
	subscription := schema.NewConfigRecord()
	subscription.ResourceType, subscription.ResourceName, subscription.Name, subscription.Value = int8(metadata.ResourceClientMetrics), "all", "metrics", new("*")
	n := start(t, formatWith(t, []schema.Record{subscription}, withHTTP, "telemetry.max.bytes=100",
		"highwater.telemetry.otlp.endpoint="+endpoint.URL, "highwater.telemetry.otlp.headers=Key=k"))
	defer stop(t, n)

	push := func(metrics string, want error) {
		t.Helper()
		c := client(t, n, kgo.ClientID("app"), kgo.DisableClientMetrics())
		defer c.Close()
		order, err := kmsg.NewPtrGetTelemetrySubscriptionsRequest().RequestWith(t.Context(), c)
		if err != nil || strings.Join(order.RequestedMetrics, ",") != "*" || order.TelemetryMaxBytes != 100 || order.PushIntervalMillis != 300000 {
			t.Fatalf("%+v, %v", order, err)
		}
		req := &kmsg.PushTelemetryRequest{ClientInstanceID: order.ClientInstanceID, SubscriptionID: order.SubscriptionID, CompressionType: int8(codec.Zstd)}
		req.Metrics, _ = codec.Compress(nil, codec.Zstd, codec.DefaultLevel, []byte(metrics))
		if resp, err := req.RequestWith(t.Context(), c); err != nil || resp.ErrorCode != kerr.Code(want) {
			t.Fatalf("%+v, %v, want %v", resp, err, want)
		}
	}
	const metrics = "\n\x07\x12\x05scope"
	push("text", kerr.InvalidRecord)
	push(strings.Repeat(metrics, 12), kerr.InvalidRecord)
	push(metrics, nil)
	nodes := []*node.Node{n}
	reaches(t, nodes, "highwater_telemetry_exported_total", "1")
	got := <-received
	for _, want := range []string{"/v1/metrics k ", "client_id\x12\x05\n\x03app", "User:ANONYMOUS", "\x12\x05scope"} {
		if !strings.Contains(got, want) {
			t.Errorf("the endpoint got %q, without %q", got, want)
		}
	}
	reaches(t, nodes, `highwater_telemetry_pushes_total{result="too_large"}`, "1")
	reaches(t, nodes, "highwater_telemetry_instances", "0") // their connections are closed
}
