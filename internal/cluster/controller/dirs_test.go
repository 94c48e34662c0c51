package controller

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata"
)

// twoReplicas returns a cluster in which broker 1 leads t-0, broker 2 follows, and both are needed
// for min.insync.replicas.
func twoReplicas(t *testing.T) *cluster {
	k := newCluster(t, bootstrap(33))
	k.run(1, 2)
	k.create("t", -1, -1, []int32{1, 2})
	setTopicConfig(k, "t", "min.insync.replicas", "2")
	return k
}

// restartWith starts a broker with the given log directory after a clean shutdown.
func (k *cluster) restartWith(id int32, incarnation byte, d [16]byte) {
	k.t.Helper()
	r := k.register(id, incarnation, func(q *kmsg.BrokerRegistrationRequest) {
		q.LogDirs, q.PreviousBrokerEpoch = [][16]byte{d}, k.epoch(id)
	})
	if r.ErrorCode != 0 || k.heartbeat(id).IsFenced {
		k.t.Fatalf("broker %d is not in service: %+v", id, r)
	}
}

// reportDir reports the directory of a broker's replica of t-0.
func (k *cluster) reportDir(id int32, d [16]byte, flags ...extension.Field) {
	k.t.Helper()
	partitions := make([]kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition, 1)
	for _, f := range flags {
		f.SetIf(&partitions[0].UnknownTags, true)
	}
	k.do(&kmsg.AssignReplicasToDirsRequest{BrokerID: id, BrokerEpoch: k.epoch(id), Directories: []kmsg.AssignReplicasToDirsRequestDirectory{{
		ID: d, Topics: []kmsg.AssignReplicasToDirsRequestDirectoryTopic{{
			TopicID: k.c.Image().Topic("t").ID, Partitions: partitions,
		}},
	}}})
}

// Broker 2 returns without the directory of its replica. It sees a leader, so it creates an empty
// log. The leader dies before broker 2 has reported the new directory.
func TestLeaderDiesBeforeReplacedReplicaIsReported(t *testing.T) {
	f := func(name, want string, replace func(k *cluster)) {
		t.Run(name, func(t *testing.T) {
			k := twoReplicas(t)
			replace(k)
			k.gone(1)
			k.reportDir(2, dir(2, 1))
			k.run(3) // unfencing any broker starts elections
			k.expect("t", 0, want)
			k.checkInvariants(t)
			k.checkReplay()
		})
	}
	f("eligible", "leader=-1 epoch=1 replicas=[1 2] isr=[] elr=[1] last=[1]", func(k *cluster) {
		k.gone(2)
		k.restartWith(2, 2, dir(2, 1))
	})
	f("still in the ISR", "leader=-1 epoch=1 replicas=[1 2] isr=[] elr=[1] last=[1]", func(k *cluster) {
		k.now = k.now.Add(2 * k.c.opt.SessionTimeout)
		k.restartWith(2, 2, dir(2, 1))
	})
	f("the directory failed before", "leader=-1 epoch=3 replicas=[1 2] isr=[] elr=[1] last=[1]", func(k *cluster) {
		k.register(2, 1, func(q *kmsg.BrokerRegistrationRequest) { q.LogDirs = append(q.LogDirs, dir(2, 1)) })
		k.heartbeat(2, func(q *kmsg.BrokerHeartbeatRequest) { q.OfflineLogDirs = [][16]byte{dir(2, 0)} })
		k.gone(2)
		k.gone(1)
		// The leader returns before the first heartbeat of broker 2's new process.
		k.register(2, 2, func(q *kmsg.BrokerRegistrationRequest) {
			q.LogDirs, q.PreviousBrokerEpoch = [][16]byte{dir(2, 1)}, k.epoch(2)
		})
		k.restartWith(1, 2, dir(1, 0))
		k.heartbeat(2)
	})
	f("the leader returns later", "leader=-1 epoch=3 replicas=[1 2] isr=[] elr=[1] last=[1]", func(k *cluster) {
		k.gone(2)
		k.gone(1)
		k.restartWith(2, 2, dir(2, 1))
		k.restartWith(1, 2, dir(1, 0))
	})
}

// Without a leader, a broker creates no empty log. If it reports another directory, the log was
// moved there, and may be the only complete one.
func TestMovedReplicaStaysEligible(t *testing.T) {
	k := twoReplicas(t)
	k.gone(2)
	k.gone(1)
	k.restartWith(2, 2, dir(2, 1))
	k.reportDir(2, dir(2, 1))
	k.run(3)
	k.expect("t", 0, "leader=2 epoch=2 replicas=[1 2] isr=[2] elr=[1]")
}

// A broker doesn't replace the logs of a directory that fails while it runs.
func TestReplicaInFailedDirectoryStaysEligible(t *testing.T) {
	k := twoReplicas(t)
	k.register(2, 1, func(q *kmsg.BrokerRegistrationRequest) { q.LogDirs = append(q.LogDirs, dir(2, 1)) })
	k.heartbeat(2, func(q *kmsg.BrokerHeartbeatRequest) { q.OfflineLogDirs = [][16]byte{dir(2, 0)} })
	k.gone(1)
	k.expect("t", 0, "leader=-1 epoch=1 replicas=[1 2] isr=[] elr=[1 2] last=[1]")
	k.restartWith(1, 2, dir(1, 0))
	k.expect("t", 0, "leader=1 epoch=2 replicas=[1 2] isr=[1] elr=[2]")

	k.reportDir(2, dir(2, 1)) // a log in another directory may be empty
	k.expect("t", 0, "leader=1 epoch=2 replicas=[1 2] isr=[1]")
}

