package pairsim

import (
	"cmp"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api"
	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/cluster/standby"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/node/standbyagent"
	"github.com/highwater/highwater/internal/partition/compaction"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/replica/replicatest"
	"github.com/highwater/highwater/internal/partition/replication"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/sim/diskfault"
	"github.com/highwater/highwater/internal/vfs"
)

// cluster is a controller and three brokers.
type cluster struct {
	*world
	name     string
	image    *metadata.Image
	decoded  pair.State // of image
	active   *controller.Controller
	headless bool // the agents can't reach the controller
	racked   bool // it requires replicas in two racks
	restores int  // from older files; each ends all processes, and so their requests
	brokers  []*process
	// changed is called when the role or the step of a switch has changed.
	changed func()
}

// process is one life of a broker.
type process struct {
	*cluster
	id        kafka.BrokerID
	epoch     kafka.BrokerEpoch
	dead      bool
	stalled   bool // it applies no metadata
	damaged   bool // a fault has ever hit its segments
	fullUntil time.Time
	// Until these times, it fetches nothing from the source, and from its own leaders.
	copiesAt, followsAt time.Time
	disk                *vfs.Mem
	set                 *replica.Set
	alters              replica.Alters
	agent               *standbyagent.Agent
	routes              []api.Route
}

func (w *world) newCluster(name string, firstID kafka.BrokerID) *cluster {
	c := &cluster{world: w, name: name, image: metadata.Empty(), changed: func() {}}
	c.newController()
	c.write(controller.Record{Message: &schema.FeatureLevelRecord{Name: metadata.MetadataVersionFeature, FeatureLevel: int16(metadata.LatestProductionVersion)}})
	for i := range kafka.BrokerID(3) {
		p := &process{cluster: c, id: firstID + i, dead: true, disk: newDisk()}
		c.brokers = append(c.brokers, p)
	}
	if c.startAll(); w.together {
		w.repeat(nil, time.Second, c.tick)
	}
	return c
}

func newDisk() *vfs.Mem {
	disk := vfs.NewMem()
	must(cmp.Or(disk.MkdirAll("/d"), disk.SyncDir("/")))
	return disk
}

func (c *cluster) newController() {
	o := controller.Options{ClusterID: c.name, Rand: c.rng, Config: c.config, DeleteTopicEnable: true, SessionTimeout: -1}
	if c.together {
		o.CompareCopies, o.MaxIdleInterval = true, 5*time.Second
	}
	c.active = controller.New(o, c.image, 1, c.image.Provenance().Offset+1, c.now)
}

func (c *cluster) state() pair.State { return c.decoded }

func (c *cluster) write(records ...controller.Record) {
	if len(records) == 0 {
		return
	}
	must(c.active.Apply(c.active.NextOffset(), records, c.now))
	d, before := metadata.NewDelta(c.image), c.state()
	for _, r := range records {
		must(d.Replay(metadata.Provenance{Offset: d.At().Offset + 1, Epoch: 1}, r.Message))
		if b, ok := r.Message.(*schema.RegisterBrokerRecord); ok && before.Role != pair.None {
			// A batch may end just before this record.
			course := standby.CourseOf(d.At().Offset, []standby.Process{{Epoch: kafka.BrokerEpoch(b.BrokerEpoch)}}, pair.Mark{Offset: d.At().Offset - 1})
			require(course == standby.Continues, "the registration of broker %d looks like a fork", b.BrokerID)
		}
	}
	text := pair.Text(c.image)
	if c.image, _ = d.Apply(); pair.Text(c.image) != text {
		c.decoded = pair.Of(c.image)
	}
	if s := c.state(); s.Role != before.Role || s.Switch != before.Switch || s.Ready != before.Ready {
		c.logf("%s is %q: term %d, switch %d, ready %v, epoch %d", c.name, s.Role, s.Term, s.Switch, s.Ready, s.Epoch)
		c.changed()
	}
}

func (c *cluster) decide(req kmsg.Request) kmsg.Response {
	req.SetVersion(req.MaxVersion())
	res, _ := c.active.Handle(controller.Context{Now: c.now}, req)
	c.write(res.Records...)
	return res.Response
}

