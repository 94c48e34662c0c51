package controller

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
)

// TestWaitForLastLeader lets broker 1 lead alone. It then stops, and broker 2 comes back first.
func TestWaitForLastLeader(t *testing.T) {
	returned := func(minISR string, cleanly bool) *cluster {
		k := threeBrokers(t)
		k.c.opt.CompareCopies = true
		if minISR != "" {
			setTopicConfig(k, "t", minISRKey, minISR)
		}
		k.gone(3)
		k.gone(2)
		k.gone(1)
		stop := extension.CleanStop{Epoch: kafka.BrokerEpoch(k.epoch(2)), MetadataEnd: k.c.NextOffset()}
		k.register(2, 9, func(r *kmsg.BrokerRegistrationRequest) {
			if cleanly {
				r.PreviousBrokerEpoch = int64(stop.Epoch)
			} else {
				extension.CrashExcept.SetJSON(&r.UnknownTags, stop)
			}
		})
		k.heartbeat(2)
		return k
	}
	f := func(name string, k *cluster, after time.Duration, want kafka.BrokerID) {
		t.Helper()
		if got := k.leaderAfter(after, 2); got != want {
			t.Errorf("%s: %s, want leader %d", name, k.state("t", 0), want)
		}
		k.checkInvariants(t)
	}
	f("a crash", returned("", false), 0, 2)

	// All three have stopped at once, so the controller takes broker 3 for the last leader.
	k := threeBrokers(t)
	k.c.opt.CompareCopies = true
	k.c = New(k.c.opt, k.c.Image(), 2, k.c.NextOffset(), k.now)
	for _, id := range []int32{1, 2} {
		epoch := k.epoch(id)
		k.disconnected(kafka.BrokerID(id), epoch)
		k.register(id, 99, func(r *kmsg.BrokerRegistrationRequest) { r.PreviousBrokerEpoch = epoch })
	}
	k.heartbeat(2)
	f("a stop of all at once", k, 3*k.c.opt.SessionTimeout, 2)

	k = returned("2", true)
	f("a named minimum", k, time.Second, kafka.NoBroker)
	f("a named minimum, later", k, 2*k.c.opt.SessionTimeout, 2)

	for name, end := range map[string]kmsg.Request{"an unclean election": &kmsg.ElectLeadersRequest{Version: 2, ElectionType: 1}, "unregistering": givingUp(1)} {
		k = returned("", true)
		f("the default", k, time.Minute, kafka.NoBroker)
		k.do(end)
		f(name, k, k.c.opt.SessionTimeout, 2)
	}
}

// TestControllersStartFirst stops all nodes at once. The new controller fences the brokers before
// they return, so none of them has run alone.
func TestControllersStartFirst(t *testing.T) {
	k := threeBrokers(t)
	k.c.opt.CompareCopies = true
	k.c = New(k.c.opt, k.c.Image(), 2, k.c.NextOffset(), k.now)
	k.leaderAfter(4 * k.c.opt.SessionTimeout)
	for _, id := range []int32{1, 2} {
		epoch := k.epoch(id)
		k.register(id, 99, func(r *kmsg.BrokerRegistrationRequest) { r.PreviousBrokerEpoch = epoch })
		k.heartbeat(id)
	}
	if leader := k.leaderAfter(2*k.c.opt.SessionTimeout, 1, 2); leader != 2 {
		t.Errorf("the state is %s", k.state("t", 0))
	}
}

// TestLastLeaderRunsWithoutItsLog lets the directory of the last leader fail. Its broker runs, so
// the follower that returns has nothing to wait for.
func TestLastLeaderRunsWithoutItsLog(t *testing.T) {
	k := threeBrokers(t)
	k.c.opt.CompareCopies = true
	k.gone(3)
	k.gone(2)
	k.reportDir(1, kafka.DirLost)
	k.heartbeat(1)
	epoch := k.epoch(2)
	k.register(2, 9, func(r *kmsg.BrokerRegistrationRequest) { r.PreviousBrokerEpoch = epoch })
	k.heartbeat(2)
	if leader := k.leaderAfter(k.c.opt.SessionTimeout/2, 1, 2); leader != 2 {
		t.Errorf("the state is %s", k.state("t", 0))
	}
}

// TestLastLeaderLosesItsDisk crashes all brokers, and none vouches for its logs. The last leader's
// log is then lost too. The others may lack records, so only an unclean election ends the wait.
func TestLastLeaderLosesItsDisk(t *testing.T) {
	k := threeBrokers(t)
	k.c.opt.CompareCopies = true
	for _, id := range []int32{3, 2, 1} {
		k.gone(id)
	}
	for _, id := range []int32{3, 2, 1} {
		k.register(id, 9)
	}
	k.reportDir(1, kafka.DirLost)
	for _, id := range []int32{3, 2, 1} {
		k.heartbeat(id)
	}
	if k.leaderAfter(time.Minute, 1, 2, 3) != kafka.NoBroker {
		t.Fatalf("without an operator: %s", k.state("t", 0))
	}
	res, _ := k.c.Handle(Context{Now: k.now}, &kmsg.ElectLeadersRequest{Version: 2, ElectionType: 1})
	for res = k.apply(res); res.Query != nil; res = k.apply(res.Then()) {
		answerEnds(k.now, res.Query, map[kafka.BrokerID]int64{2: 10, 3: 20})
	}
	if k.partition("t", 0).Leader != 3 {
		t.Errorf("after an unclean election: %s", k.state("t", 0))
	}
	k.checkInvariants(t)
}
