package tiersim

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/partition/fetchloop"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/remote"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/replica/replicatest"
	"github.com/highwater/highwater/internal/partition/replication"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/partition/storageloop"
	"github.com/highwater/highwater/internal/partition/tiered"
	"github.com/highwater/highwater/internal/partition/wire"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/sim/diskfault"
	"github.com/highwater/highwater/internal/transport/rpc"
	"github.com/highwater/highwater/internal/vfs"
)

var (
	dirNames = []string{"/a", "/b"}
	dirIDs   = []kafka.UUID{metadatatest.Directory, {7: 78}}
)

type broker struct {
	w            *world
	id           kafka.BrokerID
	disk         *vfs.Mem
	segmentBytes int32
	skips        bool // follower.fetch.last.tiered.offset.enable
	doomed       bool // the power fails soon
	otherStore   bool // it finds no object
	cutOff       bool // it hears of no metadata, and copies nothing
	damaged      bool // a fault has ever hit its segments
	fullUntil    time.Time
	seen         marks
	*process     // nil while it is down
}

type process struct {
	set      *replica.Set
	manager  *remote.Manager
	api      *api.Broker
	copier   *fetchloop.Copier
	copies   *replica.Replica // a repair may open the log again
	follows  replica.Position // when copier was made
	request  []byte           // the copier has sent it ahead
	position remote.Position
	listed   tiered.Catalog // up to position
	upkeep
}

func newDisk() *vfs.Mem {
	disk := vfs.NewMem()
	must(errors.Join(disk.MkdirAll("/a"), disk.MkdirAll("/b"), disk.SyncDir("/")))
	return disk
}

func (b *broker) config(image *metadata.Image, name string) replica.TopicConfig {
	number := func(key string) int64 {
		text, _ := image.ConfigValue(metadata.Resource{Type: metadata.ResourceTopic, Name: name}, key)
		n, _ := strconv.ParseInt(cmp.Or(text, "-1"), 10, 64)
		return n
	}
	c := storage.DefaultConfig()
	c.SegmentBytes, c.SegmentIndexBytes, c.IndexIntervalBytes, c.FileDeleteDelay = b.segmentBytes, 1024, 100, 0
	c.RetentionTime, c.RetentionBytes = storage.Millis(number("retention.ms")), number("retention.bytes")
	c.Tier = storage.TierConfig{Mode: remote.ModeOf(image, name), LocalTime: -1, LocalBytes: number("local.retention.bytes")}
	if c.Tier.Mode == storage.TierOff && b.w.forgotConfigs {
		c.Tier = storage.TierConfig{Mode: storage.TierUnknown}
	}
	return replica.TopicConfig{Log: c, MinISR: 1}
}

