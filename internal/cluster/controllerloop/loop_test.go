package controllerloop

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/cluster/liveness"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// metadataLog is a log that commits only when the test says so.
type metadataLog struct {
	mu      sync.Mutex
	epoch   kafka.LeaderEpoch
	end     kafka.Offset
	records [][]byte
	batches []int
	resigns []kafka.LeaderEpoch
	// upgrades contains the levels that the controller has raised kraft.version to.
	upgrades []int16
}

var errNotLeader = errors.New("not the leader")

func (l *metadataLog) Propose(epoch kafka.LeaderEpoch, records [][]byte) (kafka.Offset, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if epoch != l.epoch {
		return 0, errNotLeader
	}
	for _, r := range records {
		l.records = append(l.records, append([]byte(nil), r...))
	}
	l.batches = append(l.batches, len(records))
	l.end += kafka.Offset(len(records))
	return l.end - 1, nil
}

func (l *metadataLog) UpgradeKRaftVersion(epoch kafka.LeaderEpoch, level int16) (kafka.Offset, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if epoch != l.epoch {
		return 0, errNotLeader
	}
	l.upgrades = append(l.upgrades, level)
	l.end += 2 // the level and the voters
	return l.end - 1, nil
}

func (l *metadataLog) Resign(epoch kafka.LeaderEpoch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.resigns = append(l.resigns, epoch)
}

func (l *metadataLog) set(epoch kafka.LeaderEpoch) {
	l.mu.Lock()
	l.epoch = epoch
	l.mu.Unlock()
}

func (l *metadataLog) last() kafka.Offset {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.end - 1
}

func (l *metadataLog) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.records)
}

// image replays the whole log.
func (l *metadataLog) image(t *testing.T) *metadata.Image {
	l.mu.Lock()
	defer l.mu.Unlock()
	d := metadata.NewDelta(metadata.Empty())
	for i, r := range l.records {
		if err := d.ReplayBytes(metadata.Provenance{Offset: kafka.Offset(i), Epoch: 1}, r); err != nil {
			t.Fatal(err)
		}
	}
	img, _ := d.Apply()
	return img
}

func start(t *testing.T, log Log, edit ...func(*controller.Options)) *Loop {
	t.Helper()
	return startLogging(t, log, nil, edit...)
}

func startLogging(t *testing.T, log Log, logger *slog.Logger, edit ...func(*controller.Options)) *Loop {
	t.Helper()
	b, err := config.NewBroker(config.NewProperties(map[string]string{"process.roles": "broker,controller", "node.id": "1", "log.dirs": "/x",
		"listeners": "PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093", "controller.listener.names": "CONTROLLER", "controller.quorum.voters": "1@127.0.0.1:9093"}))
	if err != nil {
		t.Fatal(err)
	}
	o := controller.OptionsOf(b)
	o.ClusterID, o.Rand = "c", rand.New(rand.NewPCG(1, 1))
	o.MaxIdleInterval, o.SessionTimeout, o.LeaderImbalanceCheckInterval, o.UncleanElectionCheckInterval = 0, 0, 0, 0
	for _, e := range edit {
		e(&o)
	}
	l := New(Options{Controller: o, Log: log, Logger: logger, Fatal: func(err error) { t.Errorf("fatal: %v", err) }})
	l.Start()
	t.Cleanup(l.Close)
	return l
}

// answer is the result of one decision.
type answer struct {
	resp      kmsg.Response
	err       error
	responses int
}

func ask(l *Loop, req kmsg.Request, timeout time.Duration) *answer {
	a := new(answer)
	l.Decide(req, controller.Context{Direct: true}, time.Now().Add(timeout), func(r kmsg.Response, err error) { a.resp, a.err, a.responses = r, err, a.responses+1 })
	return a
}

func setConfig(value string) kmsg.Request {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Version = 1
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "message.max.bytes", Value: &value}}}}
	return req
}