func (c *cluster) broker(id kafka.BrokerID) *process { return c.brokers[id-c.brokers[0].id] }

func (c *cluster) any() *process { return c.brokers[c.rng.IntN(len(c.brokers))] }

func (c *cluster) serving() (n int) {
	for _, p := range c.brokers {
		if !p.dead && p.set.Serving() {
			n++
		}
	}
	return n
}

func (c *cluster) startAll() {
	for _, p := range c.brokers {
		c.start(p.id)
	}
}

func (c *cluster) killAll() {
	for _, p := range c.brokers {
		p.kill()
	}
}

func (p *process) heartbeat(fence bool) {
	p.active.HeartbeatArrived(p.id, p.epoch, p.now)
	p.decide(&kmsg.BrokerHeartbeatRequest{BrokerID: int32(p.id), BrokerEpoch: int64(p.epoch), CurrentMetadataOffset: p.image.Provenance().Offset, WantFence: fence})
}

// kill ends the process. If the others have everything, the power may fail too.
func (p *process) kill() {
	if p.dead {
		return
	}
	p.logf("broker %d is killed", p.id)
	if p.dead = true; p.inSync() && p.oneIn(2) {
		p.disk = p.disk.Crash(p.rng)
	}
	p.heartbeat(true)
}

func (c *cluster) inSync() bool {
	for t := range c.image.Topics() {
		for _, p := range t.Partitions() {
			if len(p.ISR) < len(c.brokers) {
				return false
			}
		}
	}
	return true
}

const deleteRetention = 3 * time.Second

func (c *cluster) configOf(image *metadata.Image, topic string) replica.TopicConfig {
	l := storage.DefaultConfig()
	l.SegmentBytes, l.SegmentIndexBytes, l.DeleteRetention, l.Compact, l.Delete = 4000, 1024, deleteRetention, topic == table, topic != table
	if ms, ok := image.ConfigValue(metadata.Resource{Type: metadata.ResourceTopic, Name: topic}, "delete.retention.ms"); ok {
		l.DeleteRetention, _ = time.ParseDuration(ms + "ms")
	}
	return replica.TopicConfig{Log: replica.HoldForPair(l, c.state().Role), MinISR: 1}
}

func (c *cluster) start(id kafka.BrokerID) {
	if !c.broker(id).dead {
		return
	}
	c.logf("broker %d starts", id)
	old := c.broker(id)
	p := &process{cluster: c, id: id, disk: old.disk, damaged: old.damaged, fullUntil: old.fullUntil}
	c.brokers[id-c.brokers[0].id] = p
	dir, refused := p.load()
	var rack *string
	if c.together {
		rack = new([]string{"a", "a", "b"}[id-c.brokers[0].id])
	}
	resp := c.decide(&kmsg.BrokerRegistrationRequest{
		BrokerID: int32(id), ClusterID: c.name, IncarnationID: c.id(), LogDirs: [][16]byte{dir.ID}, PreviousBrokerEpoch: -1, Rack: rack,
		Listeners: []kmsg.BrokerRegistrationRequestListener{{Name: "L", Host: "host", Port: uint16(id)}},
		Features:  []kmsg.BrokerRegistrationRequestFeature{{Name: metadata.MetadataVersionFeature, MaxSupportedVersion: 99}, {Name: safeguard.Feature.Name, MaxSupportedVersion: 1}},
	}).(*kmsg.BrokerRegistrationResponse)
	must(kerr.ForCode(resp.ErrorCode))
	p.epoch = kafka.BrokerEpoch(resp.BrokerEpoch)
	replicas := func() *replica.Set { return p.set }
	p.agent = standbyagent.New(standbyagent.Options{
		ID: id, Cluster: c.name, Replicas: replicas, Registered: func() kafka.BrokerEpoch { return p.epoch },
		Review:  func() { p.set.ReviewRole(c.now) },
		Network: p, Now: func() time.Time { return c.now }, NewID: c.id, Log: slog.New(slog.DiscardHandler),
	})
	o := replicatest.Options(c.t, id)
	o.Dirs, o.Config, o.Alter, o.Withheld = []*replica.Dir{dir}, c.configOf, p.alters.Add, p.agent.Withheld
	o.Unique = func() [16]byte { return c.id() }
	o.Note = func(text string, tp kafka.TopicPartition, err error) {
		c.logf("broker %d, %v: %s: %v", id, tp, text, err)
	}
	o.Failed = func(r *replica.Replica, err error) {
		require(p.explains(err), "%v fails on broker %d: %v", r.Partition(), id, err)
		r.HandOver()
	}
	if c.together {
		o.Assigned = p.assign
	}
	o.Removed = func(d *storage.Dir, name string, _ time.Duration) { must(d.RemovePartition(name)) }
	p.set = replica.NewSet(o)
	for tp, why := range refused { // in any order
		p.set.Broken(tp, why)
	}
	b := &api.Broker{ID: id, Replicas: replicas, Image: p.set.Image, Sessions: api.NewSessions(c.rng.IntN(3)*500, c.rng), Limits: api.Limits{FetchMaxBytes: 1000 << c.rng.IntN(5)}}
	p.routes = b.Signposted([]api.Route{{Key: kmsg.Fetch.Int16(), Handle: b.Fetch}, {Key: kmsg.ListOffsets.Int16(), Handle: b.ListOffsets}})
	p.set.Start(c.now, c.image)
	p.agent.Apply(c.image, true)
	p.heartbeat(false)
	p.run()
}

