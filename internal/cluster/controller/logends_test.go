package controller

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/unclean"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
)

// reportEnd sends a heartbeat that describes a log of t-0, whose records have the epoch 0.
func (k *cluster) reportEnd(id int32, epoch kafka.LeaderEpoch, end kafka.Offset) {
	e := extension.LogEnd{TopicIDPartition: kafka.TopicIDPartition{TopicID: k.c.Image().Topic("t").ID}, LeaderEpoch: epoch, End: end}
	if end > 0 {
		e.Epochs = []extension.EpochEnd{{End: end}}
	}
	k.heartbeat(id, func(q *kmsg.BrokerHeartbeatRequest) { extension.LogEnds.Set(&q.UnknownTags, e.AppendTo(nil)) })
}

// electWithoutAnswers holds an unclean election in which no broker can be asked.
func (k *cluster) electWithoutAnswers() kafka.BrokerID {
	res := k.apply(k.c.ElectLeaders(Context{Now: k.now}, &kmsg.ElectLeadersRequest{Version: 2, ElectionType: 1}))
	for ; res.Query != nil; res = k.apply(res.Then()) {
		res.Query.Start(k.now, unclean.Timeout)
		for _, q := range res.Query.Step(k.now) {
			q.Answer(k.now, nil, unclean.ErrNoListener)
		}
	}
	return k.partition("t", 0).Leader
}

// Broker 1 was the last leader and lacks records. Broker 2 is whole, but may be stale.
func TestElectionByHeartbeats(t *testing.T) {
	f := func(name string, want kafka.BrokerID, report func(k *cluster, epoch kafka.LeaderEpoch)) {
		t.Helper()
		k, _ := stopAndReturn(t, 33, map[int32]copyOf{1: {5, 10}, 2: {2, -1}})
		report(k, k.partition("t", 0).LeaderEpoch)
		if got := k.electWithoutAnswers(); got != want {
			t.Errorf("%s: broker %d leads, want %d", name, got, want)
		}
	}
	f("no reports", 1, func(*cluster, kafka.LeaderEpoch) {})
	f("only the other one reports", 1, func(k *cluster, e kafka.LeaderEpoch) { k.reportEnd(2, e, 2) })
	f("the other one has all that was lost", 2, func(k *cluster, e kafka.LeaderEpoch) { k.reportEnd(2, e, 10) })
	f("the last leader is empty", 2, func(k *cluster, e kafka.LeaderEpoch) { k.reportEnd(1, e, 0) })
	f("a stale copy", 1, func(k *cluster, e kafka.LeaderEpoch) { k.reportEnd(1, e, 5); k.reportEnd(2, e, 2) })
	f("a longer copy", 2, func(k *cluster, e kafka.LeaderEpoch) { k.reportEnd(1, e, 5); k.reportEnd(2, e, 7) })
	f("a report from an earlier epoch", 1, func(k *cluster, e kafka.LeaderEpoch) { k.reportEnd(1, e, 5); k.reportEnd(2, e-1, 7) })
	f("a broker that has gone silent", 1, func(k *cluster, e kafka.LeaderEpoch) {
		k.reportEnd(2, e, 7)
		k.now = k.now.Add(k.c.opt.SessionTimeout - time.Second)
		k.reportEnd(1, e, 5)
	})
}

func TestElectionOfNewDisk(t *testing.T) {
	k := newCluster(t, bootstrap(33), "unclean.leader.election.enable", "true")
	k.c.opt.CompareCopies = true
	k.run(1)
	k.create("t", -1, -1, []int32{1})
	k.gone(1)
	k.register(1, 2, func(q *kmsg.BrokerRegistrationRequest) { q.LogDirs = [][16]byte{dir(1, 1)} })
	k.heartbeat(1)
	if k.electWithoutAnswers() != kafka.NoBroker {
		t.Fatal("a replica was elected whose directory may only have failed")
	}
	k.reportEnd(1, k.partition("t", 0).LeaderEpoch, kafka.NoOffset)
	if res, _ := k.c.electByConfig(nil, 1); len(res.Records) > 0 {
		t.Fatal("the old disk was given up without an operator")
	}
	k.electWithoutAnswers()
	if p := k.partition("t", 0); p.Leader != 1 || p.Directory(1) != kafka.DirUnassigned {
		t.Errorf("%+v", p)
	}
}
