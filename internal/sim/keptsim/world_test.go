package keptsim

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/coordinatortest"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/replica/replicatest"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/vfs"
)

func require(ok bool, format string, args ...any) {
	if !ok {
		panic(fmt.Sprintf(format, args...))
	}
}

func must(err error) { require(err == nil, "%v", err) }

// world is a controller, three brokers and a group coordinator. Each has its own image.
type world struct {
	t       *testing.T
	rng     *rand.Rand
	now     time.Time
	config  *config.Broker
	image   *metadata.Image
	active  *controller.Controller
	brokers []*broker
	groups  *coordinatortest.Runner[*group.Shard]
	seen    *metadata.Image // by groups
}

func newWorld(t *testing.T, seed uint64) *world {
	c, err := config.NewBroker(config.NewProperties(map[string]string{
		"process.roles": "controller", "node.id": "9", "listeners": "C://:9093", "controller.listener.names": "C",
		"controller.quorum.voters": "9@localhost:9093", "offsets.retention.minutes": "60",
	}))
	must(err)
	w := &world{t: t, rng: rand.New(rand.NewPCG(seed, 0)), config: c}
	w.image, _ = metadatatest.NewDelta(t).Apply()
	w.groups, w.seen = coordinatortest.New(t, schema.LogGroup, w.image, func() *group.Shard {
		return group.New(group.Options{Config: func() *config.Broker { return c }})
	}), w.image
	w.now = w.groups.Now
	w.newController()
	for id := int32(1); id <= 3; id++ {
		r := schema.NewRegisterBrokerRecord()
		r.BrokerID, r.BrokerEpoch, r.Fenced, r.LogDirs = id, 200, false, []kafka.UUID{metadatatest.Directory}
		r.Features = []schema.RegisterBrokerRecordBrokerFeature{{Name: safeguard.Feature.Name, MaxSupportedVersion: 1}}
		w.write(controller.Record{Message: r})
		b := &broker{w: w, id: kafka.BrokerID(id), disk: vfs.NewMem()}
		must(b.disk.MkdirAll("/d"))
		must(b.disk.SyncDir("/"))
		w.brokers = append(w.brokers, b)
		b.start()
	}
	return w
}

func (w *world) oneIn(n int) bool { return w.rng.IntN(n) == 0 }

func (w *world) newController() {
	w.active = controller.New(controller.Options{Rand: w.rng, Config: w.config, DeleteTopicEnable: true}, w.image, 1, w.image.Provenance().Offset+1, w.now)
}

func (w *world) write(records ...controller.Record) {
	must(w.active.Apply(w.active.NextOffset(), records, w.now))
	d := metadata.NewDelta(w.image)
	for _, r := range records {
		must(d.Replay(metadata.Provenance{Offset: d.At().Offset + 1, Epoch: 1, Timestamp: w.now.UnixMilli()}, r.Message))
	}
	w.image, _ = d.Apply()
}

func (w *world) set(key, value string) {
	w.write(controller.Record{Message: &schema.ConfigRecord{ResourceType: int8(metadata.ResourceBroker), Name: key, Value: &value}})
}

func (w *world) ask(req kmsg.Request) kmsg.Response {
	if w.oneIn(4) {
		w.newController()
	}
	req.SetVersion(req.MaxVersion())
	res, _ := w.active.Handle(controller.Context{Now: w.now}, req)
	w.write(res.Records...)
	return res.Response
}

func (w *world) create(name, retention string) kafka.TopicID {
	out := w.ask(&kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: 1, ReplicationFactor: 3,
		Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "retention.ms", Value: &retention}}}}}).(*kmsg.CreateTopicsResponse).Topics[0]
	require(out.ErrorCode == 0, "create %s: error %d", name, out.ErrorCode)
	return out.TopicID
}

func (w *world) delete(id kafka.TopicID) int16 {
	return w.ask(&kmsg.DeleteTopicsRequest{Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: id}}}).(*kmsg.DeleteTopicsResponse).Topics[0].ErrorCode
}

// pass lets time pass for the controller.
func (w *world) pass(d time.Duration) {
	w.now = w.now.Add(d)
	for at := w.active.Deadline(); !at.IsZero() && !at.After(w.now); at = w.active.Deadline() {
		w.write(w.active.Tick(w.now).Records...)
	}
}

// informGroups brings the coordinator up to date. It may be loaded again instead.
func (w *world) informGroups() {
	if w.oneIn(3) {
		w.groups.SetImage(w.image, new(metadata.Changes))
		w.groups.Restart()
	} else {
		w.groups.SetImage(w.image, metadata.Diff(w.seen, w.image))
	}
	w.seen = w.image
}