// unlocked is a disk whose lock doesn't outlive a killed process.
type unlocked struct{ *vfs.Mem }

func (unlocked) Lock(string) (vfs.Unlocker, error) { return vfs.NewMem().Lock("/lock") }

// explains reports whether injected damage can be the reason for an error.
func (p *process) explains(err error) bool {
	return p.damaged && errors.As(err, new(*logfile.CorruptError))
}

func (p *process) load() (_ *replica.Dir, refused map[kafka.TopicPartition]error) {
	dir, err := storage.OpenDir("/d", diskfault.Options(unlocked{p.disk}, p.disk, p.together))
	must(err)
	refused = map[kafka.TopicPartition]error{}
	must(dir.Begin())
	found, err := dir.Partitions()
	must(err)
	for _, x := range found {
		if x.Kind == logfile.Current {
			_, _, err := dir.Open(x, p.configOf(p.image, strings.Split(x.Name, "-")[0]).Log, p.now)
			if err != nil && strings.Contains(err.Error(), "there is no room to keep") {
				p.disk.SetCapacity(0) // as the error advises
				_, _, err = dir.RepairQueue().Reopen(x.Partition, p.configOf(p.image, x.Partition.Topic).Log, p.now)
			}
			if require(err == nil || p.explains(err), "%v", err); err != nil {
				refused[x.Partition] = err
			}
		}
	}
	dir.Loaded()
	return &replica.Dir{Dir: dir, Name: "/d", ID: kafka.DirectoryID{0: 1, 15: byte(p.id)}}, refused
}

func (p *process) run() {
	if p.together {
		p.tend()
	}
	p.repeat(p, 150*time.Millisecond, p.update)
	p.repeat(p, time.Second, func() { p.agent.Watch() })
	p.repeat(p, time.Second, p.agent.Drive)
	p.repeat(p, 300*time.Millisecond, p.alter)
	p.repeat(p, 300*time.Millisecond, p.follow)
	copiers := map[kafka.BrokerID]bool{}
	p.repeat(p, time.Second, func() {
		for _, b := range p.agent.Sources() {
			if !copiers[b.ID] {
				c := p.agent.NewCopier(b.ID, p.fetch)
				p.repeat(p, 600*time.Millisecond, func() {
					if p.now.After(p.copiesAt) {
						c.Step()
					}
				})
			}
			copiers[b.ID] = true
		}
	})
}

func (p *process) update() {
	image := p.image
	if image == p.set.Image() || p.stalled {
		return
	}
	p.travel()
	p.set.Apply(p.now, image, metadata.Diff(p.set.Image(), image))
	for _, name := range p.set.Names() {
		p.set.Configure(p.now, image, name)
	}
	p.agent.Apply(image, true)
}

func (p *process) replicas() []*replica.Replica {
	return slices.SortedFunc(slices.Values(p.set.All()), func(a, b *replica.Replica) int {
		return cmp.Or(cmp.Compare(a.Partition().Topic, b.Partition().Topic), cmp.Compare(a.Partition().Partition, b.Partition().Partition))
	})
}

