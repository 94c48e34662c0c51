package hints

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/schema"
)

// sixBrokers all have the listener A. Only 1 and 2 have B too. Their broker epoch is 9.
func sixBrokers(t *testing.T, onInFile bool, more ...schema.Record) *metadata.Image {
	d := metadatatest.NewDelta(t)
	for id := int32(1); id <= 6; id++ {
		r, f := schema.NewRegisterBrokerRecord(), Feature(onInFile)
		r.BrokerID, r.BrokerEpoch, r.Fenced = id, 9, false
		r.Features = []schema.RegisterBrokerRecordBrokerFeature{{Name: f.Name, MaxSupportedVersion: f.Max}}
		r.EndPoints = []schema.RegisterBrokerRecordBrokerEndpoint{{Name: "A", Host: fmt.Sprint("a", id)}}
		if id <= 2 {
			r.EndPoints = append(r.EndPoints, schema.RegisterBrokerRecordBrokerEndpoint{Name: "B", Host: fmt.Sprint("b", id)})
		}
		metadatatest.Replay(t, d, r)
	}
	metadatatest.Replay(t, d, more...)
	return d.Image()
}

func brokerConfig(broker, key, value string) schema.Record {
	return &schema.ConfigRecord{ResourceType: int8(metadata.ResourceBroker), ResourceName: broker, Name: key, Value: &value}
}

func TestSetting(t *testing.T) {
	f := func(want, onInFile bool, configs ...schema.Record) {
		t.Helper()
		if got := SettingOf(sixBrokers(t, onInFile, configs...)); got.On() != want {
			t.Errorf("got %+v, want %v", got, want)
		}
	}
	f(false, false)
	f(true, true)
	f(true, false, brokerConfig("", Key, " TRUE"))
	f(false, true, brokerConfig("", Key, "false"))
	f(true, true, brokerConfig("", Key, "perhaps"))
	f(false, false, brokerConfig("2", Key, "true"))
	f(false, false, brokerConfig("", Key, "true"), brokerConfig("2", Key, "false"))
}

// The key and the JSON are a data format.
func TestVerdictOf(t *testing.T) {
	epoch := sixBrokers(t, true).Provenance().Epoch
	f := func(controller kafka.LeaderEpoch, brokers, want string) {
		t.Helper()
		text := fmt.Sprintf(`{"controllerEpoch":%d,"round":70,"brokers":[%s]}`, controller, brokers)
		v := VerdictOf(sixBrokers(t, true, brokerConfig("-1", "highwater.silent.brokers", text)), 6)
		if got := fmt.Sprint(v.Silent, v.Round); got != want {
			t.Errorf("%s gives %s, want %s", text, got, want)
		}
	}
	f(epoch, `{"id":1,"epoch":9},{"id":2,"epoch":9}`, "[1 2] 70")
	f(epoch-1, `{"id":1,"epoch":9}`, "[] 0")
	f(epoch, `{"id":1,"epoch":8},{"id":6,"epoch":9},{"id":7,"epoch":9}`, "[] 0")
	f(epoch, `{"id":`, "[] 0")
}

func TestSubstitute(t *testing.T) {
	image := sixBrokers(t, true)
	one, two := &Verdict{Image: image, Silent: []kafka.BrokerID{1}}, &Verdict{Image: image, Silent: []kafka.BrokerID{1, 2}}
	clients := map[string]int{}
	for i := range 10000 {
		client := fmt.Sprintf("10.0.%d.%d rdkafka", i/256, i%256)
		at, _ := one.Substitute("A", client)
		clients[at.Host]++
		if next, _ := two.Substitute("A", client); (next.Host != at.Host) != (at.Host == "a2") {
			t.Fatalf("without broker 2, %s moves from %s to %s", client, at.Host, next.Host)
		}
	}
	for host, n := range clients {
		if host == "a1" || n < 1800 || n > 2200 {
			t.Errorf("%s gets %d of 10,000 clients", host, n)
		}
	}
	if at, _ := one.Substitute("B", "client"); at.Host != "b2" {
		t.Errorf("the substitute for listener B is %q", at.Host)
	}
	if at, ok := two.Substitute("B", "client"); ok {
		t.Errorf("no survivor has listener B, but the substitute is %q", at.Host)
	}
}