// A broker stops before it has reported a replica's directory, and returns without that directory.
func TestUnreportedReplicaIsNotEligible(t *testing.T) {
	k := newCluster(t, bootstrap(33))
	k.run(1)
	k.register(2, 1, func(q *kmsg.BrokerRegistrationRequest) { q.LogDirs = append(q.LogDirs, dir(2, 1)) })
	k.heartbeat(2)
	k.create("t", -1, -1, []int32{1, 2})
	setTopicConfig(k, "t", "min.insync.replicas", "2")
	k.gone(2)
	k.gone(1)
	k.restartWith(2, 2, dir(2, 1))
	k.expect("t", 0, "leader=-1 epoch=1 replicas=[1 2] isr=[] elr=[1] last=[1]")
}

// A replica that returns with its directory may have lost records. It must not be elected from the
// ELR before the other one is back.
func TestRevivedReplicaIsNotEligible(t *testing.T) {
	k := twoReplicas(t)
	both := func(q *kmsg.BrokerRegistrationRequest) { q.LogDirs = append(q.LogDirs, dir(2, 1)) }
	k.register(2, 1, both)
	k.heartbeat(2, func(q *kmsg.BrokerHeartbeatRequest) { q.OfflineLogDirs = [][16]byte{dir(2, 0)} })
	k.gone(1)
	k.reportDir(2, kafka.DirLost)
	k.expect("t", 0, "leader=-1 epoch=1 replicas=[1 2] isr=[] elr=[1 2] last=[1]")
	k.register(2, 1, both)
	k.reportDir(2, dir(2, 0))
	k.expect("t", 0, "leader=-1 epoch=1 replicas=[1 2] isr=[] elr=[1] last=[1]")
	k.checkInvariants(t)
	k.checkReplay()
}

// The directories of both replicas fail, and are revived: first that of the last leader, which has
// lost its tail. The election should wait for the other copy, but only for a session.
func TestElectionWaitsForRevivedReplica(t *testing.T) {
	for want, reports := range map[kafka.BrokerID]bool{1: false, 2: true} {
		k := &recovering{cluster: twoReplicas(t), logs: map[kafka.BrokerID][]int32{1: {0}, 2: {0, 0}}}
		k.c.opt.CompareCopies = true
		both := func(q *kmsg.BrokerRegistrationRequest) { q.LogDirs = append(q.LogDirs, dir(q.BrokerID, 1)) }
		for _, id := range []int32{2, 1} {
			k.register(id, 1, both)
			k.heartbeat(id, func(q *kmsg.BrokerHeartbeatRequest) { q.OfflineLogDirs = [][16]byte{dir(id, 0)} })
		}
		k.reportDir(1, kafka.DirLost)
		k.register(1, 1, both)
		k.reportDir(1, dir(1, 0))
		k.pass(3)
		k.reportDir(2, kafka.DirLost)
		k.register(2, 1, both)
		k.pass(1)
		k.cluster.expect("t", 0, "leader=-1 epoch=1 replicas=[1 2] isr=[] last=[1]")
		if reports {
			k.reportDir(2, dir(2, 0))
		}
		k.expect(want, "")
	}
}

// A fetch from before the failure may still be on its way, with an offset that the replica has lost
// since. It must not bring the replica into the ISR. That holds for each failure.
func TestLostReplicaBeginsALeaderEpoch(t *testing.T) {
	k := twoReplicas(t)
	k.reportDir(2, kafka.DirLost)
	k.expect("t", 0, "leader=1 epoch=1 replicas=[1 2] isr=[1] elr=[2]")
	k.reportDir(2, kafka.DirLost)
	k.expect("t", 0, "leader=1 epoch=2 replicas=[1 2] isr=[1] elr=[2]")
	k.checkInvariants(t)
	k.checkReplay()
}

// The next leader is alone in the ISR, and may lose committed records in a power failure.
func TestResignedLeaderStaysEligible(t *testing.T) {
	f := func(between kafka.DirectoryID, want string, flags ...extension.Field) {
		t.Helper()
		k := twoReplicas(t)
		k.reportDir(1, between)
		k.reportDir(1, dir(1, 0), flags...)
		k.expect("t", 0, "leader=2 epoch=1 replicas=[1 2] isr=[2]"+want)
		k.checkInvariants(t)
	}
	f(kafka.DirLost, " elr=[1]", extension.SameLog)
	f(kafka.DirLost, "")
	f(extension.IncompleteDir(0), "", extension.SameLog)
}

// Two damaged replicas must not only elect each other.
func TestHandoverGoesOnInTheList(t *testing.T) {
	p := &metadata.Partition{Leader: 2, Replicas: []kafka.BrokerID{1, 2, 3}, Directories: []kafka.DirectoryID{dir(1, 0), kafka.DirLost, dir(3, 0)}}
	b := &change{now: p, replicas: p.Replicas, isr: []kafka.BrokerID{1, 3}, acceptable: func(kafka.BrokerID) bool { return true }}
	if got := b.cleanLeader(); got != 3 {
		t.Errorf("broker %d leads after a handover", got)
	}
	p.Directories[1] = dir(2, 0)
	if got := b.cleanLeader(); got != 1 {
		t.Errorf("broker %d leads after a failure", got)
	}
}
