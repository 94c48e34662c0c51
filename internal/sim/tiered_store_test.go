package sim

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/tiered"
	"github.com/highwater/highwater/internal/tiered/remote"
)

// remoteTier is the store and the catalogue's topic of a cluster. Both are models. They fail, hang,
// and carry out requests that have timed out.
type remoteTier struct {
	director
	c *RaftCluster

	failOneIn     int      // of the calls; 0 means none
	late          []func() // requests that have timed out, and may still take effect
	storeDown     bool
	catalogDown   bool // it can't be read
	uploadTime    time.Duration
	otherStore    *raftNode // it finds no object
	held          bool      // the metadata may be too old for deletions
	slowDeletions bool      // their first records time out, and arrive later

	objects    map[kafka.UUID]*object
	uploads    map[kafka.UUID][]record.Batch // also the failed and the deleted ones
	lost       map[kafka.UUID]bool           // the store has lost their objects
	bucketGone bool
	heartbeats map[kafka.BrokerID]tiered.Heartbeat
	isCopy     bool // the heartbeats have shown another history, and nobody has taken the bucket over
	wasCopy    bool
	garbled    bool            // no heartbeat can be read
	refused    *tiered.Segment // each request for it fails
	catalog    [][]byte
	catalogID  kafka.TopicID
	listed     tiered.Catalog
	clients    map[*raftNode]*tierClient
	// changed is called after each record of the catalogue. A segment is nil if it isn't listed.
	changed func(before, after *tiered.Segment)
}

// object is an uploaded segment.
type object struct {
	manifest tiered.Segment
	log      []byte
	parts    [tiered.Parts][]byte
	late     bool // it has arrived after its deletion began
	damaged  bool // when it was uploaded
	rotten   bool
}

func tieredProperties() map[string]string {
	return map[string]string{"remote.log.storage.system.enable": "true", "remote.log.manager.task.interval.ms": "500"}
}

// addRemoteTier gives tiered storage to all brokers that start from now on.
func addRemoteTier(c *RaftCluster) *remoteTier {
	t := &remoteTier{
		director: director{c.w, c.w.Rand("store")}, c: c, catalogID: c.w.UUID("store"),
		objects: map[kafka.UUID]*object{}, uploads: map[kafka.UUID][]record.Batch{}, clients: map[*raftNode]*tierClient{},
	}
	t.lost, t.heartbeats = map[kafka.UUID]bool{}, map[kafka.BrokerID]tiered.Heartbeat{}
	t.changed = func(_, _ *tiered.Segment) {}
	t.failOneIn = 8 << t.rand.IntN(5)
	c.data.newTier = t.newManager
	t.begin(t.forever(4*time.Second, func() {
		if !t.slowDeletions {
			t.arrive()
		}
	}))
	return t
}

// newManager does the work of package tieredloop for one process.
func (t *remoteTier) newManager(b *broker) *remote.Manager {
	if b.n.lacksStore {
		return nil
	}
	k, log := &tierClient{remoteTier: t, n: b.n, found: map[kafka.UUID]bool{}}, b.notes()
	t.clients[b.n] = k
	m := remote.New(remote.Options{
		ID: b.n.id, Config: t.c.data.config, Store: storeClient{k}, Topic: catalogClient{k}, Partitions: 1,
		Reads: t.readOptions(), Await: t.awaitEnd,
		Now: b.n.clock, Info: log.Info, Warn: log.Warn, RecoveryEpochStep: raft.RecoveryEpochStep,
		Replicas:       func() *replica.Set { return b.replicas },
		HoldsDeletions: func(*metadata.Image) bool { return t.held },
		Cluster:        func() string { return "" },
		MetadataTime:   func(offset kafka.Offset) int64 { return b.n.replica.TimestampAt(offset) },
		NewID:          func() kafka.UUID { return t.UUID("segments") },
		Sleep:          func(_ context.Context, d time.Duration) error { t.sleep(d); return nil },
		Go:             func(f func(context.Context)) { b.begin(func() { f(context.Background()) }) },
		AwaitMetadata: func(context.Context) error {
			goal := t.c.data.newest.Provenance().Offset
			for t.travel(); b.image.Provenance().Offset < goal; {
				t.sleep(remote.TickInterval)
			}
			return nil
		},
	})
	b.begin(t.forever(4*remote.TickInterval, m.Tick))
	return m
}

