package sim

import (
	"bytes"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/candidacy"
	"github.com/highwater/highwater/internal/record"
)

// floorCheck compares each election of a disaster's partition with Kafka's (F1 to F5). It has its
// own version of Kafka's rules, and reads the logs from the disks.
type floorCheck struct {
	*disaster
	// lostSynced has the nodes that have lost synced records since they were last in sync.
	lostSynced map[kafka.BrokerID]bool
	compares   bool // the controller is Highwater's
	commanded  bool // an operator holds an unclean election

	choice kafka.BrokerID // the leader that Kafka would have by now, or NoBroker
	since  time.Time      // when Kafka would have elected it
	// sawIncompleteChoice is set if the metadata has shown that Kafka's choice lacks records.
	sawIncompleteChoice bool
	// running says since when each replica's broker is unfenced.
	running map[kafka.BrokerID]time.Time
}

const (
	// floorDelay is how much later than with Kafka a partition may come back.
	floorDelay = 30 * time.Second
	// noticeTime is enough for the controller to learn of a running replica's log.
	noticeTime = 5 * time.Second
)

func (d *disaster) checkFloor() *floorCheck {
	k := &floorCheck{disaster: d, compares: true, choice: kafka.NoBroker, lostSynced: map[kafka.BrokerID]bool{}, running: map[kafka.BrokerID]time.Time{}}
	d.data.watch = k.changed
	return k
}

// kafkaElects returns the leader that Kafka 4.4 gives to a leaderless partition, or NoBroker. Its
// brokers report no losses, and create the logs that they lack.
func kafkaElects(image *metadata.Image, p *metadata.Partition) kafka.BrokerID {
	for _, group := range [][]kafka.BrokerID{p.ISR, p.ELR, p.LastKnownELR} {
		for _, id := range p.Replicas {
			if slices.Contains(group, id) && image.Broker(id).Active() {
				return id
			}
		}
		if len(group) > 0 {
			break
		}
	}
	return kafka.NoBroker
}

func (k *floorCheck) changed(before *metadata.Image) {
	t := before.Topic(stricken.Topic)
	if t == nil || !t.Has(0) {
		return
	}
	was, _ := t.Partition(0)
	now, image := k.state(), k.data.newest
	if now.PartitionEpoch != was.PartitionEpoch {
		k.w.Log("%v: %+v", stricken, now)
	}
	for _, id := range now.Replicas {
		if !image.Broker(id).Active() {
			delete(k.running, id)
		} else if k.running[id].IsZero() {
			k.running[id] = k.w.Now
		}
	}
	if was.Leader == kafka.NoBroker && now.Leader != kafka.NoBroker {
		// A broker that registers after a crash leaves the ELR. The same batch may elect a leader.
		was.ELR = slices.DeleteFunc(slices.Clone(was.ELR), func(id kafka.BrokerID) bool { return image.Broker(id).Epoch != before.Broker(id).Epoch })
		k.checkElection(&was, now.Leader)
	}
	choice := kafka.NoBroker
	if now.Leader == kafka.NoBroker {
		choice = kafkaElects(image, &now)
		k.sawIncompleteChoice = k.sawIncompleteChoice || slices.ContainsFunc(now.ISR, now.Incomplete)
	}
	if choice != k.choice {
		k.choice, k.since = choice, k.w.Now
		k.w.After(floorDelay, k.checkDeadline)
	}
}

func (k *floorCheck) checkDeadline() {
	if k.choice != kafka.NoBroker && k.node(k.choice).up && k.w.Now.Sub(k.since) >= floorDelay && !k.lostSynced[k.choice] {
		k.w.Fail("F1", "Kafka would have elected node %d %v ago: %+v", k.choice, floorDelay, k.state())
	}
}

// stored returns the batches of a node's log, up to a torn one.
func (k *floorCheck) stored(id kafka.BrokerID) (log []byte) {
	for _, dir := range []string{"logs/", "logs2/"} {
		for _, f := range k.data.segmentsOf(k.node(id), dir+stricken.String()) {
			batch, rest, _ := record.Next(f.data)
			for ; batch != nil; batch, rest, _ = record.Next(rest) {
				log = append(log, batch...)
			}
			if len(rest) > 0 {
				return log
			}
		}
	}
	return log
}

func (k *floorCheck) checkElection(was *metadata.Partition, winner kafka.BrokerID) {
	choice := kafkaElects(k.data.newest, was)
	eligible := was.InISR(winner) || slices.Contains(was.ELR, winner)
	if choice == kafka.NoBroker {
		if !k.commanded && !eligible {
			k.w.Fail("F2", "node %d is elected, where Kafka would wait: %+v", winner, was)
		}
		return
	}
	if !k.node(winner).up || (eligible && !was.Incomplete(winner)) {
		return // Kafka's own election
	}
	if !k.commanded || k.compares {
		k.checkCopies(was, winner, choice)
	}
	away := slices.ContainsFunc(was.Replicas, func(id kafka.BrokerID) bool { return k.running[id].IsZero() })
	if k.commanded || !away || winner != choice {
		return
	}
	switch {
	case k.lostSynced[winner]:
		k.w.Fail("F5", "node %d has lost synced records, and leads while a replica is away: %+v", winner, was)
	case k.compares && was.Incomplete(winner) && k.w.Now.Sub(k.since) < candidacy.DefaultTailWait:
		k.w.Fail("F5", "node %d lacks its tail, and leads after only %v: %+v", winner, k.w.Now.Sub(k.since), was)
	case was.Incomplete(winner):
		k.Stats["waits that ended"]++
	}
}

func (k *floorCheck) checkCopies(was *metadata.Partition, winner, choice kafka.BrokerID) {
	won, kafkas := k.stored(winner), k.stored(choice)
	if !bytes.HasPrefix(won, kafkas) {
		k.w.Fail("F3", "node %d is elected, and lacks records of node %d, which Kafka would elect", winner, choice)
	}
	if len(won) > len(kafkas) {
		k.Stats["copies better than Kafka's"]++
	}
	for _, id := range was.Replicas {
		known := k.compares && k.node(id).up && !k.running[id].IsZero() && k.w.Now.Sub(k.running[id]) > noticeTime
		if other := k.stored(id); known && len(other) > len(won) && bytes.HasPrefix(other, won) {
			k.w.Fail("F4", "node %d is elected, although node %d has the same records and more: %+v", winner, id, was)
		}
	}
}