// TestAnswersWaitForCommit verifies that the response is sent after the request's records are
// committed, and not before. A node that isn't the leader responds with NOT_CONTROLLER.
func TestAnswersWaitForCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &metadataLog{epoch: 1}
		l := start(t, log)
		defer l.Close()
		a := ask(l, setConfig("1"), time.Minute)
		synctest.Wait()
		if a.responses != 1 || !errors.Is(a.err, kerr.NotController) {
			t.Fatalf("before leading: %+v", a)
		}
		l.Lead(Leadership{Epoch: 1, Local: true, Image: metadata.Empty()})
		synctest.Wait()
		if n := log.count(); n != 3 { // begin, metadata.version, end: one transaction
			t.Fatalf("%d records at activation", n)
		}
		a, b := ask(l, setConfig("1"), time.Minute), ask(l, setConfig("2"), time.Minute)
		read := ask(l, func() kmsg.Request { r := kmsg.NewPtrListPartitionReassignmentsRequest(); return r }(), time.Minute)
		synctest.Wait()
		if a.responses+b.responses+read.responses != 0 {
			t.Fatal("answered before the commit")
		}
		l.Committed(3)
		synctest.Wait()
		if a.responses != 1 || a.err != nil || b.responses+read.responses != 0 {
			t.Fatalf("after the commit of the first: %+v %+v", a, b)
		}
		l.Committed(log.last())
		synctest.Wait()
		if b.responses != 1 || b.err != nil || read.responses != 1 || read.err != nil {
			t.Fatalf("after all: %+v %+v", b, read)
		}
		read = ask(l, kmsg.NewPtrListPartitionReassignmentsRequest(), time.Minute)
		synctest.Wait()
		if read.responses != 1 {
			t.Fatal("a read waits though all is committed")
		}
		if v, _ := log.image(t).ConfigValue(metadata.Resource{Type: metadata.ResourceBroker}, "message.max.bytes"); v != "2" {
			t.Fatalf("value %q", v)
		}
	})
}

// TestUpgradeOfKRaftVersion verifies that a change of kraft.version is acknowledged only when
// everything written for it is committed, including the quorum's own batch.
func TestUpgradeOfKRaftVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &metadataLog{epoch: 1}
		var supported atomic.Bool
		l := start(t, log, func(o *controller.Options) {
			o.CheckKRaftVersion = func(int16) error {
				if supported.Load() {
					return nil
				}
				return kerr.InvalidUpdateVersion.With("not all of the voters support it")
			}
		})
		defer l.Close()
		l.Lead(Leadership{Epoch: 1, Local: true, Image: metadata.Empty()})
		synctest.Wait()
		l.Committed(log.last())
		upgrade := func(validateOnly bool) *answer {
			req := kmsg.NewPtrUpdateFeaturesRequest()
			req.Version, req.ValidateOnly = 2, validateOnly
			req.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{{Feature: metadata.KRaftVersionFeature, MaxVersionLevel: 1, UpgradeType: 1}}
			a := ask(l, req, time.Minute)
			synctest.Wait()
			return a
		}
		a := upgrade(false)
		if r, ok := a.resp.(*kmsg.UpdateFeaturesResponse); !ok || r.ErrorCode != kerr.InvalidUpdateVersion.Code || !strings.HasSuffix(*r.ErrorMessage, "error: not all of the voters support it") {
			t.Fatalf("refused by the quorum: %+v", a)
		}
		supported.Store(true)
		if a := upgrade(true); a.responses != 1 || a.err != nil || len(log.upgrades) != 0 {
			t.Fatalf("validated only: %+v, upgrades %v", a, log.upgrades)
		}
		before := log.last()
		a = upgrade(false)
		if a.responses != 0 || !slices.Equal(log.upgrades, []int16{1}) {
			t.Fatalf("before the commit: %+v, upgrades %v", a, log.upgrades)
		}
		l.Committed(before + 2)
		synctest.Wait()
		if a.responses != 0 {
			t.Fatalf("after the commit of the quorum's batch: %+v", a)
		}
		l.Committed(before + 3)
		synctest.Wait()
		if a.responses != 1 || a.err != nil || a.resp.(*kmsg.UpdateFeaturesResponse).ErrorCode != 0 {
			t.Fatalf("after it: %+v", a)
		}
	})
}

// TestTimeout verifies that a request gets REQUEST_TIMED_OUT if its records are not committed in
// time, and no second response when they are committed later.
func TestTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &metadataLog{epoch: 1}
		l := start(t, log)
		defer l.Close()
		l.Lead(Leadership{Epoch: 1, Local: true, Image: metadata.Empty()})
		var late []*answer
		for i := range 10 {
			late = append(late, ask(l, setConfig(fmt.Sprint(i)), time.Duration(10-i)*time.Second))
		}
		time.Sleep(5500 * time.Millisecond)
		synctest.Wait()
		for i, a := range late {
			if over := i >= 5; a.responses != 0 != over || (over && !errors.Is(a.err, kerr.RequestTimedOut)) {
				t.Errorf("%d: %+v", i, a)
			}
		}
		l.Committed(log.last())
		synctest.Wait()
		for i, a := range late {
			if a.responses != 1 || (i < 5 && a.err != nil) {
				t.Errorf("%d: %+v", i, a)
			}
		}
		a := ask(l, setConfig("x"), 0)
		synctest.Wait()
		if !errors.Is(a.err, kerr.RequestTimedOut) {
			t.Errorf("a request whose time is over: %+v", a)
		}
	})
}

