package node_test

// These tests create topics by naming them in a request, and delete and recreate topics.

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/highwater/highwater/internal/testkit/wait"
)

// metadataOf sends a Metadata request for one topic in the given version. allow is the field
// allow_auto_topic_creation, which exists since version 4.
func metadataOf(t *testing.T, cl *kgo.Client, version int16, allow bool, topic string) kmsg.MetadataResponseTopic {
	t.Helper()
	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation = allow
	rt := kmsg.NewMetadataRequestTopic()
	rt.Topic = &topic
	req.Topics = append(req.Topics, rt)
	ctx := patient(t)
	one, err := kgo.NewClient(kgo.SeedBrokers(fmt.Sprint(cl.OptValue(kgo.SeedBrokers).([]string)[0])), kgo.MaxVersions(versionOf(3, version)))
	if err != nil {
		t.Fatal(err)
	}
	defer one.Close()
	resp, err := req.RequestWith(ctx, one)
	if err != nil {
		t.Fatal(err)
	}
	return resp.Topics[0]
}

// TestAutoCreate checks the error codes, the settings that prevent auto-creation, the defaults from
// the configuration file, and the creation of many topics at once.
func TestAutoCreate(t *testing.T) {
	t.Parallel()
	n := start(t, format(t, "num.partitions=3", "offsets.topic.replication.factor=1", "offsets.topic.num.partitions=2",
		"transaction.state.log.replication.factor=1", "transaction.state.log.num.partitions=2", "transaction.state.log.min.isr=1"))
	defer stop(t, n)
	cl := client(t, n)
	adm := kadm.NewClient(cl)
	ctx := patient(t)
	exists := func(topic string) bool {
		d, err := adm.ListTopics(ctx, topic)
		if err != nil {
			t.Fatal(err)
		}
		return d[topic].Err == nil
	}
	for _, c := range []struct {
		version int16
		allow   bool
		creates bool
	}{{3, true, true}, {4, false, false}, {4, true, true}, {12, true, true}, {12, false, false}} {
		name := fmt.Sprintf("v%d-%v", c.version, c.allow)
		got := metadataOf(t, cl, c.version, c.allow, name)
		unknown := got.ErrorCode == fkerr.UnknownTopicOrPartition.Code && len(got.Partitions) == 0 // also on a slow machine
		if created := c.creates && got.ErrorCode == 0 && len(got.Partitions) == 3; !unknown && !created {
			t.Errorf("%s: first answer %d, %d partitions", name, got.ErrorCode, len(got.Partitions))
		}
		if !c.creates {
			continue
		}
		wait.Equal(t, "0 3", func() string {
			got := metadataOf(t, cl, c.version, c.allow, name)
			return fmt.Sprintln(got.ErrorCode, len(got.Partitions))[:3]
		})
	}
	for _, name := range []string{"v4-false", "v12-false"} {
		if exists(name) {
			t.Errorf("%s was created", name)
		}
	}
	if got := metadataOf(t, cl, 12, true, "bad name"); got.ErrorCode != fkerr.InvalidTopicException.Code {
		t.Errorf("bad name: %d", got.ErrorCode)
	}

	ids := make(map[string]bool)
	var mu sync.Mutex
	var wg sync.WaitGroup
	for range 20 {
		wg.Go(func() { metadataOf(t, cl, 12, true, "at-once") })
	}
	wg.Wait()
	wait.Equal(t, "3", func() string { return fmt.Sprint(len(metadataOf(t, cl, 12, true, "at-once").Partitions)) })
	for range 5 {
		got := metadataOf(t, cl, 12, true, "at-once")
		mu.Lock()
		ids[fmt.Sprint(got.TopicID)] = true
		mu.Unlock()
	}
	if len(ids) != 1 {
		t.Errorf("several topics of one name: %v", ids)
	}

	producer := client(t, n, kgo.AllowAutoTopicCreation())
	if err := producer.ProduceSync(ctx, &kgo.Record{Topic: "by-a-producer", Value: []byte("x")}).FirstErr(); err != nil {
		t.Errorf("a producer that may create: %v", err)
	}

	// An internal topic gets the settings that its coordinator needs.
	for topic, want := range map[string]string{
		"__consumer_offsets":  "cleanup.policy=compact compression.type=producer segment.bytes=104857600",
		"__transaction_state": "cleanup.policy=compact compression.type=uncompressed min.insync.replicas=1 retention.ms=-1 segment.bytes=104857600 unclean.leader.election.enable=false",
	} {
		wait.Equal(t, "2", func() string { return fmt.Sprint(len(metadataOf(t, cl, 12, true, topic).Partitions)) })
		r, err := adm.DescribeTopicConfigs(ctx, topic)
		if err != nil {
			t.Fatal(err)
		}
		var own []string
		for _, c := range r[0].Configs {
			if c.Source == kmsg.ConfigSourceDynamicTopicConfig {
				own = append(own, c.Key+"="+c.MaybeValue())
			}
		}
		if got := strings.Join(own, " "); got != want {
			t.Errorf("%s: %s", topic, got)
		}
	}
}

