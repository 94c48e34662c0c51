package controller

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/metadata"
)

func TestInheritedConfigsDontBlockOthers(t *testing.T) {
	k := newCluster(t, bootstrap(metadata.LastZkVersion))
	var err error
	if k.c.opt.Config, err = config.NewBroker(config.NewProperties(map[string]string{"process.roles": "controller", "node.id": "1",
		"listeners": "C://:9093", "controller.listener.names": "C", "listener.security.protocol.map": "C:PLAINTEXT", "controller.quorum.voters": "1@c:9093"})); err != nil {
		t.Fatal(err)
	}
	k.run(1)
	k.create("a", -1, -1, []int32{1})
	var res metadata.Resource
	inherit := func(kind metadata.ResourceType, configs map[string]string) {
		res = metadata.Resource{Type: kind, Name: "a"}
		for key, value := range configs {
			k.apply(Result{Records: []Record{configRecord(res, key, &value)}})
		}
	}
	f := func(key, value string, accepted bool) { // "" deletes
		t.Helper()
		change := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Value: &value}
		if value == "" {
			change.Op = kmsg.IncrementalAlterConfigOpDelete
		}
		r := k.do(&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceType(res.Type),
			ResourceName: res.Name, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{change}}}}).(*kmsg.IncrementalAlterConfigsResponse)
		if code := r.Resources[0].ErrorCode; (code == 0) != accepted {
			t.Errorf("%s=%s: error %d", key, value, code)
		}
	}
	inherit(metadata.ResourceTopic, map[string]string{"message.format.version": "2.8", "message.timestamp.difference.max.ms": "1",
		"segment.bytes": "1000", "remote.storage.enable": "true", "max.compaction.lag.ms": "10"})
	f("retention.ms", "1000", true)
	f("retention.ms", "soon", false)
	f("min.compaction.lag.ms", "11", false)
	f("segment.bytes", "1001", false)
	f("message.format.version", "3.0", false)
	f("remote.storage.enable", "false", false)
	f("message.timestamp.difference.max.ms", "", true)
	if v, _ := k.c.Image().ConfigValue(res, "message.format.version"); v != "2.8" {
		t.Error("a config is gone that Kafka 3 needs on the way back")
	}

	inherit(metadata.ResourceGroup, map[string]string{"removed": "1", "share.session.timeout.ms": "1"})
	f("share.auto.offset.reset", "earliest", true)
	f("share.session.timeout.ms", "2", false)
	f("unknown", "1", false)

	inherit(metadata.ResourceClientMetrics, map[string]string{"removed": "1", "match": "client_id=(?!only in Java)"})
	f("interval.ms", "1000", true)
	f("interval.ms", "1", false)
}
