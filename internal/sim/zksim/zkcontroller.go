package zksim

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/zookeeper/znode"
)

// zkController is the controller in a broker. Like Kafka's, it has one thread, and a change of
// several nodes is several transactions. So a claim can arrive between any two of them.
type zkController struct {
	b        *broker
	zk       *zooKeeper
	resigned bool
	epoch    int32
	fence    znode.Op

	busy  bool
	inbox []func()     // requests
	plan  [][]znode.Op // the rest of the current change
	then  func()       // after the plan
	seen  int          // zooKeeper.commits when there was nothing to do

	peers    map[int32]*peer // the live brokers
	moves    map[partitionID]bool
	deleting map[kafka.TopicID]bool
}

// peer is the channel to one session of a broker.
type peer struct {
	epoch   int64
	queue   []*order
	sending bool
	sent    map[partitionID]int32 // leader epochs
	live    []int32
	leaders map[kafka.TopicPartition]int32
}

// elect makes a broker the controller. /controller must be missing.
func elect(b *broker) *zkController {
	z := b.c.zk
	node := z.tree()[epochPath]
	epoch, err := strconv.Atoi(string(node.Data))
	b.c.check.must(err)
	k := &zkController{b: b, zk: z, epoch: int32(epoch + 1), fence: znode.Op{Kind: znode.Check, Path: epochPath, Version: node.Version + 1},
		peers: map[int32]*peer{}, moves: map[partitionID]bool{}, deleting: map[kafka.TopicID]bool{}}
	data := fmt.Appendf(nil, `{"version":2,"brokerid":%d,"timestamp":"0","kraftControllerEpoch":-1}`, b.id)
	b.c.check.must(z.commit(k, append(z.put(epochPath, fmt.Append(nil, k.epoch)), z.put(controllerPath, data)...)...))
	z.owners[controllerPath] = b.session
	b.c.count("brokers elected")
	return k
}

func (k *zkController) String() string { return fmt.Sprintf("broker %d in epoch %d", k.b.id, k.epoch) }

func (k *zkController) request(f func()) {
	k.inbox = append(k.inbox, f)
	k.wake()
}

func (k *zkController) wake() {
	if !k.busy && !k.resigned && (len(k.inbox)+len(k.plan) > 0 || k.seen != k.zk.commits) {
		k.busy = true
		k.b.after(k.b.c.latency(), k.step)
	}
}

func (k *zkController) step() {
	k.busy = false
	switch {
	case k.resigned || k.b.cut || !k.zk.up():
		return
	case len(k.plan) > 0:
		err := k.zk.commit(k, append([]znode.Op{k.fence}, k.plan[0]...)...)
		k.plan = k.plan[1:]
		if err != nil {
			k.plan, k.then = nil, nil
			k.resigned = k.zk.tree()[epochPath].Version != k.fence.Version
		} else if then := k.then; len(k.plan) == 0 && then != nil {
			k.then = nil
			then()
		}
	case k.zk.tree()[epochPath].Version == k.fence.Version && k.decide():
		// Kafka decides from its cache, so a deposed controller learns nothing of its successor.
	case len(k.inbox) > 0:
		f := k.inbox[0]
		k.inbox = k.inbox[1:]
		f()
	default:
		k.seen = k.zk.commits
	}
	k.wake()
}

// decide plans the next change. If there is none, it informs the brokers and returns false.
func (k *zkController) decide() bool {
	live := map[int32]int64{}
	for _, b := range k.b.c.brokers {
		node, ok := k.zk.tree()[b.path()]
		if p := k.peers[b.id]; p != nil && (!ok || p.epoch != node.Changed) {
			p.queue = nil
			delete(k.peers, b.id)
			clear(k.deleting)
		}
		if ok {
			live[b.id] = node.Changed
		}
	}
	for _, id := range slices.Sorted(maps.Keys(live)) {
		if k.peers[id] == nil {
			k.peers[id] = &peer{epoch: live[id], sent: map[partitionID]int32{}}
		}
	}
	for _, path := range k.zk.tree().Match(deletionsDir + "*") {
		if k.deleteTopic(path[len(deletionsDir):]) {
			return true
		}
	}
	for _, t := range k.zk.topics {
		for _, s := range t.partitions {
			if !t.marked && s.controllerEpoch <= k.epoch && (k.repair(s) || k.move(t, s)) {
				return true
			}
		}
	}
	k.announce()
	return false
}

