package controller

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"github.com/highwater/highwater/internal/cluster/liveness"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
)

// Rapid would draw a new seed in each run. Only the campaign passes another one.
func TestMain(m *testing.M) {
	if err := flag.Set("rapid.seed", "1"); err != nil { // the command line wins
		panic(err)
	}
	m.Run()
}

// TestRandomOperations registers, crashes and stops brokers, changes ISRs, moves replicas, and
// creates and deletes topics. After every step, the invariants must hold, no epoch may have
// decreased, and each leader epoch must have at most one leader. Only eligible replicas may become
// leaders unless an unclean election was allowed. At the end, replaying all records on an empty
// image should yield the working state.
func TestRandomOperations(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		var features []metadata.FeatureSetting
		if !rapid.Bool().Draw(r, "elr") {
			features = append(features, metadata.FeatureSetting{Name: metadata.EligibleLeaderReplicasVersionFeature, Level: 0})
		}
		version := rapid.SampledFrom([]metadata.Version{33, 33, 25, 17, 12, 11}).Draw(r, "metadata.version")
		if version < 23 {
			features = nil
		}
		k := newCluster(t, bootstrap(version, features...), "min.insync.replicas", fmt.Sprint(rapid.IntRange(1, 3).Draw(r, "min.insync.replicas")))
		k.c.opt.Rand = newRand(rapid.Uint64().Draw(r, "seed"))
		type alive struct{ up, clean bool }
		brokers := make([]alive, 6)
		incarnation := byte(0)
		seen := map[string]metadata.Partition{}
		check := func(unclean func(topic string) bool) {
			if len(k.log)%8 == 0 {
				k.share(r)
			}
			k.checkInvariants(r)
			for topic := range k.c.Image().Topics() {
				for id, p := range topic.Partitions() {
					key := fmt.Sprint(topic.ID, id)
					old, ok := seen[key]
					if ok {
						if p.LeaderEpoch < old.LeaderEpoch || p.PartitionEpoch < old.PartitionEpoch {
							r.Fatalf("%s-%d: an epoch went back", topic.Name, id)
						}
						if p.Leader != old.Leader && p.LeaderEpoch == old.LeaderEpoch {
							r.Fatalf("%s-%d: two leaders %d and %d in epoch %d", topic.Name, id, old.Leader, p.Leader, p.LeaderEpoch)
						}
					}
					seen[key] = p
				}
			}
		}
		id := func() int32 { return rapid.Int32Range(0, 5).Draw(r, "broker") }
		topics := []string{"a", "b", "c"}
		anyPartition := func() (string, int32, metadata.Partition, bool) {
			t := k.c.Image().Topic(rapid.SampledFrom(topics).Draw(r, "topic"))
			if t == nil || t.Len() == 0 {
				return "", 0, metadata.Partition{}, false
			}
			n := rapid.Int32Range(0, int32(t.Len())-1).Draw(r, "partition")
			p, _ := t.Partition(n)
			return t.Name, n, p, true
		}
		for _, rack := range []string{"a", "b", "c"} {
			k.register(int32(incarnation), 0, inRack(rack))
			k.heartbeat(int32(incarnation))
			brokers[incarnation].up = true
			incarnation++
		}
		r.Repeat(map[string]func(*rapid.T){
			"": func(*rapid.T) { check(nil) },
			"start": func(*rapid.T) {
				n := id()
				if brokers[n].up {
					return
				}
				incarnation++
				rack := inRack(rapid.SampledFrom([]string{"a", "b", "c"}).Draw(r, "rack"))
				q := k.register(n, incarnation, rack, func(q *kmsg.BrokerRegistrationRequest) {
					if old := k.c.registration(kafka.BrokerID(n)); old != nil && brokers[n].clean {
						q.PreviousBrokerEpoch = int64(old.Epoch)
					}
				})
				if q.ErrorCode == kerr.DuplicateBrokerRegistration.Code {
					return // the previous process still has a session
				}
				if q.ErrorCode != 0 {
					r.Fatalf("register %d: %v", n, kerr.ForCode(q.ErrorCode))
				}
				brokers[n].up = true
			},
			"heartbeat": func(*rapid.T) {
				if n := id(); brokers[n].up {
					k.heartbeat(n)
				}
			},
			"stop": func(*rapid.T) {
				n := id()
				if !brokers[n].up {
					return
				}
				h := k.heartbeat(n, func(q *kmsg.BrokerHeartbeatRequest) { q.WantShutdown = true })
				if h.ShouldShutdown {
					brokers[n] = alive{clean: true}
					if rapid.Bool().Draw(r, "noticed") {
						k.gone(n)
					}
				}
			},
			"crash": func(*rapid.T) {
				n := id()
				brokers[n] = alive{}
				if rapid.Bool().Draw(r, "noticed") {
					k.gone(n)
				}
			},
			"time": func(*rapid.T) {
				k.now = k.now.Add(time.Duration(rapid.IntRange(1, 12).Draw(r, "seconds")) * time.Second)
				for i := range brokers {
					if b := k.c.registration(kafka.BrokerID(i)); b != nil && brokers[i].up && rapid.Bool().Draw(r, "beats") {
						k.heartbeat(int32(i))
					}
				}
				for !k.c.Deadline().After(k.now) {
					k.apply(k.c.Tick(k.now))
					k.checkInvariants(r)
				}
			},
			"create": func(*rapid.T) {
				k.create(rapid.SampledFrom(topics).Draw(r, "topic"), rapid.Int32Range(1, 4).Draw(r, "partitions"), rapid.Int16Range(1, 4).Draw(r, "factor"))
			},
			"delete": func(*rapid.T) {
				req := kmsg.NewPtrDeleteTopicsRequest()
				req.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: new(rapid.SampledFrom(topics).Draw(r, "topic"))}}
				k.do(req)
			},
			"isr": func(*rapid.T) {
				topic, n, p, ok := anyPartition()
				if !ok || p.Leader == kafka.NoBroker {
					return
				}
				var isr []int32
				for _, b := range p.Replicas {
					if b == p.Leader || rapid.Bool().Draw(r, "in") {
						isr = append(isr, int32(b))
					}
				}
				k.alterISR(int32(p.Leader), topic, n, isr...)
			},
			"elect": func(*rapid.T) {
				req := kmsg.NewPtrElectLeadersRequest()
				req.ElectionType = rapid.Int8Range(0, 1).Draw(r, "unclean")
				k.do(req)
			},
			"unclean": func(*rapid.T) {
				setTopicConfig(k, rapid.SampledFrom(topics).Draw(r, "topic"), "unclean.leader.election.enable", rapid.SampledFrom([]string{"true", "false"}).Draw(r, "value"))
			},
			"leaderRacks": func(*rapid.T) {
				racks := rapid.SampledFrom([]string{"", "a", "b", "b,a"}).Draw(r, "racks")
				k.apply(Result{Records: []Record{configRecord(clusterDefaults, safeguard.LeaderRacksKey, &racks)}})
			},
			"absent": func(*rapid.T) {
				var suspects []liveness.Suspect
				for _, n := range []int32{id(), id()} {
					if k.c.registration(kafka.BrokerID(n)) != nil {
						suspects = append(suspects, k.absent(n, 0, 1, 2, 3, 4, 5))
					}
				}
				k.judge(suspects...)
			},
			"minISR": func(*rapid.T) {
				setTopicConfig(k, rapid.SampledFrom(topics).Draw(r, "topic"), "min.insync.replicas", fmt.Sprint(rapid.IntRange(1, 4).Draw(r, "value")))
			},
			"move": func(*rapid.T) {
				topic, n, _, ok := anyPartition()
				if !ok {
					return
				}
				req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
				req.AllowReplicationFactorChange = true
				q := kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: n}
				if rapid.IntRange(0, 3).Draw(r, "cancel") > 0 {
					q.Replicas = rapid.SliceOfNDistinct(rapid.Int32Range(0, 5), 1, 4, rapid.ID).Draw(r, "replicas")
				}
				req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: topic, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{q}}}
				k.do(req)
			},
			"offline": func(*rapid.T) {
				if n := id(); brokers[n].up && rapid.IntRange(0, 4).Draw(r, "rarely") == 0 {
					k.heartbeat(n, func(q *kmsg.BrokerHeartbeatRequest) { q.OfflineLogDirs = [][16]byte{dir(n, 0)} })
				}
			},
			"unregister": func(*rapid.T) {
				n := id()
				if brokers[n].up || rapid.IntRange(0, 4).Draw(r, "rarely") > 0 {
					return
				}
				req := givingUp(0)
				req.BrokerID = n
				k.at(req)
			},
		})
		k.checkReplay()
	})
}