func (b *broker) start() {
	w, o := b.w, replicatest.Options(b.w.t, b.id)
	w.log("b%d starts", b.id)
	o.Dirs = nil
	refused := map[kafka.TopicPartition]error{}
	for i, name := range dirNames {
		d, err := storage.OpenDir(name, diskfault.Options(b.disk, b.disk, w.together))
		must(err)
		if b.damaged {
			for tp := range storageloop.ShortLogs([]*storage.Dir{d}) {
				d.RequireRecovery(tp)
			}
		}
		must(d.Begin())
		found, err := d.Partitions()
		must(err)
		for _, p := range found {
			if p.Kind == logfile.Current || p.Kind == logfile.Future {
				if b.damaged {
					b.dateSegments(name + "/" + p.Name)
				}
				l, _, err := d.Open(p, b.config(w.image, p.Partition.Topic).Log, w.now)
				if b.damaged && errors.As(err, new(*logfile.CorruptError)) {
					w.log("b%d refuses %s: %v", b.id, p.Name, err)
					refused[p.Partition] = err
					continue
				}
				must(err)
				require(l.Damage() == nil || b.damaged, "T6: a start finds %v", l.Damage())
			}
		}
		d.Loaded()
		o.Dirs = append(o.Dirs, &replica.Dir{Dir: d, Name: name, ID: dirIDs[i]})
	}
	p := &process{}
	b.process = p
	note := b.note
	replicas, conf := func() *replica.Set { return p.set }, func() *config.Broker { return w.config }
	p.manager = remote.New(remote.Options{
		ID: b.id, Replicas: replicas, Config: conf, Store: store{w, b}, Topic: topic{b}, Partitions: 1, Info: note, Warn: note, RecoveryEpochStep: raft.RecoveryEpochStep,
		AwaitMetadata: func(context.Context) error {
			w.wait()
			b.update()
			return nil
		},
		HoldsDeletions: func(*metadata.Image) bool { return w.held },
		Go:             func(f func(context.Context)) { w.begin(b, f) }, Now: func() time.Time { return w.now }, NewID: w.newID,
	})
	o.Config, o.Remote, o.Alter, o.Unique = b.config, p.manager, b.alter, func() [16]byte { return w.newID() }
	o.Note = func(msg string, _ kafka.TopicPartition, err error) { note(msg, err) }
	o.Moved = func(kafka.TopicPartition, string, string) { note("moved") }
	o.Failed = func(r *replica.Replica, err error) {
		if !b.doomed {
			require(b.damaged && errors.As(err, new(*logfile.CorruptError)), "T6: b%d is offline: %v", b.id, err)
			w.log("b%d is offline: %v", b.id, err)
			r.HandOver()
		}
	}
	o.Assigned = func(tp kafka.TopicIDPartition, dir kafka.DirectoryID, accepted func()) {
		if w.together && tp.TopicID == topicID {
			b.assign(dir)
		}
		if accepted != nil {
			w.begin(b, func(context.Context) { accepted() })
		}
	}
	p.set = replica.NewSet(o)
	for tp, why := range refused {
		p.set.Broken(tp, why)
	}
	if p.set.Start(w.now, w.image); w.together {
		b.startScrub()
	}
	p.api = &api.Broker{ID: b.id, Replicas: replicas, Image: p.set.Image, Config: conf, Sessions: api.NewSessions(100, w.rng), RemoteTimeouts: new(api.RemoteTimeouts), Limits: api.Limits{FetchMaxBytes: 1 << 20}}
	w.check(b)
}

func (b *broker) note(msg string, args ...any) {
	b.w.log("b%d: %s %v", b.id, msg, args)
	if events[msg]++; slices.Contains(args, "the disk is full, and the segment is uploaded") {
		events["deleted early for lack of space"]++
	}
}

func (b *broker) alter(r *replica.Replica, c *replication.ISRChange) {
	w := b.w
	w.begin(b, func(context.Context) {
		response := replica.ISRResponse{Err: kerr.InvalidUpdateVersion}
		if p := w.state(); p.PartitionEpoch == c.PartitionEpoch && p.Leader == b.id {
			for _, m := range c.ISR {
				response.ISR = append(response.ISR, m.ID)
			}
			w.change(sameLeader, response.ISR...)
			response.PartitionEpoch, response.Err = w.state().PartitionEpoch, nil
		}
		r.Altered(w.now, c, response)
	})
}

// update brings the broker up to date, and starts it if it is down.
func (b *broker) update() {
	if w := b.w; b.process == nil {
		b.start()
	} else if b.set.Image() != w.image {
		b.set.Apply(w.now, w.image, metadata.Diff(b.set.Image(), w.image))
		b.set.Configure(w.now, w.image, "t")
		w.check(b)
	}
}

// stop ends the process, with or without a power failure.
func (b *broker) stop(clean bool) {
	w := b.w
	if b.process == nil {
		return
	}
	w.log("b%d stops, clean %v", b.id, clean && !b.doomed)
	for _, j := range slices.Clone(w.jobs) {
		if j.b == b {
			j.stop()
		}
	}
	w.jobs = slices.DeleteFunc(w.jobs, func(j *job) bool { return j.b == b })
	if clean && !b.doomed {
		for _, d := range b.set.Dirs() {
			must(d.Close(1))
		}
	} else {
		b.disk = b.disk.Crash(w.rng)
	}
	if b.process, b.doomed = nil, false; b.id != 4 {
		w.expel(b.id)
	}
}

func (b *broker) powerless() bool {
	return b.doomed && b.disk.SyncDir("/") != nil
}