// TestLosingLeadership verifies that a node that loses leadership drops uncommitted decisions and
// responds with NOT_CONTROLLER. When it becomes the leader again, it starts from the committed
// image. It should not mistake offsets committed by another leader in the meantime for its own.
func TestLosingLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &metadataLog{epoch: 1}
		l := start(t, log)
		defer l.Close()
		l.Lead(Leadership{Epoch: 1, Local: true, Image: metadata.Empty()})
		synctest.Wait()
		l.Committed(log.last())
		committed := log.image(t)
		n := log.count()
		a := ask(l, setConfig("1"), time.Minute)
		synctest.Wait()
		// Another node is the leader, and its records occupy the offset.
		log.set(2)
		l.Lead(Leadership{Epoch: 2})
		l.Committed(log.last() + 5)
		synctest.Wait()
		if a.responses != 1 || !errors.Is(a.err, kerr.NotController) {
			t.Fatalf("%+v", a)
		}
		log.mu.Lock()
		log.records, log.end, log.epoch = log.records[:n], kafka.Offset(n), 3
		log.mu.Unlock()
		l.Lead(Leadership{Epoch: 3, Local: true, Image: committed, NextOffset: kafka.Offset(n)})
		a = ask(l, setConfig("2"), time.Minute)
		synctest.Wait()
		l.Committed(log.last() + 10)
		synctest.Wait()
		if a.responses != 1 || a.err != nil {
			t.Fatalf("%+v", a)
		}
		if got := log.count(); got != n+1 {
			t.Errorf("%d records, want one more than %d", got, n)
		}
		// Here the log rejects the records before the loop is notified of the lost leadership, with
		// the same result.
		log.set(9)
		a = ask(l, setConfig("3"), time.Minute)
		synctest.Wait()
		if !errors.Is(a.err, kerr.NotController) || len(log.resigns) != 1 || log.resigns[0] != 3 {
			t.Errorf("%+v %v", a, log.resigns)
		}
	})
}

// TestClose verifies that Close responds to every request still waiting.
func TestClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &metadataLog{epoch: 1}
		l := start(t, log)
		l.Lead(Leadership{Epoch: 1, Local: true, Image: metadata.Empty()})
		a := ask(l, setConfig("1"), time.Minute)
		synctest.Wait()
		l.Close()
		b := ask(l, setConfig("1"), time.Minute)
		for _, x := range []*answer{a, b} {
			if x.responses != 1 || !errors.Is(x.err, kerr.NotController) {
				t.Errorf("%+v", x)
			}
		}
		l.Close()
	})
}

// startBroker registers and unfences broker 1.
func startBroker(t *testing.T, l *Loop, log *metadataLog) (epoch int64) {
	t.Helper()
	req := kmsg.NewPtrBrokerRegistrationRequest()
	req.Version, req.ClusterID, req.BrokerID, req.LogDirs = 4, "c", 1, [][16]byte{{0: 1, 15: 200}}
	req.Features = []kmsg.BrokerRegistrationRequestFeature{{Name: metadata.MetadataVersionFeature, MinSupportedVersion: 7, MaxSupportedVersion: 33}}
	a := ask(l, req, time.Minute)
	synctest.Wait()
	l.Committed(log.last())
	synctest.Wait()
	if a.err != nil || a.resp.(*kmsg.BrokerRegistrationResponse).ErrorCode != 0 {
		t.Fatalf("%+v", a)
	}
	epoch = a.resp.(*kmsg.BrokerRegistrationResponse).BrokerEpoch
	a = ask(l, heartbeat(epoch, log), time.Minute)
	synctest.Wait()
	l.Committed(log.last())
	synctest.Wait()
	if a.err != nil || a.resp.(*kmsg.BrokerHeartbeatResponse).IsFenced {
		t.Fatalf("%+v", a)
	}
	return epoch
}

