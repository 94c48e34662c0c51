package controller

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/unclean"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
)

// TestQueryGoesWrong covers missing answers, and changes during a query. The simulator covers
// queries that succeed.
func TestQueryGoesWrong(t *testing.T) {
	type ends = map[kafka.BrokerID]int64
	// Brokers without an end never answer. The others refuse to reveal their epochs.
	f := func(answers ends, meanwhile func(*cluster), want kafka.BrokerID) {
		t.Helper()
		for _, byConfig := range []bool{true, false} {
			k := newCluster(t, bootstrap(33))
			k.c.opt.CompareCopies = true
			k.run(1, 2, 3, 4, 5)
			k.create("t", -1, -1, []int32{1, 2, 3, 4, 5})
			k.alterISR(1, "t", 0, 1)
			k.gone(5)
			var res Result
			if byConfig {
				setTopicConfig(k, "t", "unclean.leader.election.enable", "true")
				k.gone(1)
				k.c.periodic.fence, k.c.periodic.noOp = time.Time{}, time.Time{}
				res = k.c.Tick(k.now)
			} else {
				k.gone(1)
				res = k.c.ElectLeaders(Context{Now: k.now}, &kmsg.ElectLeadersRequest{Version: 2, ElectionType: 1})
			}
			k.now = k.now.Add(time.Second)
			meanwhile(k)
			for ; res.Query != nil; res = k.apply(res.Then()) {
				answerEnds(k.now, res.Query, answers)
			}
			if got := k.partition("t", 0).Leader; got != want {
				t.Errorf("by config %v: leader %d, want %d", byConfig, got, want)
			}
			k.checkInvariants(t)
		}
	}
	all, nothing := ends{2: 5, 3: 7, 4: 9, 5: 11}, func(*cluster) {}
	f(all, nothing, 4)
	f(ends{2: 5, 3: 7, 4: 7}, nothing, 3)
	f(ends{2: 5, 3: 7}, nothing, 3)
	f(nil, nothing, 2)
	f(all, func(k *cluster) { k.gone(4) }, 3)
	f(all, func(k *cluster) { k.heartbeat(5) }, 5)
	f(all, func(k *cluster) { k.heartbeat(1) }, 1)
}

func answerEnds(now time.Time, s *unclean.LogEndQuery, ends map[kafka.BrokerID]int64) {
	for s.Start(now, unclean.Timeout); !s.Done(); now = now.Add(10 * time.Millisecond) {
		for _, q := range s.Step(now) {
			switch end, ok := ends[q.To]; {
			case !ok:
			case q.Request.Key() == int16(kmsg.Fetch):
				q.Answer(now, nil, kerr.TopicAuthorizationFailed)
			default:
				q.Answer(now, &kmsg.ListOffsetsResponse{Topics: []kmsg.ListOffsetsResponseTopic{
					{Topic: "t", Partitions: []kmsg.ListOffsetsResponseTopicPartition{{Offset: end}}},
				}}, nil)
			}
		}
	}
}

// After a power failure of all brokers, the controller fences them one by one. So the last known
// leader has led in an epoch without records.
func TestLastLeaderLostWholeEpoch(t *testing.T) {
	type epochs = []int32 // of each record in a log
	f := func(other, leader epochs, want kafka.BrokerID) {
		t.Helper()
		k := afterBothCrashed(t, 1, 2, 1) // leader epochs 1 to 3
		for res := k.c.Tick(k.now); res.Query != nil; res = k.apply(res.Then()) {
			answerLogs(k.now, res.Query, map[kafka.BrokerID]epochs{1: leader, 2: other})
		}
		if p := k.partition("t", 0); p.Leader != want {
			t.Errorf("logs %v and %v: want leader %d: %+v", other, leader, want, p)
		}
	}
	f(epochs{1, 1, 3}, epochs{1, 1}, 2)
	f(epochs{1, 1, 2, 3}, epochs{1}, 2)
	f(epochs{1, 3, 3}, epochs{1, 1}, 1)
	f(epochs{0, 0, 3}, epochs{0, 1}, 1)
	f(epochs{1, 1}, epochs{1, 1}, 1)
}

// answerLogs answers for brokers whose logs have records with the given leader epochs. Every
// other request to a broker fails, and all requests to a broker without a log.
func answerLogs(now time.Time, s *unclean.LogEndQuery, logs map[kafka.BrokerID][]int32) {
	answerLogsUnless(now, s, logs, func() bool { return false })
}