// travel lets anything else happen. Now and then it hangs.
func (t *remoteTier) travel() {
	t.sleep(t.upTo(20 * time.Millisecond))
	if t.oneIn(6*t.failOneIn) && t.strikes("store-hangs") {
		for end := t.Now.Add(t.upTo(20 * time.Second)); t.failOneIn > 0 && t.Now.Before(end); {
			t.sleep(500 * time.Millisecond)
		}
	}
}

// call carries out a request, unless it fails. It may take effect all the same, also much later.
func (t *remoteTier) call(effect func()) error {
	t.travel()
	if t.oneIn(t.failOneIn) && t.strikes("store-fails") {
		if t.oneIn(2) {
			t.late = append(t.late, effect)
		}
		return context.DeadlineExceeded
	}
	effect()
	t.travel()
	return nil
}

// arrive carries out one of the late requests.
func (t *remoteTier) arrive() {
	if n := len(t.late); n > 0 {
		i := t.rand.IntN(n)
		t.late[i]()
		t.late = slices.Delete(t.late, i, i+1)
	}
}

func (t *remoteTier) heal() {
	t.failOneIn, t.slowDeletions = 0, false
	for len(t.late) > 0 {
		t.arrive()
	}
}

// tierClient is the access of one process to a remoteTier.
type tierClient struct {
	*remoteTier
	n        *raftNode
	position remote.Position
	read     tiered.Catalog // up to position
	// found has the segments whose last bytes this process has read, while they were intact.
	found map[kafka.UUID]bool
}

// storeClient implements tiered.Store.
type storeClient struct{ *tierClient }

func (k storeClient) call(effect func()) error {
	if k.storeDown {
		return errRefused
	}
	return k.remoteTier.call(effect)
}

func (k storeClient) Copy(_ context.Context, s *tiered.Segment, u tiered.Upload) ([]byte, error) {
	k.travel()
	if k.uploadTime > 0 {
		k.sleep(k.uploadTime)
	}
	o, p, id := &object{manifest: *s, log: make([]byte, s.Size), parts: u.Parts}, s.Partition, s.ID
	if n, err := u.Log.ReadAt(o.log, 0); n < len(o.log) {
		return nil, err
	}
	k.uploads[id], o.damaged = file{data: o.log}.intact(), file{data: o.log}.damaged()
	return nil, k.call(func() {
		listed := k.listed.Segment(p, id)
		o.late = listed == nil || listed.State != tiered.CopyStarted
		k.objects[id] = o
	})
}

func (k storeClient) get(s *tiered.Segment) (o *object, err error) {
	if k.bucketGone {
		return nil, tiered.ErrRefused
	}
	if k.refused != nil && k.refused.ID == s.ID {
		return nil, errRefused
	}
	if err = k.call(func() { o = k.objects[s.ID] }); err == nil && (o == nil || k.n == k.otherStore) {
		err = tiered.ErrMissing
	}
	return o, err
}

func (k storeClient) Read(_ context.Context, s *tiered.Segment, position int64, into []byte) error {
	o, err := k.get(s)
	if err == nil {
		require(copy(into, o.log[position:]) == len(into), "a read beyond the object")
		if int(position)+len(into) == len(o.log) && !o.rotten {
			k.found[s.ID] = true
		}
		if at := record.LogOverhead + k.rand.IntN(40); at < len(into) && k.oneIn(k.failOneIn) {
			into[at] ^= 0x40
		}
	}
	return err
}

func (k storeClient) Part(_ context.Context, s *tiered.Segment, p tiered.Part) ([]byte, error) {
	o, err := k.get(s)
	if err != nil {
		searching := p == tiered.TimeIndex
		k.c.countIf(searching && errors.Is(err, tiered.ErrMissing) && k.hasOtherUpload(s), searchMeetsLoss)
		return nil, err
	}
	return o.parts[p], nil
}

// hasOtherUpload reports whether the store has the last record of a segment in another one.
func (t *remoteTier) hasOtherUpload(s *tiered.Segment) bool {
	return slices.ContainsFunc(t.listed.List(s.Partition).Segments, func(o *tiered.Segment) bool {
		return o.ID != s.ID && o.State == tiered.CopyFinished && t.objects[o.ID] != nil && o.Start <= s.Last && s.Last <= o.Last
	})
}

