package remote

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/replica/replicatest"
	"github.com/highwater/highwater/internal/tiered"
)

// oneRecord is a Topic that calls reading during each read.
type oneRecord struct {
	Topic
	value   []byte
	reading func()
}

func (o oneRecord) Read(_ context.Context, _ int32, from Position) (Page, error) {
	o.reading()
	return Page{Values: []Value{{0, o.value}}[from.Offset:], Next: Position{Offset: 1}, End: 1}, nil
}

func TestUnusedShardIsUnloaded(t *testing.T) {
	conf, err := config.NewBroker(config.NewProperties(map[string]string{
		"process.roles": "controller", "node.id": "9", "listeners": "C://:9093", "controller.listener.names": "C", "controller.quorum.voters": "9@localhost:9093",
	}))
	if err != nil {
		t.Fatal(err)
	}
	p := tiered.Partition{Topic: "t", TopicID: kafka.TopicID{1}}
	value, err := tiered.Encode(&tiered.Segment{Partition: p, ID: kafka.UUID{2}, State: tiered.CopyStarted, Size: 1, Epochs: []tiered.Epoch{{}}})
	if err != nil {
		t.Fatal(err)
	}
	var m *Manager
	now, reads, replicas := time.Unix(0, 0), 0, replica.NewSet(replicatest.Options(t, 1))
	round := func() {
		now = now.Add(time.Hour)
		m.Tick()
	}
	m = New(Options{
		Config: func() *config.Broker { return conf }, Replicas: func() *replica.Set { return replicas }, Now: func() time.Time { return now },
		Reads: ReadOptions{Cache: conf.RemoteCache()}, Partitions: 1, Topic: oneRecord{value: value, reading: func() { reads++; round() }},
	})
	defer m.Close()
	s := m.shards[0]
	load := func() {
		t.Helper()
		reads = 0
		if err := s.sync(t.Context(), 0); err != nil || reads != 1 {
			t.Fatalf("%d reads: %v", reads, err)
		}
		if l, err := s.list(p); err != nil || len(l.Segments) != 1 {
			t.Fatalf("listed %v: %v", l, err)
		}
	}
	load()
	load() // a round during the read unloads nothing
	round()
	if _, err := s.list(p); !errors.Is(err, errNotLoaded) || len(s.catalog.Partitions()) != 0 {
		t.Errorf("the catalogue has %v: %v", s.catalog.Partitions(), err)
	}
	load()
}