// answerLogsUnless is like answerLogs, but all requests fail while silent returns true.
func answerLogsUnless(now time.Time, s *unclean.LogEndQuery, logs map[kafka.BrokerID][]int32, silent func() bool) {
	fails := map[kafka.BrokerID]bool{}
	for s.Start(now, time.Minute); !s.Done(); now = now.Add(10 * time.Millisecond) {
		for _, q := range s.Step(now) {
			fails[q.To] = !fails[q.To]
			if fails[q.To] || logs[q.To] == nil || silent() {
				q.Answer(now, nil, kerr.NetworkException)
				continue
			}
			log := logs[q.To]
			req, ok := q.Request.(*kmsg.FetchRequest)
			if !ok {
				q.Answer(now, &kmsg.ListOffsetsResponse{Topics: []kmsg.ListOffsetsResponseTopic{
					{Topic: "t", Partitions: []kmsg.ListOffsetsResponseTopicPartition{{Offset: int64(len(log))}}},
				}}, nil)
				continue
			}
			p, asked := kmsg.NewFetchResponseTopicPartition(), req.Topics[0].Partitions[0].LastFetchedEpoch
			switch end, _ := slices.BinarySearch(log, asked+1); {
			case len(log) == 0 || asked > log[len(log)-1]:
				p.ErrorCode = kerr.OffsetOutOfRange.Code
			case end == 0:
				p.DivergingEpoch.Epoch, p.DivergingEpoch.EndOffset = asked, 0
			case end < len(log):
				p.DivergingEpoch.Epoch, p.DivergingEpoch.EndOffset = log[end-1], int64(end)
			}
			q.Answer(now, &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{{TopicID: req.Topics[0].TopicID, Partitions: []kmsg.FetchResponseTopicPartition{p}}}}, nil)
		}
	}
}

func TestSingleCandidateDoesNotWait(t *testing.T) {
	k := newCluster(t, bootstrap(33), "unclean.leader.election.enable", "true")
	k.c.opt.CompareCopies = true
	k.run(1, 2)
	k.create("t", -1, -1, []int32{1, 2})
	k.alterISR(1, "t", 0, 1)
	k.gone(1)
	if p := k.partition("t", 0); p.Leader != 2 || p.CleanSince != p.LeaderEpoch {
		t.Errorf("%+v", p)
	}
}

// A replica must not be elected while its directory is lost, and should be once it is back.
func TestElectionAndLostDirectory(t *testing.T) {
	k := newCluster(t, bootstrap(33))
	k.register(1, 1, func(q *kmsg.BrokerRegistrationRequest) { q.LogDirs = [][16]byte{dir(1, 1), dir(1, 2)} })
	k.heartbeat(1)
	id := k.create("t", -1, -1, []int32{1}).TopicID
	expect := func(want kafka.BrokerID) {
		t.Helper()
		if p := k.partition("t", 0); p.Leader != want {
			t.Fatalf("want leader %d: %+v", want, p)
		}
	}
	assign := func(to [16]byte) {
		k.do(&kmsg.AssignReplicasToDirsRequest{BrokerID: 1, BrokerEpoch: k.epoch(1), Directories: []kmsg.AssignReplicasToDirsRequestDirectory{{
			ID: to, Topics: []kmsg.AssignReplicasToDirsRequestDirectoryTopic{{TopicID: id, Partitions: make([]kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition, 1)}},
		}}})
	}
	assign(kafka.DirLost)
	expect(kafka.NoBroker)
	assign(dir(1, 2))
	expect(1)

	k.heartbeat(1, func(q *kmsg.BrokerHeartbeatRequest) { q.WantFence = true })
	for range 2 {
		k.heartbeat(1, func(q *kmsg.BrokerHeartbeatRequest) { q.OfflineLogDirs = [][16]byte{dir(1, 2)} })
		expect(kafka.NoBroker)
	}
	if k.c.registration(1).Fenced {
		t.Error("the broker is still fenced")
	}
}

// Broker 2 is eligible, and returns without the directory of its replica. It copies the partition
// to its other directory, and must not lead before it has caught up.
func TestReplacedReplicaIsNotEligible(t *testing.T) {
	k := newCluster(t, bootstrap(33))
	k.run(1, 2)
	id := k.create("t", -1, -1, []int32{1, 2}).TopicID
	setTopicConfig(k, "t", "min.insync.replicas", "2")
	k.gone(2)
	k.register(2, 2, func(q *kmsg.BrokerRegistrationRequest) {
		q.LogDirs, q.PreviousBrokerEpoch = [][16]byte{dir(2, 1)}, k.epoch(2)
	})
	k.heartbeat(2)
	k.do(&kmsg.AssignReplicasToDirsRequest{BrokerID: 2, BrokerEpoch: k.epoch(2), Directories: []kmsg.AssignReplicasToDirsRequestDirectory{{
		ID: dir(2, 1), Topics: []kmsg.AssignReplicasToDirsRequestDirectoryTopic{{TopicID: id, Partitions: make([]kmsg.AssignReplicasToDirsRequestDirectoryTopicPartition, 1)}},
	}}})
	k.gone(1)
	if p := k.partition("t", 0); p.Leader != kafka.NoBroker {
		t.Errorf("an empty replica leads: %+v", p)
	}
	k.checkInvariants(t)
}

