package coordloop

import (
	"fmt"
	"log/slog"
	"maps"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/replica/replicatest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

var t0 = time.UnixMilli(1_700_000_000_000)

const (
	self     = 1
	follower = 2
)

// notes is a shard that stores one number per name.
type notes struct {
	values  map[string]int64
	pending map[kafka.ProducerID]map[string]int64 // of open transactions
	due     time.Time
	ticks   int
}

func newNotes(int32, kafka.LeaderEpoch) *notes {
	return &notes{values: map[string]int64{}, pending: map[kafka.ProducerID]map[string]int64{}}
}

func (n *notes) Replay(r *coordinator.Record, from coordinator.Position) {
	key := r.Key.(*schema.OffsetCommitKey).Group
	if r.Value == nil {
		delete(n.values, key)
		return
	}
	value := r.Value.(*schema.OffsetCommitValue).Offset
	if from.Producer == kafka.NoProducerID {
		n.values[key] = value
		return
	}
	if n.pending[from.Producer] == nil {
		n.pending[from.Producer] = map[string]int64{}
	}
	n.pending[from.Producer][key] = value
}

func (n *notes) EndTransaction(p kafka.ProducerID, _ kafka.ProducerEpoch, committed bool) {
	if committed {
		maps.Copy(n.values, n.pending[p])
	}
	delete(n.pending, p)
}

func (n *notes) Appended(kafka.Offset) {}

func (n *notes) Committed(kafka.Offset) {}

func (n *notes) Loaded(time.Time, *metadata.Image) coordinator.Result { return coordinator.Result{} }

func (n *notes) MetadataChanged(time.Time, *metadata.Image, *metadata.Changes) coordinator.Result {
	return coordinator.Result{}
}

func (n *notes) Tick(time.Time) coordinator.Result {
	n.due = time.Time{}
	n.ticks++
	return coordinator.Result{}
}

func (n *notes) Deadline() time.Time { return n.due }

// note returns the record that sets a name's value. A negative value removes the name.
func note(name string, value int64) coordinator.Record {
	key, v := schema.NewOffsetCommitKey(), schema.NewOffsetCommitValue()
	key.Group, v.Offset = name, value
	if value < 0 {
		return coordinator.Record{Key: key}
	}
	return coordinator.Record{Key: key, Value: v}
}

// set returns an operation that writes values and then responds.
func set(records ...coordinator.Record) Operation[*notes] {
	return func(_ *notes, _ time.Time, call coordinator.Call) coordinator.Result {
		res := coordinator.Answer(call, kmsg.NewPtrOffsetCommitResponse())
		res.Records = records
		return res
	}
}

// get returns an operation that responds with a name's value, in the throttle time.
func get(name string) Operation[*notes] {
	return func(n *notes, _ time.Time, call coordinator.Call) coordinator.Result {
		resp := kmsg.NewPtrOffsetCommitResponse()
		resp.ThrottleMillis = int32(n.values[name])
		return coordinator.Answer(call, resp)
	}
}

// reply is the response to a request.
type reply struct {
	resp kmsg.Response
	err  error
	n    int // number of responses
}

func (a *reply) done(resp kmsg.Response, err error) { a.resp, a.err, a.n = resp, err, a.n+1 }

func (a *reply) String() string {
	switch {
	case a.n == 0:
		return "waits"
	case a.n > 1:
		return fmt.Sprintf("answered %d times", a.n)
	case a.err != nil:
		return a.err.Error()
	}
	return fmt.Sprint(a.resp.(*kmsg.OffsetCommitResponse).ThrottleMillis)
}

// world contains a broker that leads the only partition of __consumer_offsets, with one follower.
type world struct {
	t       testing.TB
	fsys    *memfs.FS
	set     *replica.Set
	delta   *metadata.Delta
	config  replica.TopicConfig
	updated func(*replica.Replica)
	opts    Options[*notes]
}

func newWorld(t testing.TB) *world {
	t.Helper()
	w := &world{t: t, config: replica.TopicConfig{Log: storage.DefaultConfig(), MinISR: 1}, delta: metadatatest.NewDelta(t)}
	w.fsys = memfs.New()
	o := replicatest.Options(t, self)
	o.Dirs = []*replica.Dir{replicatest.Dir(t, w.fsys, "/d", metadatatest.Directory), replicatest.Dir(t, w.fsys, "/e", kafka.DirectoryID{7: 78})}
	o.Config = func(*metadata.Image, string) replica.TopicConfig { return w.config }
	o.Assigned = func(_ kafka.TopicIDPartition, _ kafka.DirectoryID, accepted func()) {
		if accepted != nil {
			accepted()
		}
	}
	o.Following = func(r *replica.Replica) {
		if w.updated != nil {
			w.updated(r)
		}
	}
	o.Note = func(string, kafka.TopicPartition, error) {} // some tests corrupt the log
	w.set = replica.NewSet(o)
	w.opts = Options[*notes]{
		New: newNotes, Topic: kafka.ConsumerOffsetsTopic, Records: schema.LogGroup,
		WriteTimeout: 5 * time.Second, LoadBytes: 200, Logger: slog.New(slog.DiscardHandler),
	}
	return w
}

func (w *world) apply(records ...schema.Record) {
	w.t.Helper()
	metadatatest.Replay(w.t, w.delta, records...)
	image, changes := w.delta.Apply()
	w.set.Apply(t0, image, changes)
}

// create creates the topic and returns this broker's replica.
func (w *world) create() *replica.Replica {
	w.t.Helper()
	w.apply(metadatatest.Topic(1, kafka.ConsumerOffsetsTopic), metadatatest.Partition(1, 0, self, follower))
	r, err := w.set.Lookup(kafka.ConsumerOffsetsTopic, 0)
	if err != nil {
		w.t.Fatal(err)
	}
	return r
}

// lead makes a broker the partition's leader.
func (w *world) lead(broker int32) {
	w.t.Helper()
	r := schema.NewPartitionChangeRecord()
	r.TopicID, r.PartitionID, r.Leader = metadatatest.TopicID(1), 0, broker
	w.apply(r)
}

// replicate makes the follower replicate the whole log.
func (w *world) replicate(r *replica.Replica) {
	w.t.Helper()
	var got replica.Read
	err := r.Read(t0, replica.Reader{Follower: follower, FollowerEpoch: -1}, replica.ReadRequest{
		Offset: r.Log().EndOffset(), MaxBytes: 1, LeaderEpoch: kafka.NoLeaderEpoch, LastFetchedEpoch: kafka.NoLeaderEpoch,
	}, &got)
	if err != nil {
		w.t.Fatal(err)
	}
	got.Records.Release()
}

// runner returns a Runner that has loaded the log.
func (w *world) runner(r *replica.Replica) *Runner[*notes] {
	w.t.Helper()
	_, since := r.LeadsSince()
	run := NewRunner(&w.opts, r, since)
	w.load(run)
	return run
}

func (w *world) load(run *Runner[*notes]) {
	w.t.Helper()
	for {
		done, err := run.Load(t0)
		if err != nil {
			w.t.Fatal(err)
		}
		if done {
			break
		}
	}
	if err := run.Start(t0, metadata.Empty()); err != nil {
		w.t.Fatal(err)
	}
}
