package api

import (
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/schema"
)

// TestDynamicConfigsAreJudgedAsKafkaJudgesThem changes dynamic configs of the broker and the
// cluster. The responses should match those that Kafka gave to the same requests, which are
// recorded in testdata/dynamic-configs.tsv. The requests only validate the changes.
func TestDynamicConfigsAreJudgedAsKafkaJudgesThem(t *testing.T) {
	text, err := os.ReadFile("testdata/dynamic-configs.tsv")
	if err != nil {
		t.Fatal(err)
	}
	c, err := config.NewBroker(config.NewProperties(map[string]string{
		"process.roles": "broker,controller", "node.id": "1", "controller.quorum.voters": "1@127.0.0.1:9093",
		"listeners":            "PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093",
		"advertised.listeners": "PLAINTEXT://127.0.0.1:9092", "controller.listener.names": "CONTROLLER",
		"listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT", "log.dirs": "/data",
		"log.retention.ms": "333", "log.retention.hours": "24", "min.insync.replicas": "1",
	}))
	if err != nil {
		t.Fatal(err)
	}
	b := &Broker{ID: 1, Image: metadata.Empty, Config: func() *config.Broker { return c }}
	n := 0
	for line := range strings.Lines(string(text)) {
		f := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		req := kmsg.NewIncrementalAlterConfigsRequestResource()
		req.ResourceType, req.ResourceName = kmsg.ConfigResourceTypeBroker, f[1]
		for _, op := range strings.Split(f[2], "|") {
			key, value, set := strings.Cut(op[2:], "=")
			change := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
			change.Name, change.Op = key, kmsg.IncrementalAlterConfigOp(strings.IndexByte("sdax", op[0]))
			if set {
				change.Value = &value
			}
			req.Configs = append(req.Configs, change)
		}
		_, err := b.checkIncremental(changes{}, &req, false, true)
		code, message := strconv.Itoa(int(kerr.Code(err))), "-"
		if err != nil {
			message = *kerr.Message(err)
		}
		want := f[4]
		// Java iterates over a set of names in a different order.
		if strings.HasPrefix(want, "Cannot update these configs dynamically: [node.id, log.dirs]") {
			want = "Cannot update these configs dynamically: [log.dirs, node.id]"
		}
		if code != f[3] || message != want {
			t.Errorf("%s %s:\n got %s %s\nwant %s %s", f[1], f[2], code, message, f[3], want)
		}
		n++
	}
	if n < 140 {
		t.Errorf("only %d cases", n)
	}
}

func TestInheritedBrokerConfigsDontBlockOthers(t *testing.T) {
	c, err := config.NewBroker(config.NewProperties(map[string]string{"process.roles": "broker", "node.id": "1",
		"controller.quorum.voters": "2@127.0.0.1:9093", "controller.listener.names": "CONTROLLER"}))
	if err != nil {
		t.Fatal(err)
	}
	inherited := map[string]string{"log.segment.bytes": "1000", "log.message.format.version": "2.8", "auto.create.topics.enable": "false"}
	c, _ = c.WithDynamic(inherited, inherited)
	d := metadata.NewDelta(metadata.Empty())
	for _, name := range []string{"", "1"} {
		for key, value := range inherited {
			metadatatest.Replay(t, d, &schema.ConfigRecord{ResourceType: int8(metadata.ResourceBroker), ResourceName: name, Name: key, Value: &value})
		}
	}
	image, _ := d.Apply()
	b := &Broker{ID: 1, Image: func() *metadata.Image { return image }, Config: func() *config.Broker { return c }}
	f := func(key, value string, accepted bool) {
		t.Helper()
		for _, name := range []string{"", "1"} {
			_, err := b.checkIncremental(changes{}, &kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: name,
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: key, Value: &value}}}, false, true)
			if (err == nil) != accepted {
				t.Errorf("%s=%s for %q: %v", key, value, name, err)
			}
		}
	}
	f("log.retention.ms", "1000", true)
	f("log.retention.ms", "soon", false)
	f("log.segment.bytes", "1001", false)
}
