package tiersim

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/partition/tiered"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/schema"
)

func require(ok bool, format string, args ...any) {
	if !ok {
		panic(fmt.Sprintf(format, args...))
	}
}

func must(err error) { require(err == nil, "%v", err) }

var (
	topicID   = metadatatest.TopicID(1)
	partition = tiered.Partition{Topic: "t", TopicID: topicID}
)

// world has one tiered partition on the brokers 1 to 3. Broker 4 leads the catalogue.
type world struct {
	t         *testing.T
	rng       *rand.Rand
	now       time.Time
	config    *config.Broker
	image     *metadata.Image
	brokers   []*broker
	jobs      []*job
	yield     func(struct{}) bool // of the job that runs
	late      []func()            // requests that have timed out, and may still take effect
	faults    int                 // one in so many calls fails; 0 means none
	held      bool                // the metadata may be too old
	storeDown bool
	together  bool // see TestTogether

	slowDeletions bool // their first records time out, and arrive later
	forgotConfigs bool
	quorumEpoch   kafka.LeaderEpoch

	objects   map[kafka.UUID]*object
	catalog   [][]byte
	catalogID kafka.TopicID
	listed    tiered.Catalog
	oracle
}

// job is a function that runs until it next waits.
type job struct {
	b    *broker
	next func() (struct{}, bool)
	stop func()
}

func newWorld(t *testing.T, seed uint64, together bool) *world {
	c, err := config.NewBroker(config.NewProperties(map[string]string{
		"process.roles": "controller", "node.id": "9", "listeners": "C://:9093", "controller.listener.names": "C",
		"controller.quorum.voters": "9@localhost:9093", "remote.log.manager.task.interval.ms": "500",
	}))
	must(err)
	w := &world{t: t, together: together, rng: rand.New(rand.NewPCG(seed, 0)), config: c, now: time.Unix(1<<31, 0), objects: map[kafka.UUID]*object{}, catalogID: metadatatest.TopicID(2)}
	w.batches, w.released = map[kafka.OffsetAndEpoch]*batch{}, map[kafka.LeaderEpoch]kafka.Offset{}
	w.quorumEpoch = 1 + kafka.LeaderEpoch(seed%2)*raft.RecoveryEpochStep
	w.content = map[kafka.UUID]map[*batch]bool{}
	w.image, _ = metadatatest.NewDelta(t).Apply()
	for id := int32(1); id <= 4; id++ {
		r := schema.NewRegisterBrokerRecord()
		r.BrokerID, r.BrokerEpoch, r.Fenced, r.LogDirs = id, 200, false, dirIDs
		r.Features = []schema.RegisterBrokerRecordBrokerFeature{{Name: safeguard.Feature.Name, MaxSupportedVersion: 1}}
		r.Rack = new("aabb"[id-1 : id])
		w.write(r)
		w.brokers = append(w.brokers, &broker{w: w, id: kafka.BrokerID(id), disk: newDisk(), segmentBytes: 200 + w.rng.Int32N(600), skips: w.oneIn(2)})
	}
	w.write(metadatatest.Topic(2, kafka.RemoteLogMetadata), metadatatest.Partition(2, 0, 4))
	w.brokers[3].start()
	w.write(metadatatest.Topic(1, "t"), metadatatest.Partition(1, 0, 1, 2, 3))
	return w
}

func (w *world) oneIn(n int) bool { return n > 0 && w.rng.IntN(n) == 0 }

func (w *world) newID() kafka.UUID { return kafka.UUID(fmt.Appendf(nil, "%016x", w.rng.Uint64())) }

func (w *world) log(format string, args ...any) {
	if *only >= 0 {
		fmt.Println(w.now.Format("04:05.0"), fmt.Sprintf(format, args...))
	}
}

func (w *world) write(records ...schema.Record) {
	d := metadata.NewDelta(w.image)
	for _, r := range records {
		must(d.Replay(metadata.Provenance{Offset: d.At().Offset + 1, Epoch: w.quorumEpoch, Timestamp: w.now.UnixMilli()}, r))
	}
	w.image, _ = d.Apply()
	w.releaseUnwanted()
}

