package replay

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/highwatertest"
	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/backup/backuploop"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// fixture has a stored log, and a node to restore it into. It is the network too.
type fixture struct {
	t       *testing.T
	cluster *highwatertest.Cluster
	network backup.Network
	point   backup.Point
	log     backup.Log
	resume  bool
	batches []record.Batch
	// after is called when a request has succeeded. Its error replaces the response.
	after func(kmsg.Key) error
}

func newFixture(t *testing.T, configs ...string) *fixture {
	t.Parallel()
	login, err := backuploop.NewLogin(nil, nil)
	must.Succeed(t, err)
	n := backuploop.NewNetwork(t.Context(), login, "")
	t.Cleanup(n.Close)
	f := &fixture{t: t, cluster: highwatertest.Start(t), network: n}
	of := metadata.Config{Resource: metadata.Resource{Type: metadata.ResourceTopic, Name: "old"}}
	for _, c := range configs {
		key, value, _ := strings.Cut(c, "=")
		of.Entries = append(of.Entries, metadata.ConfigEntry{Name: key, Value: value})
	}
	f.point.Access = backup.AccessOpen
	f.point.Catalog = describe.Catalog{Topics: []describe.Topic{{Name: "old", Factor: 3, Leaders: make([]describe.Leader, 1)}}, Configs: []metadata.Config{of}}
	return f
}

func (f *fixture) Request(address string, req kmsg.Request, timeout time.Duration) (kmsg.Response, error) {
	resp, err := f.network.Request(address, req, timeout)
	if err == nil && f.after != nil {
		err = f.after(kmsg.Key(req.Key()))
	}
	return resp, err
}

func (f *fixture) Read(_ context.Context, _ func(*backup.Log) kafka.Offset, each func([]archive.Chunk) error) error {
	for some := range slices.Chunk(f.batches, 2) {
		if err := each([]archive.Chunk{{Log: &f.log, Batches: slices.Concat(some...)}}); err != nil {
			return err
		}
	}
	return nil
}

// write stores a batch from 1970. With a producer, it is part of a transaction.
func (f *fixture) write(producer kafka.ProducerID, values ...string) {
	o := record.DefaultBatchOptions(f.log.End)
	o.Codec = codec.Gzip
	if producer > 0 {
		o.ProducerID, o.ProducerEpoch, o.BaseSequence, o.Transactional = producer, 0, 0, true
	}
	builder := record.NewBuilder(o)
	for _, v := range values {
		builder.Append(1000, nil, []byte(v))
	}
	b, err := builder.Build()
	must.Succeed(f.t, err)
	f.batches, f.log.End = append(f.batches, b), b.NextOffset()
}

func (f *fixture) end(producer kafka.ProducerID, marker record.ControlType) {
	f.batches = append(f.batches, record.MarkerBatch(f.log.End, 0, 1000, producer, 0, record.Marker{Type: marker}))
	f.log.End++
}

func (f *fixture) plan() *Plan {
	f.t.Helper()
	p, err := f.tryPlan()
	must.Succeed(f.t, err)
	return p
}

func (f *fixture) tryPlan() (*Plan, error) {
	ctx := f.t.Context()
	p, err := NewPlan(ctx, Options{Network: f, Runtime: backuploop.NewRuntime(ctx), Bootstrap: f.cluster.Brokers(), Point: &f.point, Topic: "old", As: "new", Resume: f.resume})
	must.Succeed(f.t, err)
	return p, p.Scan(ctx, f, func(int64) {})
}

func (f *fixture) run(p *Plan) error { return p.Run(f.t.Context(), func(int64) {}) }