func (b *broker) replica() (r *replica.Replica) {
	if b.process != nil {
		r, _ = b.set.LookupID(topicID, 0)
	}
	return r
}

// handle returns the body of a response. A handler may only wait if a job has called it. The
// body is empty if the process has ended.
func (b *broker) handle(key, version int16, body []byte) []byte {
	w, process := b.w, b.process
	if process == nil {
		return nil
	}
	r := &rpc.Request{Key: key, Version: version, Body: body, Received: w.now, Now: w.now, Conn: &rpc.Conn{}}
	handlers := map[kmsg.Key]rpc.Handler{kmsg.Fetch: b.api.Fetch, kmsg.ListOffsets: b.api.ListOffsets, kmsg.OffsetForLeaderEpoch: b.api.OffsetForLeaderEpoch}
	for p := handlers[kmsg.Key(key)](r); p != nil; {
		if w.wait(); b.process != process {
			return nil
		}
		if done, _ := p.Done(); done || w.now.After(p.Deadline) {
			r.Now = w.now
			p = p.Resume(r, !done)
		}
	}
	out := r.Response.Buf
	for _, p := range slices.Backward(r.Response.Parts) {
		records := make([]byte, p.Len())
		_, err := p.ReadAt(records, 0)
		require(err == nil || b.doomed, "send records: %v", err)
		p.Release()
		out = slices.Insert(out, p.At, records...)
	}
	return out
}

func (b *broker) ask(req kmsg.Request) (kmsg.Response, error) {
	req.SetVersion(map[int16]int16{1: 12, 2: 11, 23: 4}[req.Key()])
	resp := req.ResponseKind()
	return resp, schema.ReadResponse(resp, b.handle(req.Key(), req.GetVersion(), schema.AppendMessage(nil, req)))
}

// fetch lets a follower make one request.
func (b *broker) fetch() {
	const version = 15
	w, r := b.w, b.replica()
	if r == nil {
		return
	}
	at, ok := r.Position()
	if !ok || w.brokers[at.Leader-1].process == nil {
		return
	}
	send := func(req *wire.FetchRequest) error {
		b.request = req.AppendTo(nil, version)
		return nil
	}
	if b.copier == nil || b.follows.LeaderEpoch != at.LeaderEpoch || b.copies != r {
		b.copies = r
		b.follows, b.request, b.copier = at, nil, fetchloop.NewCopier(&fetchloop.Options{
			ID: b.id, BrokerEpoch: func() kafka.BrokerEpoch { return 200 }, Log: slog.New(slog.NewTextHandler(b, nil)), SkipUploaded: func() bool { return b.skips },
			MaxBytes: 1 << 20, PartitionBytes: 400, Backoff: 200 * time.Millisecond,
		}, at.Leader, send, func(work func(), done func(time.Time)) {
			w.begin(b, func(context.Context) {
				if w.faults > 0 && w.oneIn(4) {
					b.doom(60)
				}
				work()
				done(w.now)
			})
		})
		b.copier.Update(w.now, r, true)
	}
	if b.copier.RetryDelayed(w.now); b.request == nil && b.copier.Due() {
		_ = send(b.copier.Request(w.now))
	}
	if leader, request := w.brokers[at.Leader-1], b.request; request != nil {
		var resp wire.FetchResponse
		b.request = nil
		require(resp.Decode(leader.handle(1, version, request), version, nil), "a malformed response")
		must(b.copier.Answered(w.now, &resp, leader.ask))
		w.check(b)
	}
}

// doom lets the power fail within some calls of the disk, unless that could lose committed records
// in a run without unclean elections.
func (b *broker) doom(calls int) {
	if w := b.w; b.process != nil && !b.doomed && (w.unclean || b.id != 1) {
		b.doomed = true
		b.disk.FailPowerAfter(w.rng.IntN(calls))
	}
}

// Write receives the follower's log.
func (b *broker) Write(line []byte) (int, error) {
	_, text, _ := strings.Cut(string(line), `msg="`)
	msg, _, _ := strings.Cut(text, `"`)
	events[msg]++
	b.w.log("b%d: %s", b.id, strings.TrimSpace(text))
	return len(line), nil
}
