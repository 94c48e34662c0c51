package telemetry

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/schema"
)

var begin = time.Unix(1_700_000_000, 0)

// imageWith returns an image with configs of the form "subscription key value".
func imageWith(t *testing.T, configs ...string) *metadata.Image {
	d := metadatatest.NewDelta(t)
	for _, c := range configs {
		words := strings.Fields(c)
		r := schema.NewConfigRecord()
		r.ResourceType, r.ResourceName, r.Name, r.Value = int8(metadata.ResourceClientMetrics), words[0], words[1], &words[2]
		metadatatest.Replay(t, d, r)
	}
	image, _ := d.Apply()
	return image
}

func registryWith(t *testing.T, configs ...string) *Registry {
	r := NewRegistry(100)
	if err := r.Apply(imageWith(t, configs...)); err != nil {
		t.Fatal(err)
	}
	return r
}

func testClient() *Client {
	id, _ := kafka.ParseUUID("2vSRgbjhTBCTxU0bTAPzLg")
	return &Client{Instance: id, ID: "app-1", Software: "java", SoftwareVersion: "4.4", Source: netip.MustParseAddrPort("127.0.0.1:5000"), Principal: "User:a", Conn: "c"}
}

// The ids and the order of the prefixes are those of Kafka 4.4's ClientMetricsManager.
func TestSubscriptionIDs(t *testing.T) {
	f := func(want string, configs ...string) {
		t.Helper()
		if order, err := registryWith(t, configs...).Get(begin, testClient()); err != nil || fmt.Sprint(order) != want {
			t.Errorf("%q: %v, %v, want %s", configs, order, err, want)
		}
	}
	f("{1762932858 [] 5m0s}")
	f("{1762932858 [] 5m0s}", "a interval.ms 3600000")
	f("{-1890004707 [*] 1s}", "a metrics x,*", "a interval.ms 2000", "b metrics y", "b interval.ms 1000")
	f("{-1093729013 [org.apache.kafka.producer. a org.apache.kafka.consumer.] 1s}",
		"a metrics org.apache.kafka.producer.,org.apache.kafka.consumer.,a", "b metrics a", "b interval.ms 1000")
}

func TestMatch(t *testing.T) {
	f := func(match string, want bool) {
		t.Helper()
		if order, _ := registryWith(t, "a metrics m", "a match "+match).Get(begin, testClient()); slices.Contains(order.Metrics, "m") != want {
			t.Errorf("%s: %v", match, order)
		}
	}
	f("client_id=app.*", true)
	f("client_id=app", false)
	f("client_id=pp-1", false)
	f("client_id=app|app-1", true)
	f("client_id=app.*?", true)
	f("client_id=app-1,client_software_name=go", false)
	f("client_software_name=java,client_software_version=4.*,client_source_address=127.0.0.1,client_source_port=5000", true)
	f("client_instance_id=2vSRgbjhTBCTxU0bTAPzLg", true)
	f("selector_of_a_later_version=.*", false)

	r := NewRegistry(100)
	err := r.Apply(imageWith(t, "a match client_id=(?!x).*", "a metrics a", "b metrics b"))
	if order, _ := r.Get(begin, testClient()); !strings.Contains(fmt.Sprint(err), "subscription a: ") || fmt.Sprint(order.Metrics) != "[b]" {
		t.Errorf("with a pattern for Java: %v, %v", order, err)
	}
}

func TestThrottleAndErrors(t *testing.T) {
	r, c := registryWith(t, "a metrics *", "a interval.ms 1000"), testClient()
	var id int32
	get := func(ms time.Duration, want error) {
		t.Helper()
		order, err := r.Get(begin.Add(ms*time.Millisecond), c)
		if kerr.Code(err) != kerr.Code(want) {
			t.Fatalf("%v, want %v", err, want)
		} else if err == nil {
			id = order.SubscriptionID
		}
	}
	push := func(ms time.Duration, p Push, want error) {
		t.Helper()
		p.SubscriptionID += id
		if err := r.Push(begin.Add(ms*time.Millisecond), c, p); kerr.Code(err) != kerr.Code(want) {
			t.Fatalf("%v, want %v", err, want)
		}
	}
	get(0, nil)
	get(1, kerr.ThrottlingQuotaExceeded)
	push(500, Push{}, nil)
	push(1499, Push{}, kerr.ThrottlingQuotaExceeded)
	get(1499, kerr.ThrottlingQuotaExceeded)
	push(1500, Push{Size: 100}, nil)
	push(2500, Push{Size: 101}, kerr.TelemetryTooLarge)
	get(2501, kerr.ThrottlingQuotaExceeded)
	push(3500, Push{Compression: 5}, kerr.UnsupportedCompressionType)
	get(3501, nil)
	get(3502, kerr.ThrottlingQuotaExceeded)
	push(4500, Push{SubscriptionID: 1}, kerr.UnknownSubscriptionID)
	get(4501, nil)

	_ = r.Apply(imageWith(t, "a metrics *", "a interval.ms 1000"))
	push(4502, Push{}, kerr.ThrottlingQuotaExceeded)
	_ = r.Apply(imageWith(t, "a metrics x", "a interval.ms 1000"))
	push(4503, Push{}, kerr.UnknownSubscriptionID)
	get(4504, nil)
	push(4505, Push{Terminating: true}, nil)
	push(9000, Push{}, kerr.InvalidRequest)

	r.Disconnected(c.Conn)
	push(9001, Push{}, nil) // as on another broker
	c.Instance = kafka.ZeroUUID
	push(9002, Push{}, kerr.InvalidRequest)
}

func TestInstancesAreBounded(t *testing.T) {
	r, c := registryWith(t, "a interval.ms 1000"), testClient()
	_, _ = r.Get(begin, c)
	_ = r.Push(begin, c, Push{Terminating: true})
	if before, after := r.Instances(begin.Add(59*time.Second)), r.Instances(begin.Add(time.Minute)); before != 1 || after != 0 {
		t.Errorf("%d instances before the expiry, and %d after it", before, after)
	}
	if err := r.Push(begin.Add(time.Minute), c, Push{}); kerr.Code(err) != kerr.UnknownSubscriptionID.Code {
		t.Errorf("after the expiry: %v", err)
	}
	for i := range maxInstances + 10 {
		c.Instance[0], c.Instance[1], c.Conn = byte(i>>8), byte(i), fmt.Sprint(i)
		_, _ = r.Get(begin, c)
	}
	if n := r.Instances(begin); n != maxInstances || len(r.instances) != n || len(r.byConn) != n {
		t.Errorf("%d instances, %d by id and %d by connection", n, len(r.instances), len(r.byConn))
	}
}
