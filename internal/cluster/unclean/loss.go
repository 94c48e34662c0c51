package unclean

import (
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// Loss is what can be known about the records that an election has lost, while the replicas that
// have them are away. Only those replicas know where the lost range ends.
type Loss struct {
	Topic  string
	Leader kafka.BrokerID
	Copies []Copy
	Away   []kafka.BrokerID // the replicas that were not asked, or didn't answer
	// From is the end of the new leader's log, or -1 if that is unknown. All records that the old
	// leader had at or above it are lost.
	From kafka.Offset
	// Exact means that no record below From is lost. That is certain if the new leader's last
	// record came from the old leader. Otherwise the old leader may have had other records below
	// From.
	Exact bool
	// Open contains the transactions without an end marker below From, if AskOpen was called.
	Open []Transaction
}

// AskOpen makes the query also ask for the open transactions of a partition that was added.
func (s *LogEndQuery) AskOpen(p Partition) {
	s.at(time.Time{}, func() {
		for _, c := range s.copies[p] {
			askOpen(&s.Task, c.Broker, p.TopicPartition, func(open []Producer, _ error) {
				for _, o := range open {
					c.open = append(c.open, Transaction{Partition: p.TopicPartition, Producer: o.ProducerID, FirstOffset: o.CurrentTxnStartOffset})
				}
			})
		}
	})
}

// Overlooked returns the replicas that Kafka's unclean election would wrongly leave out, because
// they are listed as offline. Those are the ones with a better copy than the replica that it would
// elect. If it would elect none, it is the best copy, or else all replicas without a log.
func (s *LogEndQuery) Overlooked(p Partition, offline func(kafka.BrokerID) bool) (found []kafka.BrokerID) {
	var online, others []Copy
	for _, c := range s.copies[p] {
		if offline(c.Broker) {
			others = append(others, *c)
		} else {
			online = append(online, *c)
		}
	}
	if best := Best(others); len(online) == 0 && best != kafka.NoBroker {
		return []kafka.BrokerID{best}
	}
	noLogs := len(online) == 0 && !slices.ContainsFunc(others, func(c Copy) bool { return !c.lacksLog() })
	for _, c := range others {
		beatsKafkasChoice := len(online) > 0 && online[0].End >= 0 && Best([]Copy{online[0], c}) == c.Broker
		if noLogs || beatsKafkasChoice {
			found = append(found, c.Broker)
		}
	}
	return found
}

// lacksLog reports whether the broker has answered that it has no usable log.
func (c Copy) lacksLog() bool { return c.End < 0 && kerr.Code(c.Err) == kerr.KafkaStorageError.Code }

// Loss describes the election of leader, which took place after the query.
func (s *LogEndQuery) Loss(p Partition, replicas []kafka.BrokerID, leader kafka.BrokerID) Loss {
	l := Loss{Topic: p.Topic, Leader: leader, Away: slices.Clone(replicas), From: kafka.NoOffset}
	for _, c := range s.copies[p] {
		l.Copies = append(l.Copies, *c)
		l.Away = slices.DeleteFunc(l.Away, func(id kafka.BrokerID) bool { return id == c.Broker && c.End >= 0 })
		if c.Broker == leader {
			followedLastLeader := c.Epoch >= 0 && c.Epoch == p.LeaderEpoch-1
			l.From, l.Exact, l.Open = c.End, c.End == 0 || followedLastLeader, c.open
		}
	}
	return l
}

// Lines describes the loss to an operator.
func (l Loss) Lines() (lines []string) {
	add := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	for _, c := range l.Copies {
		add("%v", c)
	}
	own := slices.DeleteFunc(slices.Clone(l.Copies), func(c Copy) bool { return c.Broker != l.Leader }) // wins a tie
	if best := Best(slices.Concat(own, l.Copies)); l.From >= 0 && best != l.Leader {
		add("Broker %d had a better copy. The controller is Kafka's, or it could not ask that broker; see its log.", best)
	}
	if l.Topic == kafka.TransactionStateTopic {
		add("The coordinator may have forgotten open transactions. Look for them with kafka-transactions.sh find-hanging.")
	}
	if l.From < 0 && len(own) > 0 && own[0].lacksLog() {
		add("Lost: all records. Broker %d had no log, so the partition starts again at offset 0.", l.Leader)
		return lines
	}
	if l.From < 0 {
		add("The lost range is unknown, because the end of the new leader's log is unknown.")
		return lines
	}
	add("Lost: any records from offset %d on. New records will reuse these offsets.", l.From)
	if !l.Exact {
		add("The loss may begin earlier: this copy is not known to end with a record from the last leader.")
	}
	if len(l.Away) > 0 {
		add("Only brokers %v can know where the lost range ends. A Highwater broker logs the range and saves its records when it returns.", l.Away)
	}
	for _, t := range l.Open {
		add("Producer %d has a transaction from offset %d without an end marker. If the marker was lost, it stays open unless its coordinator proves the outcome.", t.Producer, t.FirstOffset)
	}
	return lines
}