func TestUncleanElectionByDynamicDefault(t *testing.T) {
	k := newCluster(t, bootstrap(33))
	k.run(1, 2)
	for _, name := range []string{"t", "strict"} {
		k.create(name, -1, -1, []int32{1, 2})
		k.alterISR(1, name, 0, 1)
	}
	setTopicConfig(k, "strict", "unclean.leader.election.enable", "false")
	alterOne(k, kmsg.ConfigResourceTypeBroker, "", "unclean.leader.election.enable", kmsg.IncrementalAlterConfigOpSet, new("true"))
	k.gone(1)
	if a, b := k.partition("t", 0).Leader, k.partition("strict", 0).Leader; a != 2 || b != kafka.NoBroker {
		t.Errorf("the leaders are %d and %d", a, b)
	}
}

// afterBothCrashed returns a cluster whose next tick compares the two copies of a partition.
// Broker 1 was its last leader. Before that, the given brokers were away in turn.
func afterBothCrashed(t *testing.T, away ...int32) *cluster {
	return afterBothCrashedWith(t, func(*cluster) {}, away...)
}

// afterBothCrashedWith calls report when broker 1 has registered again, and is still fenced.
func afterBothCrashedWith(t *testing.T, report func(*cluster), away ...int32) *cluster {
	k := newCluster(t, bootstrap(33))
	k.c.opt.CompareCopies = true
	k.run(1, 2)
	k.create("t", -1, -1, []int32{1, 2})
	for _, id := range away {
		k.gone(id)
		k.now = k.now.Add(time.Second)
		k.heartbeat(id)
		k.alterISR(3-id, "t", 0, 1, 2)
	}
	k.gone(2)
	k.gone(1)
	for _, id := range []int32{2, 1} {
		k.register(id, 2)
		if id == 1 {
			report(k)
		}
		k.heartbeat(id)
	}
	k.c.periodic.fence, k.c.periodic.noOp = time.Time{}, time.Time{}
	return k
}

// The last leader, broker 1, has lost a record. A missing answer doesn't show that it is the best.
func TestLastLeaderWaitsForAnswers(t *testing.T) {
	f := func(silent kafka.BrokerID, queries int, restarts bool, want kafka.BrokerID) {
		t.Helper()
		k := afterBothCrashed(t)
		for i, res := 1, k.c.Tick(k.now); res.Query != nil; i, res = i+1, k.apply(res.Then()) {
			logs := map[kafka.BrokerID][]int32{1: {0}, 2: {0, 0}}
			if i <= queries {
				delete(logs, silent)
			}
			answerLogs(k.now, res.Query, logs)
			if restarts && i == queries {
				k.gone(int32(silent))
				k.register(int32(silent), 3)
				k.heartbeat(int32(silent))
			}
		}
		if got := k.partition("t", 0).Leader; got != want {
			t.Errorf("broker %d misses %d queries, restarts=%t: leader %d, want %d", silent, queries, restarts, got, want)
		}
	}
	for _, silent := range []kafka.BrokerID{1, 2} {
		f(silent, 1, true, 2)
		f(silent, 5, false, 2) // a session
		f(silent, 6, false, 1) // it sends heartbeats, but the controller can't reach it
	}
	f(1, 6, true, 2)
}