func (k *zkController) dead(id int32) bool { return k.peers[id] == nil }

func (k *zkController) write(s state) {
	k.plan = append(k.plan, k.zk.put(s.path(), k.zk.encode(stateNode{1, k.epoch, s.leader, s.leaderEpoch, s.isr})))
}

func firstOf(replicas, isr []int32) int32 {
	if i := slices.IndexFunc(replicas, in(isr)); i >= 0 {
		return replicas[i]
	}
	return -1
}

// repair gives a partition its first state, takes dead brokers out of its ISR, or elects a leader.
func (k *zkController) repair(s state) bool {
	alive := without(s.isr, k.dead)
	switch {
	case s.isr == nil:
		s.isr = without(s.replicas, k.dead)
		if len(s.isr) == 0 {
			return false
		}
		s.leader, s.leaderEpoch = s.isr[0], -1
	case len(alive) == 0 && s.leader == -1, len(alive) == len(s.isr) && s.leader != -1:
		return false
	case len(alive) == 0:
		s.leader, s.isr = -1, []int32{s.leader}
	case k.dead(s.leader):
		s.leader, s.isr = firstOf(s.replicas, alive), alive
	default:
		s.isr = alive
	}
	s.leaderEpoch++
	k.write(s)
	return true
}

// move takes the next step of a reassignment.
func (k *zkController) move(t *topic, s state) bool {
	id, target := partitionID{s.id, s.Partition}, without(s.replicas, in(s.removing))
	s.leaderEpoch++
	switch {
	case !s.moving() || s.isr == nil:
		return false
	case !k.moves[id]: // brokers accept the new replicas only with a new leader epoch
		k.moves[id] = true
		k.write(s)
		return true
	case s.leader == -1 || len(without(target, in(s.isr))) > 0:
		return false
	}
	s.isr = target
	if !slices.Contains(target, s.leader) {
		s.leader = target[0]
	}
	k.write(s)
	k.assign(t, s.Partition, target, nil, nil)
	k.then = func() {
		for _, removed := range s.removing {
			k.send(removed, &order{stop: []state{s}})
		}
	}
	return true
}

func (k *zkController) assign(t *topic, n int32, replicas, adding, removing []int32) {
	partitions := slices.Clone(t.partitions)
	partitions[n] = state{replicas: replicas, adding: adding, removing: removing}
	delete(k.moves, partitionID{t.id, n})
	k.plan = append(k.plan, k.zk.put(topicsDir+t.name, k.zk.encodeTopic(t.id, partitions)))
}

func (k *zkController) reassign(name string, n int32, target []int32) {
	if t := named(k.zk.topics, name); t != nil && !t.marked && int(n) < len(t.partitions) && !t.partitions[n].moving() {
		old := t.partitions[n].replicas
		if adding, removing := without(target, in(old)), without(old, in(target)); len(adding)+len(removing) > 0 {
			k.assign(t, n, slices.Concat(target, removing), adding, removing)
		}
	}
}

// deleteTopic removes a topic's nodes once every replica has been deleted.
func (k *zkController) deleteTopic(name string) bool {
	if t := named(k.zk.topics, name); t != nil {
		if slices.ContainsFunc(t.partitions, func(s state) bool { return slices.ContainsFunc(s.replicas, k.dead) }) {
			return false
		}
		waits := false
		for _, s := range t.partitions {
			s.leaderEpoch = deleted
			for _, id := range s.replicas {
				if !k.deleting[t.id] {
					k.send(id, &order{stop: []state{s}})
				}
				waits = waits || len(k.peers[id].queue) > 0
			}
		}
		k.deleting[t.id] = true
		if waits {
			return false
		}
	}
	k.plan = append(k.plan, k.zk.remove(topicsDir+name), k.zk.remove(configDir+"topics/"+name), k.zk.remove(deletionsDir+name))
	return true
}