func heartbeat(epoch int64, log *metadataLog) kmsg.Request {
	m := kmsg.NewPtrBrokerHeartbeatRequest()
	m.Version, m.BrokerID, m.BrokerEpoch, m.CurrentMetadataOffset = 2, 1, epoch, log.last()
	return m
}

// slowLog is a log with a Propose that can be delayed.
type slowLog struct {
	*metadataLog
	hold atomic.Int64 // how long the next call waits
}

func (l *slowLog) Propose(epoch kafka.LeaderEpoch, records [][]byte) (kafka.Offset, error) {
	time.Sleep(time.Duration(l.hold.Swap(0)))
	return l.metadataLog.Propose(epoch, records)
}

// TestHeartbeatWaits verifies that a heartbeat counts from its arrival, not from when the
// controller handles it.
func TestHeartbeatWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &slowLog{metadataLog: &metadataLog{epoch: 1}}
		l := start(t, log, func(o *controller.Options) { o.SessionTimeout = 8 * time.Second })
		defer l.Close()
		l.Lead(Leadership{Epoch: 1, Local: true, Image: metadata.Empty()})
		epoch := startBroker(t, l, log.metadataLog)
		before := log.count()
		time.Sleep(7900 * time.Millisecond)
		log.hold.Store(int64(500 * time.Millisecond))
		busy := ask(l, setConfig("1"), time.Minute)
		time.Sleep(50 * time.Millisecond)
		beat := ask(l, heartbeat(epoch, log.metadataLog), time.Minute)
		time.Sleep(time.Second)
		l.Committed(log.last())
		synctest.Wait()
		if busy.err != nil || beat.err != nil || beat.resp.(*kmsg.BrokerHeartbeatResponse).IsFenced {
			t.Errorf("%+v %+v", busy, beat)
		}
		if n := log.count() - before; n != 1 {
			t.Errorf("%d records, want the config only: the broker was fenced", n)
		}
	})
}

// TestBrokerGone verifies that a broker is fenced as soon as its process is known to have exited.
func TestBrokerGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &metadataLog{epoch: 1}
		l := start(t, log, func(o *controller.Options) { o.SessionTimeout = 9 * time.Second })
		defer l.Close()
		ended := func(epoch int64) {
			l.SetSuspects(liveness.Suspects{At: time.Now(), Brokers: []liveness.Suspect{{ID: 1, Epoch: kafka.BrokerEpoch(epoch), Ended: true}}})
		}
		ended(0) // there is no leader yet
		l.Lead(Leadership{Epoch: 1, Local: true, Image: metadata.Empty()})
		epoch := startBroker(t, l, log)
		f := func(epoch int64, fenced bool) {
			t.Helper()
			ended(epoch)
			synctest.Wait()
			if b := log.image(t).Broker(1); b.Fenced != fenced {
				t.Errorf("process %d has ended: fenced %v", epoch, b.Fenced)
			}
		}
		f(epoch-1, false)
		f(epoch, true)
	})
}

// TestPeriodic checks the periodic decisions: a no-op record every metadata.max.idle.interval.ms,
// and the fencing of brokers that have stopped sending heartbeats.
func TestPeriodic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &metadataLog{epoch: 1}
		l := start(t, log, func(o *controller.Options) { o.MaxIdleInterval, o.SessionTimeout = 500*time.Millisecond, 9*time.Second })
		defer l.Close()
		l.Lead(Leadership{Epoch: 1, Local: true, Image: metadata.Empty()})
		synctest.Wait()
		startBroker(t, l, log)
		n := log.count()
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if got := log.count() - n; got != 4 {
			t.Errorf("%d no-op records in two seconds", got)
		}
		time.Sleep(9 * time.Second)
		synctest.Wait()
		if b := log.image(t).Broker(1); b == nil || !b.Fenced {
			t.Errorf("%+v", b)
		}
	})
}

