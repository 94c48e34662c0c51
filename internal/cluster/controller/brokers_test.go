package controller

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// TestBusyLogKeepsNoBrokerFenced verifies that a broker is unfenced as soon as it has applied its
// own registration. If it had to catch up with the end of the log, it would remain fenced for as
// long as others are writing.
func TestBusyLogKeepsNoBrokerFenced(t *testing.T) {
	k := newCluster(t, bootstrap(33))
	k.run(1)
	k.register(2, 1)
	registered := k.c.NextOffset() - 1
	for _, topic := range []string{"a", "b", "c"} {
		k.create(topic, 1, 1)
	}
	at := func(o kafka.Offset) *kmsg.BrokerHeartbeatResponse {
		return k.heartbeat(2, func(q *kmsg.BrokerHeartbeatRequest) { q.CurrentMetadataOffset = o })
	}
	if h := at(registered - 1); !h.IsFenced || h.IsCaughtUp {
		t.Errorf("unfenced before it knows its registration: %+v", h)
	}
	if h := at(registered); h.IsFenced || !h.IsCaughtUp || k.c.registration(2).Fenced {
		t.Errorf("still fenced, %d records behind: %+v", k.c.NextOffset()-1-registered, h)
	}
}

// TestSilentBrokersAfterRestartOfControllers restarts the controllers after all brokers have
// stopped. According to the log, the brokers are still unfenced, but those that don't return should
// be fenced and should not lead.
func TestSilentBrokersAfterRestartOfControllers(t *testing.T) {
	k := newCluster(t, bootstrap(33))
	k.run(1, 2, 3)
	k.create("a", -1, -1, []int32{1}, []int32{2}, []int32{3})
	k.now = k.now.Add(time.Hour)
	k.c = New(k.c.opt, k.c.Image(), 2, k.c.NextOffset(), k.now)
	for end := k.now.Add(k.c.opt.SessionTimeout + 2*time.Second); k.now.Before(end); k.now = k.now.Add(100 * time.Millisecond) {
		k.heartbeat(3)
		for !k.c.Deadline().After(k.now) {
			k.apply(k.c.Tick(k.now))
		}
	}
	for id, fenced := range map[kafka.BrokerID]bool{1: true, 2: true, 3: false} {
		if k.c.registration(id).Fenced != fenced {
			t.Errorf("broker %d: fenced %v", id, !fenced)
		}
	}
	for id, leader := range []kafka.BrokerID{kafka.NoBroker, kafka.NoBroker, 3} {
		if p := k.partition("a", int32(id)); p.Leader != leader {
			t.Errorf("partition %d has leader %d", id, p.Leader)
		}
	}
	k.checkInvariants(t)
}

// TestRegistrationAfterCleanStop verifies that a broker that was shut down cleanly can be restarted
// immediately, even on another host. It should not have to wait for the session of its previous
// process to expire.
func TestRegistrationAfterCleanStop(t *testing.T) {
	f := func(name string, between func(k *cluster), want int16) {
		t.Helper()
		k := newCluster(t, bootstrap(33))
		k.run(1, 2)
		if h := k.heartbeat(1, func(q *kmsg.BrokerHeartbeatRequest) { q.WantShutdown = true }); !h.ShouldShutdown {
			t.Fatalf("%s: does not stop: %+v", name, h)
		}
		between(k)
		r := k.register(1, 2, func(q *kmsg.BrokerRegistrationRequest) {
			q.LogDirs, q.Listeners[0].Host = [][16]byte{dir(1, 7)}, "elsewhere"
		})
		if r.ErrorCode != want {
			t.Errorf("%s: %v", name, kerr.ForCode(r.ErrorCode))
		}
		k.heartbeat(1)
		if want == 0 && k.c.registration(1).Fenced {
			t.Errorf("%s: the new process is still fenced", name)
		}
	}
	f("the old process still runs", func(*cluster) {}, kerr.DuplicateBrokerRegistration.Code)
	f("the old process has ended", func(k *cluster) {
		k.gone(1)
		k.now = k.now.Add(time.Second)
	}, 0)
	f("the controller was restarted too", func(k *cluster) {
		k.c = New(k.c.opt, k.c.Image(), 2, k.c.NextOffset(), k.now)
	}, 0)
}

// Kafka can't load the record of such a registration, so the way back would be closed.
func TestCheckListener(t *testing.T) {
	f := func(name string, protocol int16, valid bool) {
		t.Helper()
		if err := checkListener(name, protocol); (err == nil) != valid {
			t.Errorf("listener %q with protocol %d: %v", name, protocol, err)
		}
	}
	f("A", 0, true)
	f("A", 3, true)
	f("A", 4, false)
	f("A", -1, false)
	f("", 0, false)
}
