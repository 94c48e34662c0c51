package api

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/hints"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// newHintingWorld has three brokers in three racks. Broker 1 leads the topic t.
func newHintingWorld(t *testing.T, on bool, listeners string) *world {
	w := newWorld(t)
	p, err := config.ParseProperties([]byte("process.roles=broker\nnode.id=1\ncontroller.listener.names=C\ncontroller.quorum.voters=9@c:1\n" +
		"listeners=PLAINTEXT://host:9001,OTHER://host:8001\nlistener.security.protocol.map=PLAINTEXT:PLAINTEXT,OTHER:PLAINTEXT,C:PLAINTEXT\n" +
		"highwater.failover.client.hints.listeners=" + listeners))
	if err != nil {
		t.Fatal(err)
	}
	c, err := config.NewBroker(p)
	if err != nil {
		t.Fatal(err)
	}
	w.Config, w.Hints = func() *config.Broker { return c }, new(Hints)
	for id := int32(1); id <= 3; id++ {
		r, f := schema.NewRegisterBrokerRecord(), hints.Feature(on)
		r.BrokerID, r.BrokerEpoch, r.Fenced, r.Rack = id, 200, false, new(fmt.Sprint("rack", id))
		r.LogDirs = []kafka.UUID{metadatatest.Directory}
		r.Features = []schema.RegisterBrokerRecordBrokerFeature{{Name: f.Name, MaxSupportedVersion: f.Max}}
		r.EndPoints = []schema.RegisterBrokerRecordBrokerEndpoint{{Name: "PLAINTEXT", Host: "host", Port: uint16(9000 + id)}}
		w.apply(r)
	}
	w.topic(1, "t", 1, 1, 2, 3)
	return w
}

// greet begins a new connection, whose client means the broker node.
func (w *world) greet(software, version string, node kafka.BrokerID) (standsIn bool) {
	w.conn.Hints, w.conn.Software = nil, software
	return w.Greet(&rpc.Request{Conn: w.conn, Version: 5}, software, version, node)
}

func (w *world) fetchWithRack(rack string, epoch int32) *kmsg.FetchResponse {
	req, p := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	req.Version, req.Rack, p.CurrentLeaderEpoch = 16, rack, epoch
	req.Topics = []kmsg.FetchRequestTopic{{TopicID: topicID(1), Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	return call(w, w.Fetch, req, kmsg.NewPtrFetchResponse())
}

func (w *world) listsBroker3() bool {
	req := kmsg.NewPtrMetadataRequest()
	req.Version, req.Topics = 12, []kmsg.MetadataRequestTopic{{Topic: new("t")}}
	return len(call(w, w.Metadata, req, kmsg.NewPtrMetadataResponse()).Brokers) == 3
}

// A consumer with client.rack would rebalance through the hidden broker, with or without hints.
func TestHiddenBrokerKeepsItsRack(t *testing.T) {
	w := newHintingWorld(t, false, "")
	w.HiddenBrokers = func() []kafka.BrokerID { return []kafka.BrokerID{3} }
	f := func(version, rack string, want bool) {
		t.Helper()
		w.greet("apache-kafka-java", version, kafka.NoBroker)
		w.fetchWithRack(rack, -1)
		if got := w.listsBroker3(); got != want {
			t.Errorf("Java %s with the rack %q sees the broker: %v", version, rack, got)
		}
	}
	f("3.6.0", "rack1", true)
	f("3.9.0", "rack1", true)
	f("3.9.0", "", false)
	f("4.4.0", "rack1", false)
}

func TestHintsOnlyOnSomeListeners(t *testing.T) {
	f := func(listeners string, want bool) {
		t.Helper()
		w := newHintingWorld(t, true, listeners)
		w.greet("librdkafka", "2.16.1", kafka.NoBroker)
		note := hints.Note{ControllerEpoch: w.Image().Provenance().Epoch, Round: 70, Brokers: []hints.Process{{ID: 3, Epoch: 200}}}
		w.apply(&schema.ConfigRecord{ResourceType: int8(metadata.ResourceBroker), ResourceName: safeguard.Notes.Name, Name: hints.NoteKey, Value: new(note.Text())})
		w.lead(1, 0, 1) // the new leader epoch of the round

		resp := w.fetchWithRack("", 0)
		alias, fenced := len(resp.Brokers) > 1, resp.Topics[0].Partitions[0].ErrorCode != 0
		omitted, standsIn := !w.listsBroker3(), w.greet("kgo", "v1.22.0", 3)
		if alias != want || fenced != want || omitted != want || standsIn != want {
			t.Errorf("%q: alias %v, fenced %v, omitted %v, stands in %v, want %v", listeners, alias, fenced, omitted, standsIn, want)
		}
	}
	f("", true)
	f("OTHER,PLAINTEXT", true)
	f("OTHER", false)
}