// expect appends a record to the new topic, and checks the values before it.
func (f *fixture) expect(want ...string) {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(f.t.Context(), wait.Patience)
	defer cancel()
	c, err := kgo.NewClient(kgo.SeedBrokers(f.cluster.Brokers()...), kgo.ConsumeTopics("new"), kgo.FetchMaxWait(100*time.Millisecond))
	must.Succeed(f.t, err)
	defer c.Close()
	must.Succeed(f.t, c.ProduceSync(ctx, &kgo.Record{Topic: "new", Value: []byte("end")}).FirstErr())
	var got []string
	for !slices.Contains(got, "end") {
		fetches := c.PollFetches(ctx)
		must.Succeed(f.t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	if !slices.Equal(got[:len(got)-1], want) {
		f.t.Fatalf("got %.20q, want %.20q", got, want)
	}
}

func TestOnlyCommittedRecords(t *testing.T) {
	f := newFixture(t)
	f.log.Start = 1
	f.write(1, "deleted", "a")
	f.write(2, "aborted")
	f.write(0, "b")
	f.end(1, record.Commit)
	f.write(2, "aborted", "aborted")
	f.write(1, "aborted")
	f.end(2, record.Abort)
	f.write(2, "c")
	f.end(1, record.Abort)
	f.end(2, record.Commit)
	f.end(2, record.Abort)
	f.write(2, "open")
	p := f.plan()
	must.Succeed(t, f.run(p))
	f.expect("a", "b", "c")
	if p.Records != 3 || p.Aborted != 5 {
		t.Errorf("the plan has %d records, and %d aborted ones", p.Records, p.Aborted)
	}
}

// Each response is lost, and the broker then restarts. So it forgets a producer of old records.
func TestLostResponses(t *testing.T) {
	f := newFixture(t)
	values := []string{"a", "b", "c", "d"}
	for _, v := range values {
		f.write(0, v)
	}
	lost := 0
	f.after = func(key kmsg.Key) error {
		if key != kmsg.Produce || lost == 3 {
			return nil
		}
		lost++
		return errors.Join(errors.New("lost"), f.cluster.Restart(1))
	}
	must.Succeed(t, f.run(f.plan()))
	f.expect(values...)
}

func TestResume(t *testing.T) {
	f := newFixture(t)
	f.resume = true
	f.write(1, "aborted")
	f.write(0, "a", "b")
	f.end(1, record.Abort)
	f.write(0, "c")
	f.write(0, "d", "e")
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	err := f.plan().Run(ctx, func(records int64) {
		if records == 2 {
			interrupt()
		}
	})
	p := f.plan()
	if err == nil || p.Present != 2 {
		t.Fatalf("%d records are present after: %v", p.Present, err)
	}
	must.Succeed(t, f.run(p))
	f.expect("a", "b", "c", "d", "e")

	for _, why := range []string{"it has more records", "ends with another record"} { // expect has written one
		if _, err := f.tryPlan(); !errors.Is(err, ErrNotResumable) || !strings.Contains(err.Error(), why) {
			t.Error(err)
		}
		f.write(0, "f")
	}
}

func TestResumeRefusesEmptyTopic(t *testing.T) {
	f := newFixture(t)
	must.Succeed(t, f.run(f.plan()))
	f.write(0, "a")
	f.resume = true
	if _, err := f.tryPlan(); !errors.Is(err, ErrNotResumable) {
		t.Error(err)
	}
}

// chunkList gives one chunk after another.
type chunkList []archive.Chunk

func (l chunkList) Read(_ context.Context, _ func(*backup.Log) kafka.Offset, each func([]archive.Chunk) error) error {
	for _, c := range l {
		if err := each([]archive.Chunk{c}); err != nil {
			return err
		}
	}
	return nil
}

// A log has forked twice between two points. Its dropped copies share their first record.
func TestDroppedCopiesFollowEachOther(t *testing.T) {
	f, ctx := newFixture(t), t.Context()
	f.point.Logs = []backup.Log{{Topic: "old"}, {Topic: "old"}}
	for _, v := range []string{"shared", "first", "second"} {
		f.write(0, v)
	}
	first, second := &f.point.Logs[0], &f.point.Logs[1]
	chunks := chunkList{{Log: first, Batches: f.batches[0]}, {Log: second, Batches: f.batches[0]}, {Log: first, Batches: f.batches[1]}, {Log: second, Batches: f.batches[2]}}
	p, err := NewPlan(ctx, Options{Network: f, Runtime: backuploop.NewRuntime(ctx), Bootstrap: f.cluster.Brokers(), Point: &f.point, Topic: "old", As: "new"})
	must.Succeed(t, err)
	must.Succeed(t, p.Scan(ctx, chunks, func(int64) {}))
	must.Succeed(t, f.run(p))
	f.expect("shared", "first", "shared", "second")
	if !strings.Contains(fmt.Sprint(p.Notes), "repeated") {
		t.Errorf("the notes are %q", p.Notes)
	}
}

func TestOtherWriter(t *testing.T) {
	f := newFixture(t)
	for range 3 {
		f.write(0, "a")
	}
	err := f.plan().Run(t.Context(), func(records int64) {
		if records == 2 {
			f.expect("a", "a")
		}
	})
	if !errors.Is(err, ErrOtherWriter) {
		t.Fatal(err)
	}
}

func TestNameIsTakenAfterThePlan(t *testing.T) {
	f := newFixture(t)
	f.write(0, "a")
	first, second := f.plan(), f.plan()
	f.after = func(key kmsg.Key) error { return map[kmsg.Key]error{kmsg.CreateTopics: errors.New("lost")}[key] }
	if err := f.run(first); !errors.Is(err, ErrMayExist) {
		t.Fatal(err)
	}
	f.after = nil
	if err := f.run(second); !errors.Is(err, ErrExists) {
		t.Fatal(err)
	}
	f.expect()
}

func TestConfigs(t *testing.T) {
	f := newFixture(t, "cleanup.policy=compact", "max.message.bytes=200", "min.insync.replicas=2", "message.timestamp.before.max.ms=3600000",
		"message.downconversion.enable=3.0", "remote.storage.enable=true", "leader.replication.throttled.replicas=*")
	f.point.Catalog.Defaults = map[string]string{"log.retention.ms": "5", "log.retention.bytes": "-1", "log.cleaner.min.compaction.lag.ms": "7"}
	var large strings.Builder
	for i := range 1000 {
		fmt.Fprint(&large, i*i)
	}
	f.write(0, "no key", large.String())
	p := f.plan()
	must.Succeed(t, f.run(p))
	must.Succeed(t, p.Finish(t.Context()))
	f.expect("no key", large.String())
	want := map[string]string{
		"cleanup.policy": "compact", "max.message.bytes": "200", "min.insync.replicas": "1", "message.timestamp.before.max.ms": "3600000", "retention.ms": "5",
		"min.compaction.lag.ms": "7",
	}
	if !maps.Equal(p.Configs.Final, want) || len(p.Notes) != 4 {
		t.Errorf("configs %v, notes %q", p.Configs.Final, p.Notes)
	}
	if got := fmt.Sprint(p.Configs.Release()); got != "{map[cleanup.policy:compact retention.ms:5] [retention.bytes]}" {
		t.Error(got)
	}
}
