package capture

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/backoff"
	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/objstore"
)

// Options configures a run.
type Options struct {
	Store     archive.Options
	Network   backup.Network
	Bootstrap []string
	Log       backup.Logger
	// Run has random hexadecimal digits. They keep the objects of two runs apart.
	Run string
	// Topics chooses among the topics that aren't internal. nil takes all.
	Topics func(string) bool
	// Progress chooses topics whose ends are noted before all others. It may be nil.
	Progress func(string) bool
	// Connections counts the connections that Network has opened to an address. It may be nil.
	Connections func(address string) int64
	// RequestInto is like Network.Request, but the response may point into the buffer. It may be
	// nil.
	RequestInto func(buffer []byte, address string, req kmsg.Request, timeout time.Duration) (kmsg.Response, error)
	// Parallelism is how many brokers are fetched from at a time. 0 means DefaultParallelism.
	Parallelism int
	// NeedsTopic refuses a point for which Topics has chosen none. It would displace the good ones.
	NeedsTopic     bool
	Interval       time.Duration // 0 means a minute
	Once           bool
	BytesPerSecond int64 // 0 means no limit
	// Full copies everything again, and uses no older object.
	Full bool
	// Patience is how long a point waits for a partition that fails. 0 means 15 s.
	Patience time.Duration
	// CheckEvery is the time between two reads of all objects. 0 means never.
	CheckEvery time.Duration
	// These replace those of archive.Writer, unless they are 0.
	PackBytes, IndexSlices int

	// These may be nil. Resumed gets the store's newest point at the start, and Completed each new
	// one. Copied gets the bytes of each round of fetches. Failed gets the errors that are retried.
	Resumed, Completed func(*backup.Summary)
	Copied             func(bytes, offsetsBehind int64)
	Failed             func(error)
	// Unread is called for each point that has gone on without partitions that it couldn't read. It
	// may be nil.
	Unread func()
	// These may be nil too. Lost gets the number of bad objects that a check has newly found.
	// Checked gets the time at which all objects were last read.
	Lost    func(objects int)
	Checked func(time.Time)
}

// runner has the state of a run.
type runner struct {
	o   Options
	ctx context.Context
	source
	refreshed   time.Time
	lastOffset  kafka.Offset     // of the source's metadata, also from an earlier run
	unheard     map[string]bool  // the brokers that have been silent during an attempt
	lastCluster string           // of the last view or state
	terms       map[string]int64 // as in archive.State
	connections map[string]int64 // by address, when they were last counted
	flights     []*flight
	buffers     [][]byte // of the flights that have been taken

	store    *archive.Store
	writer   *archive.Writer
	resumed  bool           // the copies are those of the writer
	stored   *archive.State // the last point or the resumed state, until maintain has used it
	hasPoint bool           // and have been in a point
	verdict  backup.Verdict // on the last point
	mergeAt  time.Time      // after a failure
	checks

	chosen     []describe.Topic // sorted by name
	partitions []*partition     // in their order
	byID       map[kafka.TopicIDPartition]*partition
	closed     bool                        // an attempt has noted its ends, and takes no new topics
	described  time.Time                   // when the configs were read
	configs    map[string]*metadata.Config // the last that were read of each chosen topic
	rounds     int64

	// These are as in archive.State.
	highestProducer kafka.ProducerID
	transactional   bool
	skipped         []string
	dropped         []backup.Log
	deleted         []backup.DeletedTopic
	notices         []backup.Lack

	departed []*partition // since the last point
}

// failuresOfOnce is how many errors end a run with Once. It is a guess.
const failuresOfOnce = 5

// mergePause is how many intervals pass after a merge has failed. It is a guess.
const mergePause = 3

// Run copies until the context ends, or with Once until it has completed a point. It fails if the
// source or the store can't be used at its start. Later errors are logged and retried.
func Run(ctx context.Context, o Options) error {
	r, err := open(ctx, o)
	if err != nil {
		return err
	}
	r.writer.PackBytes, r.writer.IndexSlices = cmp.Or(o.PackBytes, r.writer.PackBytes), cmp.Or(o.IndexSlices, r.writer.IndexSlices)
	defer r.writer.Close()
	defer r.cancelChecks()
	defer r.awaitFlights()

	var due time.Time
	for failures := 0; ctx.Err() == nil; {
		began, err := r.cycle(due)
		switch {
		case err == nil && o.Once:
			return r.scrubFailure
		case err == nil:
			failures, due = 0, began.Add(r.o.Interval)
			continue
		case ctx.Err() != nil:
			continue
		}
		failures++
		if (needsOperator(err) && due.IsZero()) || (o.Once && failures == failuresOfOnce) {
			return err
		}
		r.resumed = r.resumed && r.writer.Err() == nil
		r.pauseAfter(err, failures)
	}
	return ctx.Err()
}