// TestTooManyBytes verifies that a request gets an error if its records don't fit into one batch
// and that the controller continues to work.
func TestTooManyBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &metadataLog{epoch: 1}
		l := start(t, log)
		defer l.Close()
		l.Lead(Leadership{Epoch: 1, Local: true, Image: metadata.Empty()})
		synctest.Wait()
		l.Committed(log.last())
		f := func(resources, size int, want int16) {
			t.Helper()
			req := kmsg.NewPtrIncrementalAlterConfigsRequest()
			req.Version = 1
			value := strings.Repeat("a", size)
			for i := range resources {
				req.Resources = append(req.Resources, kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeClientMetrics, ResourceName: fmt.Sprint(i),
					Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "metrics", Value: &value}}})
			}
			a := ask(l, req, time.Minute)
			synctest.Wait()
			l.Committed(log.last())
			synctest.Wait()
			if a.responses != 1 || a.err != nil {
				t.Fatalf("%+v", a)
			}
			for _, r := range a.resp.(*kmsg.IncrementalAlterConfigsResponse).Resources {
				if r.ErrorCode != want {
					t.Fatalf("%d values of %d bytes: %v, want %v", resources, size, kerr.ForCode(r.ErrorCode), kerr.ForCode(want))
				}
			}
		}
		f(300, 32_000, kerr.PolicyViolation.Code)
		f(2, 32_000, 0)
		if len(log.resigns) > 0 {
			t.Errorf("the controller resigned")
		}
	})
}

// TestEncodeCuts verifies that non-atomic records that don't fit into a batch are left for the next
// one, in order.
func TestEncodeCuts(t *testing.T) {
	var records []controller.Record
	r := metadata.Bootstrap(metadata.BootstrapOptions{Version: 33})[0]
	for range maxBatchRecords + 5 {
		records = append(records, controller.Record{Message: r})
	}
	values, n, err := encode(records)
	if err != nil || n != maxBatchRecords || len(values) != n {
		t.Fatalf("%d %d %v", len(values), n, err)
	}
	if _, n, _ = encode(records[n:]); n != 5 {
		t.Fatal(n)
	}
}

// TestPanic verifies that a bug in a decision fails that request, and not the process.
func TestPanic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &metadataLog{epoch: 1}
		l := start(t, log)
		defer l.Close()
		l.Lead(Leadership{Epoch: 1, Local: true, Image: metadata.Empty()})
		var got []error
		l.Decide(&kmsg.CreatePartitionsRequest{Topics: make([]kmsg.CreatePartitionsRequestTopic, 1)},
			controller.Context{Authorized: func(string) bool { panic("bug") }}, time.Time{},
			func(_ kmsg.Response, err error) { got = append(got, err) })
		synctest.Wait()
		if len(got) != 1 || !errors.Is(got[0], kerr.UnknownServerError) || len(log.resigns) != 1 {
			t.Fatalf("answers %v, resignations %v", got, log.resigns)
		}
		log.set(2)
		l.Lead(Leadership{Epoch: 2, Local: true, Image: log.image(t), NextOffset: log.last() + 1})
		a := ask(l, setConfig("1000"), time.Minute)
		synctest.Wait()
		l.Committed(log.last())
		synctest.Wait()
		if a.responses != 1 || a.err != nil {
			t.Errorf("in the next epoch: %+v", a)
		}
	})
}

func TestTimeoutsAreCounted(t *testing.T) {
	var m Meters
	m.count(setConfig("a"), nil, time.Now(), kerr.RequestTimedOut)
	m.count(&kmsg.BrokerHeartbeatRequest{BrokerID: 1}, nil, time.Now(), kerr.RequestTimedOut)
	m.count(&kmsg.BrokerHeartbeatRequest{BrokerID: 1}, nil, time.Now(), kerr.NotController)
	if _, heard := m.LastHeartbeat(1); heard || m.TimedOut.Load() != 2 || m.TimedOutHeartbeats.Load() != 1 {
		t.Error(heard, m.TimedOut.Load(), m.TimedOutHeartbeats.Load())
	}
}

func TestUnregisteredBrokerLeavesNoHeartbeat(t *testing.T) {
	var m Meters
	f := func(req kmsg.Request, refusal error, want bool) {
		t.Helper()
		resp := req.ResponseKind()
		if refusal != nil {
			resp = schema.ErrorResponse(req, refusal)
		}
		m.count(req, resp, time.Now(), nil)
		if _, heard := m.LastHeartbeat(1); heard != want {
			t.Errorf("heard: %t, want %t", heard, want)
		}
	}
	f(&kmsg.BrokerHeartbeatRequest{BrokerID: 1}, nil, true)
	f(&kmsg.UnregisterBrokerRequest{BrokerID: 2}, nil, true)
	f(&kmsg.UnregisterBrokerRequest{BrokerID: 1}, kerr.NotController, true)
	f(&kmsg.UnregisterBrokerRequest{BrokerID: 1}, nil, false)
	f(&kmsg.BrokerHeartbeatRequest{BrokerID: 1}, kerr.StaleBrokerEpoch, false)
}