// Broker 2 names a longer end, and falls silent before it has named its epoch, or before it is
// compared with broker 1.
func TestUnansweredComparisonIsRepeated(t *testing.T) {
	knowsEnd := func(c unclean.Copy) bool { return c.Broker == 2 && c.End >= 0 }
	silences := []func(unclean.Copy) bool{knowsEnd, unclean.Copy.Comparing}
	f := func(other []int32, silentQueries int, want kafka.BrokerID) {
		t.Helper()
		for i := range 4 {
			enable, silence := fmt.Sprint(i%2 == 1), silences[i/2]
			k := afterBothCrashed(t, 1, 2, 1)
			setTopicConfig(k, "t", "unclean.leader.election.enable", enable)
			key := unclean.Partition{TopicPartition: kafka.TopicPartition{Topic: "t"}, TopicID: k.c.Image().Topic("t").ID, LeaderEpoch: k.partition("t", 0).LeaderEpoch}
			for n, res := 1, k.c.Tick(k.now); res.Query != nil; n, res = n+1, k.apply(res.Then()) {
				answerLogsUnless(k.now, res.Query, map[kafka.BrokerID][]int32{1: {1, 1}, 2: other}, func() bool {
					copies, _ := res.Query.Copies(key, k.c.candidates([]kafka.BrokerID{1, 2}))
					return n <= silentQueries && slices.ContainsFunc(copies, silence)
				})
			}
			if got := k.partition("t", 0).Leader; got != want {
				t.Errorf("log %v, silent in %d queries, unclean elections %s: leader %d, want %d", other, silentQueries, enable, got, want)
			}
		}
	}
	f([]int32{1, 1, 3}, 1, 2)
	f([]int32{1, 3, 3}, 1, 1)
	f([]int32{1, 1, 3}, 100, 1) // the wait ends with Kafka's choice
}

// The last leader, broker 1, knows that it lacks records. Broker 2 names a longer end, and falls
// silent before the two are compared. That is no answer, whether or not broker 1 still waits.
func TestIncompleteLastLeaderWaitsForComparison(t *testing.T) {
	f := func(other []int32, silentQueries int, want kafka.BrokerID) {
		t.Helper()
		for _, dir := range []kafka.DirectoryID{extension.IncompleteDir(3), extension.RankedDir} {
			k := afterBothCrashedWith(t, func(k *cluster) { k.reportDir(1, dir) }, 1, 2, 1, 2, 1) // leader epochs 1 to 5
			key := unclean.Partition{TopicPartition: kafka.TopicPartition{Topic: "t"}, TopicID: k.c.Image().Topic("t").ID, LeaderEpoch: k.partition("t", 0).LeaderEpoch}
			for n, res := 1, k.apply(k.c.Tick(k.now)); res.Query != nil; n, res = n+1, k.apply(res.Then()) {
				answerLogsUnless(k.now, res.Query, map[kafka.BrokerID][]int32{1: {1, 1}, 2: other}, func() bool {
					copies, _ := res.Query.Copies(key, k.c.candidates([]kafka.BrokerID{1, 2}))
					return n <= silentQueries && slices.ContainsFunc(copies, unclean.Copy.Comparing)
				})
			}
			if got := k.partition("t", 0).Leader; got != want {
				t.Errorf("log %v, silent in %d queries, directory %v: leader %d, want %d", other, silentQueries, dir, got, want)
			}
		}
	}
	f([]int32{1, 1, 3}, 1, 2)
	f([]int32{1, 3, 3}, 1, 1)
	f([]int32{1, 1, 3}, 100, 1) // the wait ends with Kafka's choice
}

// The last leader answers, and then its directory fails and returns without the last record.
func TestAnswerFromBeforeRevivalDoesNotCount(t *testing.T) {
	k := afterBothCrashed(t)
	logs := map[kafka.BrokerID][]int32{1: {0, 0}, 2: {0, 0}}
	for res := k.c.Tick(k.now); res.Query != nil; res = k.apply(res.Then()) {
		answerLogs(k.now, res.Query, logs)
		if len(logs[1]) == 2 {
			logs[1] = logs[1][:1]
			k.register(1, 2, func(q *kmsg.BrokerRegistrationRequest) { q.LogDirs = append(q.LogDirs, dir(1, 1)) })
		}
	}
	if got := k.partition("t", 0).Leader; got != 2 {
		t.Errorf("leader %d, want 2", got)
	}
}

// Tools elect the preferred leaders at any time. That must not end the wait for a longer copy.
func TestPreferredElectionLeavesLastLeaderWaiting(t *testing.T) {
	k := newCluster(t, bootstrap(33))
	k.c.opt.CompareCopies = true
	k.run(1, 2)
	k.create("t", -1, -1, []int32{1, 2})
	k.gone(2)
	k.gone(1)
	k.register(2, 2) // it is still starting
	k.register(1, 2)
	k.heartbeat(1)
	res := k.apply(k.c.ElectLeaders(Context{Now: k.now}, &kmsg.ElectLeadersRequest{Version: 2}))
	if got := k.partition("t", 0).Leader; got != kafka.NoBroker || res.Query != nil {
		t.Errorf("leader %d, query %v", got, res.Query)
	}
}