func needsOperator(err error) bool {
	_, isFirstFormat := errors.AsType[*archive.FirstFormatError](err)
	return isFirstFormat || errors.Is(err, errNoTopic) || errors.Is(err, errOtherCluster) || errors.Is(err, archive.ErrKey) || errors.Is(err, objstore.ErrRefused)
}

// cycle copies until a point is due, and completes it. It returns when it has begun that.
func (r *runner) cycle(due time.Time) (began time.Time, err error) {
	if !r.resumed {
		r.stored, err = r.resume()
		r.resumed = err == nil
	}
	if err == nil && r.stored != nil {
		err = r.maintain()
	}
	if err == nil {
		err = r.follow(due)
	}
	began = r.rt.Now()
	if err == nil {
		err = r.check()
	}
	if err == nil {
		err = r.completePoint()
	}
	return began, err
}

// maintain follows a point or a resumption. The copy pauses for the merges, because they need to
// know all copies. After the first, they take half an interval at most.
func (r *runner) maintain() error {
	state, began := r.stored, r.rt.Now()
	r.stored = nil
	r.beginScrub(state)
	for merged := !began.Before(r.mergeAt); merged; {
		var err error
		merged, err = r.writer.Merge(state, r.checker)
		if err != nil && r.ctx.Err() == nil {
			r.o.Log.Warn("could not merge older objects; the points go on", "error", err)
			r.mergeAt = r.rt.Now().Add(duration.Of(mergePause, r.o.Interval))
			break
		}
		merged = merged && r.rt.Now().Sub(began) < max(r.o.Interval/2, time.Second)
	}
	return r.beginSurvey()
}

func (r *runner) pauseAfter(err error, failures int) {
	r.o.Log.Warn("could not complete a point; retrying", "error", err)
	if r.o.Failed != nil {
		r.o.Failed(err)
	}
	r.rt.Sleep(backoff.Backoff{First: retryAfter, Max: 16 * time.Second}.Pause(failures))
}

// open reaches the source and the store, and checks that they belong together.
func open(ctx context.Context, o Options) (*runner, error) {
	o.Interval, o.Patience = cmp.Or(o.Interval, time.Minute), cmp.Or(o.Patience, 15*time.Second)
	r := &runner{o: o, ctx: ctx, source: source{net: o.Network, rt: o.Store.Runtime, bootstrap: o.Bootstrap}, unheard: map[string]bool{}}
	r.o.Parallelism, r.connections = cmp.Or(o.Parallelism, DefaultParallelism), map[string]int64{}
	r.configs = map[string]*metadata.Config{}
	if err := r.refresh(); err != nil {
		return nil, err
	}
	clusters, err := archive.Clusters(ctx, o.Store)
	if err != nil {
		return nil, err
	}
	name, err := r.chooseStore(clusters)
	if err != nil {
		return nil, err
	}
	r.store = archive.Open(o.Store, name)
	r.writer, r.checker = r.store.NewWriter(ctx, o.Run), r.store.NewChecker()
	points, err := r.store.Points(ctx)
	if err != nil || len(points) == 0 {
		return r, err
	}
	newest, err := r.store.Summary(ctx, points[len(points)-1].ID)
	if err != nil && !archive.IsLoss(err) {
		return nil, err
	}
	if err == nil && o.Resumed != nil {
		o.Resumed(newest)
	}
	return r, nil
}

// Preview says what a point would have, and lists its topics. It writes nothing.
func Preview(ctx context.Context, o Options) (*backup.Summary, []string, error) {
	r, err := open(ctx, o)
	if err != nil {
		return nil, nil, err
	}
	if _, err := r.resume(); err != nil { // it may refuse the source
		return nil, nil, err
	}
	_, ofSettings, err := r.readSettings()
	if err != nil {
		return nil, nil, err
	}
	ofTopics, err := r.lacksOfTopics()
	r.listOffsets(r.partitions, describe.Latest)
	for _, p := range r.partitions {
		p.behind = p.problem
	}
	var names []string
	for _, t := range r.chosen {
		names = append(names, t.Name)
	}
	s := r.summary()
	s.Lacks = slices.Concat(r.lacksOfPartitions(nil), ofTopics, ofSettings)
	return &s, names, err
}
