package txn

import (
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/coordinatortest"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/schema"
)

// world contains a shard and simulates clients that request new producer ids when necessary.
type world struct {
	*coordinatortest.Runner[*Shard]
	t     testing.TB
	delta *metadata.Delta
	last  kafka.ProducerID // the last id that was allocated
}

func newWorld(t testing.TB, version int16) *world {
	t.Helper()
	c, err := config.NewBroker(config.NewProperties(map[string]string{
		"node.id": "1", "process.roles": "broker", "controller.listener.names": "CONTROLLER", "controller.quorum.voters": "9@127.0.0.1:9093",
		"log.dirs": "/tmp/x",
	}))
	if err != nil {
		t.Fatal(err)
	}
	w := &world{t: t, delta: metadatatest.NewDelta(t), last: 1000}
	w.Runner = coordinatortest.New(t, schema.LogTransaction, w.setVersion(version), func() *Shard {
		return New(Options{Config: func() *config.Broker { return c }, Epoch: 7})
	})
	return w
}

// setVersion sets transaction.version.
func (w *world) setVersion(version int16) *metadata.Image {
	w.t.Helper()
	f := schema.NewFeatureLevelRecord()
	f.Name, f.FeatureLevel = metadata.TransactionVersionFeature, version
	metadatatest.Replay(w.t, w.delta, f)
	image, changes := w.delta.Apply()
	if w.Runner != nil {
		w.SetImage(image, changes)
	}
	return image
}

// ask runs an operation and repeats it with a new producer id if it needs one.
func (w *world) ask(op func(now time.Time, call coordinator.Call, fresh kafka.ProducerID) coordinator.Result) (kmsg.Response, error) {
	w.t.Helper()
	for fresh := kafka.NoProducerID; ; fresh = w.last {
		c := w.Do(func(_ *Shard, now time.Time, call coordinator.Call) coordinator.Result { return op(now, call, fresh) })
		if !errors.Is(c.Err, ErrNeedProducerID) {
			return c.Response, c.Err
		}
		w.last++
	}
}

// put writes a record as if the shard had returned it.
func (w *world) put(id string, v schema.TransactionLogValue) {
	w.t.Helper()
	w.Do(func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
		r := s.write(now, s.byID[id], &v, kafka.NoProducerEpoch)
		r.Replies = []coordinator.Reply{{To: call}}
		return r
	})
}

// feed provides producer ids for transactions that can't be aborted without one.
func (w *world) feed() {
	w.t.Helper()
	for _, id := range w.Shard.TakeEpochExhausted() {
		w.last++
		w.Do(func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
			return s.AbortWithNewProducerID(now, call, id, w.last)
		})
	}
}

// producer is the state of a client.
type producer struct {
	id    kafka.ProducerID
	epoch kafka.ProducerEpoch
}

var nobody = producer{kafka.NoProducerID, kafka.NoProducerEpoch}

func (w *world) init(id string, as producer) (producer, error) {
	w.t.Helper()
	req := new(schema.InitProducerIDRequest)
	req.Default()
	req.Version, req.TransactionalID, req.TransactionTimeoutMillis, req.ProducerID, req.ProducerEpoch = 5, &id, 60000, as.id, as.epoch
	resp, err := w.ask(func(now time.Time, call coordinator.Call, fresh kafka.ProducerID) coordinator.Result {
		return w.Shard.InitProducerID(now, call, req, fresh)
	})
	if err != nil {
		return nobody, err
	}
	r := resp.(*schema.InitProducerIDResponse)
	return producer{r.ProducerID, r.ProducerEpoch}, nil
}

func (w *world) add(id string, as producer, clientVersion int16, partitions ...int32) error {
	w.t.Helper()
	var all []kafka.TopicPartition
	for _, p := range partitions {
		all = append(all, kafka.TopicPartition{Topic: "t", Partition: p})
	}
	return w.Do(func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
		return s.Add(now, call, Producer{id, as.id, as.epoch}, all, clientVersion)
	}).Err
}

// end sends EndTxn in a version used by new clients (5) or old ones (4).
func (w *world) end(id string, as producer, version int16, commit bool) (producer, error) {
	w.t.Helper()
	req := kmsg.NewPtrEndTxnRequest()
	req.Version, req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Commit = version, id, as.id, as.epoch, commit
	resp, err := w.ask(func(now time.Time, call coordinator.Call, fresh kafka.ProducerID) coordinator.Result {
		return w.Shard.End(now, call, req, fresh)
	})
	if err != nil {
		return nobody, err
	}
	r, ok := resp.(*kmsg.EndTxnResponse)
	if !ok {
		return nobody, nil // the test delays the response
	}
	return producer{r.ProducerID, r.ProducerEpoch}, nil
}

// mark writes all requested markers and returns their number.
func (w *world) mark(result func(kafka.TopicPartition) error) (n int) {
	w.t.Helper()
	for _, m := range w.Shard.TakeMarkers() {
		errs := make([]error, len(m.Partitions))
		for i, p := range m.Partitions {
			n++
			if result != nil {
				errs[i] = result(p)
			}
		}
		w.written(m, errs)
	}
	return n
}

func (w *world) written(m Markers, errs []error) {
	w.t.Helper()
	w.Do(func(s *Shard, now time.Time, call coordinator.Call) coordinator.Result {
		return s.MarkersWritten(now, call, &m, errs)
	})
}

func (w *world) state(id string) State {
	if t := w.Shard.byID[id]; t != nil {
		return t.state()
	}
	return dead
}

func code(err error) int16 { return kerr.Code(err) }