func (p *process) alter() {
	for _, r := range p.replicas() {
		r.Tick(p.now)
	}
	if q := p.alters.Next(); q != nil {
		p.travel()
		resp := p.decide(&kmsg.AlterPartitionRequest{BrokerID: int32(p.id), BrokerEpoch: int64(p.epoch), Topics: q.Topics})
		q.Answered(p.now, resp.(*kmsg.AlterPartitionResponse), nil)
		p.alters.Resume()
	}
}

// follow fetches once for each follower. Errors make it try again, as in package fetchloop.
func (p *process) follow() {
	var responses []func() error
	for _, r := range p.replicas() {
		at, ok := r.Position()
		if !ok || p.broker(at.Leader).dead || p.now.Before(p.followsAt) {
			continue
		}
		leader, err := p.broker(at.Leader).set.LookupID(r.TopicID(), r.Partition().Partition)
		if err != nil {
			continue
		}
		var out replica.Read
		err = leader.Read(p.now, replica.Reader{Follower: p.id, FollowerEpoch: p.epoch}, replica.ReadRequest{
			Offset: at.Offset, MaxBytes: 4000, MinOneBatch: true, LeaderEpoch: at.LeaderEpoch, LastFetchedEpoch: at.LastEpoch, LogStart: at.LogStart,
		}, &out)
		switch start, end := leader.Log().LogStartOffset(), leader.Log().EndOffset(); {
		case errors.Is(err, kerr.OffsetOutOfRange):
			responses = append(responses, func() error { return r.TakeLeaderRange(p.now, at, start, end) })
		case out.Diverging:
			responses = append(responses, func() error {
				_, err := r.TruncateDiverging(p.now, at, replication.EpochEnd{Epoch: out.DivergingEpoch, End: out.DivergingEnd})
				return err
			})
		case err == nil:
			f := replica.Fetched{Records: bytesOf(&out.Records), HighWatermark: out.HighWatermark, LogStart: out.LogStart}
			responses = append(responses, func() error { return r.AppendFetched(p.now, at, f) })
		}
	}
	p.travel()
	for _, apply := range responses {
		_ = apply()
	}
}

// leader returns nil unless the partition's leader runs and knows that it leads.
func (c *cluster) leader(topic string, n int32) *replica.Replica {
	t := c.image.Topic(topic)
	if t == nil {
		return nil
	}
	if p, ok := t.Partition(n); ok && p.Leader != kafka.NoBroker {
		if r, err := c.broker(p.Leader).set.LookupID(t.ID, n); err == nil {
			if leads, epoch := r.Leads(); leads && epoch == p.LeaderEpoch {
				return r
			}
		}
	}
	return nil
}

// clean compacts the table on all replicas.
func (c *cluster) clean() {
	cleaner, err := compaction.NewCleaner(compaction.Options{DedupeBytes: 1 << 14, LoadFactor: 0.9})
	must(err)
	for _, p := range c.brokers {
		r, err := p.set.Lookup(table, 0)
		must(err)
		_, err = r.Log().Seal(c.now)
		must(err)
		dirty, err := r.Log().CleanRange(c.now)
		if must(err); dirty.CleanableBytes > 0 {
			_, err = cleaner.Clean(r.Log(), dirty, c.now)
			must(cmp.Or(err, r.Log().Dir().Checkpoints().WriteCleanedOffsets()))
		}
	}
}

func copyDisk(from *vfs.Mem) *vfs.Mem {
	to := vfs.NewMem()
	var walk func(dir string)
	walk = func(dir string) {
		entries, err := from.List(dir)
		must(cmp.Or(err, to.MkdirAll(dir)))
		for _, e := range entries {
			name := dir + "/" + e.Name()
			if e.IsDir() {
				walk(name)
				continue
			}
			b, err := from.ReadFile(name, 1<<30)
			must(err)
			f, err := to.Create(name)
			must(err)
			_, err = f.WriteAt(b, 0)
			must(cmp.Or(err, f.Sync(), f.Close()))
		}
		must(to.SyncDir(dir))
	}
	walk("/d")
	must(to.SyncDir("/"))
	return to
}