// TestTooFewBrokers verifies that there is no coordinator if the cluster has fewer brokers than
// offsets.topic.replication.factor. The log should name that key, but not once per client request.
func TestTooFewBrokers(t *testing.T) {
	t.Parallel()
	n, log := startLogged(t, format(t))
	defer stop(t, n)
	cl := client(t, n)
	find := kmsg.NewPtrFindCoordinatorRequest()
	find.CoordinatorKeys = []string{"g"}
	wait.Until(t, "the log to name the key", func() bool {
		for range 3 {
			if got := ask[*kmsg.FindCoordinatorResponse](t, cl, find); got.Coordinators[0].ErrorCode != fkerr.CoordinatorNotAvailable.Code {
				t.Fatalf("the coordinator is %+v", got.Coordinators[0])
			}
		}
		return log.count("offsets.topic.replication.factor") > 0
	})
	if got := log.count("offsets.topic.replication.factor"); got != 1 {
		t.Errorf("the log names the key %d times", got)
	}
}

// TestAutoCreateForbidden verifies that nothing is created with auto.create.topics.enable=false.
func TestAutoCreateForbidden(t *testing.T) {
	t.Parallel()
	n := start(t, format(t, "auto.create.topics.enable=false"))
	defer stop(t, n)
	cl := client(t, n)
	for range 3 {
		if got := metadataOf(t, cl, 12, true, "t"); got.ErrorCode != fkerr.UnknownTopicOrPartition.Code {
			t.Errorf("code %d", got.ErrorCode)
		}
	}
}

// TestAutoCreateTooFewBrokers verifies that no topic is created if the cluster has fewer brokers
// than default.replication.factor. The log should say why.
func TestAutoCreateTooFewBrokers(t *testing.T) {
	t.Parallel()
	n, log := startLogged(t, format(t, "default.replication.factor=2"))
	defer stop(t, n)
	cl := client(t, n)
	wait.Equal(t, "1", func() string {
		if got := metadataOf(t, cl, 12, true, "t"); got.ErrorCode != fkerr.UnknownTopicOrPartition.Code {
			t.Fatalf("code %d", got.ErrorCode)
		}
		return fmt.Sprint(log.count("could not create topic", "topic=t", "replication factor"))
	})
}