func (k storeClient) Verify(_ context.Context, s *tiered.Segment) error {
	_, err := k.get(s)
	return err
}

var errGarbled = errors.New("the heartbeat is garbled")

func (k storeClient) ReadHeartbeat(_ context.Context, _ string, id kafka.BrokerID) (h tiered.Heartbeat, err error) {
	if k.garbled {
		return h, errGarbled
	}
	exists := false
	if err = k.call(func() { h, exists = k.heartbeats[id] }); err == nil && !exists {
		err = tiered.ErrMissing
	}
	return h, err
}

func (k storeClient) WriteHeartbeat(_ context.Context, _ string, id kafka.BrokerID, h tiered.Heartbeat) error {
	return k.call(func() { k.heartbeats[id] = h })
}

// HasSegments finds nothing, so the catalogue decides. But it fails like any other call.
func (k storeClient) HasSegments(context.Context, tiered.Partition, func(kafka.UUID) bool) (bool, error) {
	return false, k.call(func() {})
}

func (k storeClient) Delete(_ context.Context, s *tiered.Segment) error {
	require(!k.isCopy, "T17: a copy deletes the objects of %+v", s)
	id := s.ID
	listed := k.listed.Segment(s.Partition, id)
	require(listed == nil || listed.State == tiered.DeleteStarted, "T4: the objects of %+v are deleted", listed)
	return k.call(func() { delete(k.objects, id) })
}

// catalogClient implements remote.Topic.
type catalogClient struct{ *tierClient }

func (k catalogClient) Read(_ context.Context, _ int32, from remote.Position) (page remote.Page, _ error) {
	if k.catalogDown {
		return page, errRefused
	}
	err := k.call(func() {
		page = remote.Page{End: int64(len(k.catalog)), Next: from, Restart: from.TopicID != k.catalogID}
		if page.Restart {
			page.Next = remote.Position{TopicID: k.catalogID}
			return
		}
		for o := from.Offset; o < min(page.End, from.Offset+40); o++ {
			page.Values = append(page.Values, remote.Value{Offset: o, Bytes: k.catalog[o]})
			page.Next.Offset = o + 1
		}
	})
	// A broker that has freed its copy reads the same records again.
	known := k.position
	if overtakes := from.TopicID == known.TopicID && page.Next.TopicID == known.TopicID && page.Next.Offset > known.Offset; err != nil || (from != known && !overtakes) {
		return page, err
	}
	k.position = page.Next
	if page.Restart {
		k.read = tiered.Catalog{}
	}
	for _, v := range page.Values {
		if r, err := tiered.Decode(v.Bytes); err == nil && v.Offset >= known.Offset {
			k.read.Apply(r)
		}
	}
	return page, nil
}

func (k catalogClient) Append(_ context.Context, _ int32, value []byte) (offset kafka.Offset, _ error) {
	r, err := tiered.Decode(value)
	must(err)
	commit := func() {
		k.Log("catalogue: %v state %d, %d to %d %v, by %d", r.ID, r.State, r.Start, r.Last, r.Epochs, r.Broker)
		before := k.listed.Segment(r.Partition, r.ID)
		offset, k.catalog = int64(len(k.catalog)), append(k.catalog, value)
		k.listed.Apply(r)
		after := k.listed.Segment(r.Partition, r.ID)
		if after != nil && after.State == tiered.CopyFinished && !k.lost[r.ID] {
			require(k.objects[r.ID] != nil, "T1: %+v has no objects", after)
			require(!k.objects[r.ID].damaged, "T1: %+v has a damaged batch", after)
		}
		k.changed(before, after)
	}
	require(r.ID != tiered.OwnerID || k.wasCopy, "T17: n%d takes its cluster for a copy", k.n.id)
	if r.State == tiered.DeleteStarted && r.ID != tiered.ReportID && r.ID != tiered.OwnerID {
		require(!k.held, "T4: a deletion begins while the metadata may be too old")
		if k.slowDeletions && k.listed.Segment(r.Partition, r.ID) != nil {
			k.late = append(k.late, commit)
			return 0, context.DeadlineExceeded
		}
	}
	err = k.call(commit)
	if k.oneIn(4 * k.failOneIn) { // a repetition
		k.late = append(k.late, commit)
	}
	return offset, err
}