func (w *world) commit(name string, id kafka.TopicID, offset int64) {
	w.informGroups()
	must(w.groups.Do(func(s *group.Shard, now time.Time, call coordinator.Call) coordinator.Result {
		return s.OffsetCommit(now, call, &kmsg.OffsetCommitRequest{Version: 9, Group: "g", Generation: -1, RetentionTimeMillis: -1,
			Topics: []kmsg.OffsetCommitRequestTopic{{Topic: name, TopicID: id, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset}}}}})
	}).Err)
}

// commits returns the group's offsets by topic.
func (w *world) commits() map[string]int64 {
	w.informGroups()
	all := map[string]int64{}
	for _, t := range w.groups.Do(func(s *group.Shard, _ time.Time, call coordinator.Call) coordinator.Result {
		return s.OffsetFetch(call, &kmsg.OffsetFetchRequestGroup{Group: "g", MemberEpoch: -1}, true)
	}).Response.(*kmsg.OffsetFetchResponse).Groups[0].Topics {
		require(kafka.CheckTopicName(t.Topic) == "", "OffsetFetch lists %s", t.Topic)
		all[t.Topic] = t.Partitions[0].Offset
	}
	return all
}

type broker struct {
	w    *world
	id   kafka.BrokerID
	disk *vfs.Mem
	dir  *replica.Dir
	set  *replica.Set // nil while it is down
}

func (b *broker) start() {
	w, c := b.w, storage.DefaultConfig()
	c.SegmentBytes, c.SegmentIndexBytes = 600, 1024
	b.dir = replicatest.Dir(w.t, b.disk, "/d", metadatatest.Directory)
	must(b.dir.Begin())
	found, err := b.dir.Partitions()
	must(err)
	for _, p := range found {
		if p.Kind == logfile.Deleted {
			must(b.dir.RemovePartition(p.Name))
		} else if p.Kind == logfile.Current {
			_, _, err := b.dir.Open(p, c, w.now)
			must(err)
		}
	}
	b.dir.Loaded()
	o := replicatest.Options(w.t, b.id)
	o.Dirs, o.HoldsDeletions, o.Note = []*replica.Dir{b.dir}, controller.HoldsDeletions, func(string, kafka.TopicPartition, error) {}
	o.Config = func(*metadata.Image, string) replica.TopicConfig { return replica.TopicConfig{Log: c, MinISR: 1} }
	o.Removed = func(d *storage.Dir, name string, _ time.Duration) { _ = d.RemovePartition(name) }
	o.Unique = func() [16]byte { return [16]byte(fmt.Appendf(nil, "%016x", w.rng.Uint64())) }
	b.set = replica.NewSet(o)
	b.set.Start(w.now, w.image)
}

// update brings the broker up to date, if it runs.
func (b *broker) update() {
	if b.set != nil {
		b.set.Apply(b.w.now, b.w.image, metadata.Diff(b.set.Image(), b.w.image))
	}
}

// run starts or updates the broker.
func (b *broker) run() {
	if b.update(); b.set == nil {
		b.start()
	}
}

func (b *broker) stop() {
	if b.set != nil {
		must(b.dir.Close(1))
		b.set = nil
	}
}

// crash cuts the power at some point of an update, or after it.
func (b *broker) crash() {
	b.disk.FailPowerAfter(b.w.rng.IntN(1 << b.w.rng.IntN(8)))
	b.update()
	b.disk, b.set = b.disk.Crash(b.w.rng), nil
}

// fill fills the disk until it has given up its kept logs.
func (b *broker) fill() {
	require(b.dir.Kept().GiveUpOldest() == nil, "a disk with free space gave up a log")
	b.dir.Space().SetFull(true)
	var last int64
	for range b.dir.Kept().Topics() {
		erased := b.dir.Kept().GiveUpOldest()
		require(erased != nil && erased[0].Deleted >= last, "a full disk gave up %v", erased)
		last = erased[0].Deleted
	}
	b.dir.Space().SetFull(false)
	must(b.disk.SyncDir("/d"))
}

// deleted returns the -delete directories.
func (b *broker) deleted() (paths []string) {
	entries, err := b.disk.List("/d")
	must(err)
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), logfile.DeleteDirSuffix) {
			paths = append(paths, "/d/"+e.Name())
		}
	}
	return paths
}

// loseSegments removes a segment of each kept log, like an older release that was interrupted.
func (b *broker) loseSegments() {
	b.stop()
	for _, path := range b.deleted() {
		_ = b.disk.Remove(path + "/" + logfile.SegmentName(0, logfile.LogSuffix)) // it may have none
	}
}