// TestDeleteAndRecreate deletes a topic and creates it again. The new topic should have a new ID,
// start at epoch 0 and offset 0, and contain nothing from the old one. A running client should be
// able to switch to it, and a request with the old ID should get UNKNOWN_TOPIC_ID.
func TestDeleteAndRecreate(t *testing.T) {
	t.Parallel()
	c := format(t, "log.segment.delete.delay.ms=100")
	n := start(t, c)
	defer func() { stop(t, n) }()
	producer := client(t, n, kgo.MetadataMaxAge(time.Second), kgo.MetadataMinAge(100*time.Millisecond), kgo.UnknownTopicRetries(4))
	adm := kadm.NewClient(producer)
	ctx := patient(t)
	seen := make(map[string]bool)
	for round := range 3 {
		if _, err := adm.CreateTopic(ctx, 1, 1, nil, "t"); err != nil {
			t.Fatal(err)
		}
		var row kmsg.MetadataResponseTopic
		wait.Equal(t, "0", func() string { row = metadataOf(t, producer, 12, false, "t"); return fmt.Sprint(row.ErrorCode) })
		id := fmt.Sprint(row.TopicID)
		if seen[id] || row.Partitions[0].LeaderEpoch != 0 || row.Partitions[0].Leader != 1 {
			t.Fatalf("round %d: %+v", round, row)
		}
		seen[id] = true
		var last *kgo.Record
		for i := range 10 {
			r := &kgo.Record{Topic: "t", Value: fmt.Appendf(nil, "%d-%d", round, i)}
			if err := producer.ProduceSync(ctx, r).FirstErr(); err != nil {
				t.Fatal(err)
			}
			last = r
		}
		if last.Offset != 9 {
			t.Errorf("round %d: the tenth record is at %d", round, last.Offset)
		}
		reader := client(t, n, kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
		for got := 0; got < 10; {
			f := reader.PollFetches(ctx)
			if f.Err() != nil {
				t.Fatal(f.Err())
			}
			f.EachRecord(func(r *kgo.Record) {
				if want := fmt.Sprintf("%d-%d", round, got); string(r.Value) != want || r.Offset != int64(got) {
					t.Fatalf("%q at %d, want %q", r.Value, r.Offset, want)
				}
				got++
			})
		}
		reader.Close()
		if _, err := adm.DeleteTopics(ctx, "t"); err != nil {
			t.Fatal(err)
		}
		req := kmsg.NewPtrMetadataRequest()
		rt := kmsg.NewMetadataRequestTopic()
		rt.Topic, rt.TopicID = nil, row.TopicID
		req.Topics = append(req.Topics, rt)
		wait.Equal(t, fmt.Sprint(fkerr.UnknownTopicID.Code), func() string {
			resp, err := req.RequestWith(ctx, producer)
			if err != nil {
				t.Fatal(err)
			}
			return fmt.Sprint(resp.Topics[0].ErrorCode)
		})
		// The producer should not write to a deleted topic, even after another topic was created
		// with the same name.
		if err := producer.ProduceSync(ctx, &kgo.Record{Topic: "t", Value: []byte("late")}).FirstErr(); err == nil {
			t.Error("the deleted topic takes a record")
		}
		producer.PurgeTopicsFromClient("t") // otherwise franz-go never forgets a topic's ID
	}
	wait.Equal(t, "", func() string {
		entries, err := os.ReadDir(c.LogDirs[0])
		if err != nil {
			t.Fatal(err)
		}
		var left []string
		for _, e := range entries {
			if strings.HasPrefix(e.Name(), "t-") || strings.Contains(e.Name(), "delete") {
				left = append(left, e.Name())
			}
		}
		return strings.Join(left, " ")
	})
}

// TestRecreatedTopicWithGroup deletes and recreates a topic that has had several leader epochs,
// while a group is reading it. The committed offsets should be gone, and the group should read the
// new topic from its start.
func TestRecreatedTopicWithGroup(t *testing.T) {
	t.Parallel()
	c := format(t, "offsets.topic.replication.factor=1", "offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0")
	n := start(t, c)
	defer func() { stop(t, n) }()
	ctx := patient(t)
	adm := kadm.NewClient(client(t, n))
	group := client(t, n, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.DisableAutoCommit(), kgo.MetadataMinAge(50*time.Millisecond), kgo.MetadataMaxAge(200*time.Millisecond))
	// round writes records to a new topic and then reads and commits them in the group.
	round := func(name string, records int) {
		t.Helper()
		cl := client(t, n)
		for i := range records {
			if err := cl.ProduceSync(ctx, &kgo.Record{Topic: "t", Value: fmt.Appendf(nil, "%s %d", name, i)}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		for next := 0; next < records; {
			f := group.PollFetches(ctx)
			if ctx.Err() != nil {
				t.Fatalf("%s: %v", name, f.Err())
			}
			f.EachRecord(func(r *kgo.Record) {
				if want := fmt.Sprintf("%s %d", name, next); string(r.Value) != want || r.Offset != int64(next) {
					t.Fatalf("%q at %d, want %q", r.Value, r.Offset, want)
				}
				next++
			})
		}
		if err := group.CommitUncommittedOffsets(ctx); err != nil {
			t.Fatal(err)
		}
	}
	committed := func() string {
		offsets, err := adm.FetchOffsets(ctx, "g")
		if err != nil {
			return err.Error()
		}
		if o, ok := offsets.Lookup("t", 0); ok {
			return fmt.Sprint(o.At)
		}
		return "none"
	}
	if _, err := adm.CreateTopic(ctx, 1, 1, nil, "t"); err != nil {
		t.Fatal(err)
	}
	round("old", 10)
	for range 2 {
		stop(t, n)
		n = start(t, c)
	}
	adm = kadm.NewClient(client(t, n))
	wait.Equal(t, "10", committed)
	if row := metadataOf(t, client(t, n), 12, false, "t"); row.Partitions[0].LeaderEpoch < 3 {
		t.Errorf("leader epoch %d", row.Partitions[0].LeaderEpoch)
	}
	if _, err := adm.DeleteTopics(ctx, "t"); err != nil {
		t.Fatal(err)
	}
	wait.Equal(t, "none", committed)
	if _, err := adm.CreateTopic(ctx, 1, 1, nil, "t"); err != nil {
		t.Fatal(err)
	}
	group.PurgeTopicsFromClient("t") // franz-go never forgets a topic's ID by itself
	group.AddConsumeTopics("t")
	round("new", 3)
	wait.Equal(t, "3", committed)
}

// versionOf returns the versions of a client supporting API key only up to version v.
func versionOf(key, v int16) *kversion.Versions {
	all := kversion.Stable()
	all.SetMaxKeyVersion(key, v)
	return all
}