func (w *world) set(key string, value any) {
	w.log("set %s=%v", key, value)
	w.write(&schema.ConfigRecord{ResourceType: int8(metadata.ResourceTopic), ResourceName: "t", Name: key, Value: new(fmt.Sprint(value))})
}

func (w *world) state() (p metadata.Partition) {
	if t := w.image.Topic("t"); t != nil {
		p, _ = t.Partition(0)
	}
	return p
}

// change sets the ISR, and begins a leader epoch unless leader is sameLeader.
func (w *world) change(leader kafka.BrokerID, isr ...kafka.BrokerID) {
	if w.image.Topic("t") != nil {
		r := schema.NewPartitionChangeRecord()
		r.TopicID, r.PartitionID, r.Leader, r.ISR = topicID, 0, int32(leader), kafka.Int32s(isr)
		w.write(r)
		w.log("leader %d, epoch %d, ISR %v", w.state().Leader, w.state().LeaderEpoch, isr)
	}
}

const sameLeader = -2

// expel takes a broker out of the ISR.
func (w *world) expel(id kafka.BrokerID) {
	p := w.state()
	isr := slices.DeleteFunc(slices.Clone(p.ISR), func(o kafka.BrokerID) bool { return o == id })
	if len(isr) == 0 {
		p.Leader = kafka.NoBroker
	} else if p.Leader == id {
		p.Leader = isr[max(slices.IndexFunc(isr, w.mayLead), 0)]
	}
	w.change(p.Leader, isr...)
}

// control lets a real controller decide.
func (w *world) control(decide func(*controller.Controller) []controller.Record) {
	var records []schema.Record
	for _, r := range decide(controller.New(controller.Options{Rand: w.rng, Config: w.config, DeleteTopicEnable: true}, w.image, w.quorumEpoch, w.image.Provenance().Offset+1, w.now)) {
		records = append(records, r.Message)
	}
	w.write(records...)
}

// begin adds a job.
func (w *world) begin(b *broker, f func(context.Context)) {
	j := &job{b: b}
	j.next, j.stop = iter.Pull(func(yield func(struct{}) bool) {
		defer func() {
			if p := recover(); p != nil && p != errKilled {
				panic(fmt.Sprintf("%v\n%s", p, debug.Stack()))
			}
		}()
		w.yield = yield
		f(w.t.Context())
	})
	w.jobs = append(w.jobs, j)
}

var errKilled = errors.New("the process has ended")

// wait lets anything else happen. Now and then it hangs.
func (w *world) wait() {
	yield, until := w.yield, w.now
	if w.oneIn(6 * w.faults) {
		until = until.Add(time.Duration(w.rng.IntN(20_000)) * time.Millisecond)
	}
	for first := true; first || w.faults > 0 && w.now.Before(until); first = false {
		if !yield(struct{}{}) {
			panic(errKilled)
		}
	}
	w.yield = yield
}

// work continues a random job.
func (w *world) work() {
	if len(w.jobs) > 0 {
		j := w.jobs[w.rng.IntN(len(w.jobs))]
		if _, more := j.next(); !more {
			w.jobs = slices.DeleteFunc(w.jobs, func(o *job) bool { return o == j })
		}
		w.check(j.b)
	}
}

// call carries out a request, unless it fails. It may take effect all the same, also much later.
func (w *world) call(effect func()) error {
	if w.wait(); !w.oneIn(w.faults) {
		effect()
		w.wait()
		return nil
	}
	if w.oneIn(2) {
		w.late = append(w.late, effect)
	}
	return context.DeadlineExceeded
}

func (w *world) arrive() {
	if n := len(w.late); n > 0 {
		i := w.rng.IntN(n)
		w.late[i]()
		w.late = slices.Delete(w.late, i, i+1)
	}
}