// announce sends each broker the states with a new leader epoch, and the metadata if it is new.
func (k *zkController) announce() {
	live, leaders := slices.Sorted(maps.Keys(k.peers)), map[kafka.TopicPartition]int32{}
	var states []state
	for _, t := range k.zk.topics {
		for _, s := range t.partitions {
			if !t.marked && s.isr != nil {
				states, leaders[s.TopicPartition] = append(states, s), s.leader
			}
		}
	}
	for _, id := range live {
		p, o := k.peers[id], &order{}
		if !slices.Equal(p.live, live) || !maps.Equal(p.leaders, leaders) {
			p.live, p.leaders = live, leaders
			k.send(id, &order{update: true, full: true, live: live, states: states})
		}
		for _, s := range states {
			key := partitionID{s.id, s.Partition}
			if epoch, ok := p.sent[key]; (!ok || epoch != s.leaderEpoch) && slices.Contains(s.replicas, id) {
				p.sent[key], o.states = s.leaderEpoch, append(o.states, s)
			}
		}
		if len(o.states) > 0 {
			k.send(id, o)
		}
	}
}

func (k *zkController) send(id int32, o *order) {
	if p := k.peers[id]; p != nil {
		o.from, o.controllerEpoch, o.brokerEpoch = k.b.id, k.epoch, p.epoch
		p.queue = append(p.queue, o)
		k.flush(k.b.c.broker(id), p)
	}
}

func (k *zkController) flush(to *broker, p *peer) {
	if p.sending || k.resigned || len(p.queue) == 0 {
		return
	}
	p.sending = true
	o := p.queue[0]
	call(k.b.process, to.serving(), func(answer func(error)) { answer(to.obey(o)) }, func(_ error, ok bool) {
		pause := 100 * time.Millisecond
		if ok && len(p.queue) > 0 {
			p.queue, pause, k.seen = p.queue[1:], 0, -1
		}
		k.b.after(pause, func() {
			p.sending = false
			k.flush(to, p)
		})
	})
}

// alterISR handles AlterPartition. want has the epochs that the leader knows.
func (k *zkController) alterISR(brokerEpoch int64, want state, answer func(isrAnswer)) {
	s, p := stateOf(k.zk.topics, want.id, want.Partition), k.peers[want.leader]
	switch {
	case k.zk.tree()[epochPath].Version != k.fence.Version:
		k.resigned = true
		answer(isrAnswer{code: kerr.NotController.Code})
	case p == nil || p.epoch != brokerEpoch:
		answer(isrAnswer{code: kerr.StaleBrokerEpoch.Code})
	case s == nil:
		answer(isrAnswer{code: kerr.UnknownTopicID.Code})
	case want.partitionEpoch > s.partitionEpoch || want.leaderEpoch > s.leaderEpoch:
		answer(isrAnswer{code: kerr.NotController.Code})
	case want.leaderEpoch < s.leaderEpoch:
		answer(isrAnswer{code: kerr.FencedLeaderEpoch.Code})
	case want.leader == s.leader && slices.Equal(want.isr, s.isr):
		answer(isrAnswer{state: *s})
	case want.partitionEpoch < s.partitionEpoch:
		answer(isrAnswer{code: kerr.InvalidUpdateVersion.Code})
	case slices.ContainsFunc(want.isr, k.dead):
		answer(isrAnswer{code: kerr.IneligibleReplica.Code})
	default:
		k.write(want)
		want.partitionEpoch++
		k.then = func() { answer(isrAnswer{state: want}) }
	}
}

// allocate hands out a block of producer ids. Kafka doesn't check /controller_epoch for that.
func (k *zkController) allocate(to int32) {
	first := k.zk.nextProducerID()
	k.b.c.check.direct(producers)
	k.b.c.check.must(k.zk.commit(nil, k.zk.put(producerPath, k.zk.encode(producerNode{1, to, first, first + 999}))...))
	k.b.c.check.allocated(first)
}
