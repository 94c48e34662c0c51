package controller

// Kafka gives an unclean election to the first live replica. With Options.CompareCopies, an
// election with several candidates takes two decisions instead. The first leaves the partition
// without a leader and returns a query of the candidates. The second elects the best copy.
//
// An automatic election also waits for replicas whose brokers are starting, for about one
// session timeout each. Otherwise the registration of a broker with the complete log could set off
// an election that it can't take part in.

import (
	"math"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/cluster/unclean"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
)

// ballot is the state of one decision with unclean elections.
type ballot struct {
	done *unclean.LogEndQuery // the query that this decision has waited for, or nil
	next unclean.LogEndQuery  // the query to run if an election waits
	// together means that no election takes place if one waits. Then next must cover all of them.
	together bool
	waits    bool
	compared []Comparison
}

// Comparison contains the copies that an unclean election has chosen from.
type Comparison struct {
	Partition kafka.TopicPartition
	Copies    []unclean.Copy
}

// overdue is a deadline that has always passed.
var overdue = time.Unix(0, 0)

// postpone is a change.choose that leaves the election to the next Tick.
func (c *Controller) postpone([]kafka.BrokerID) (best kafka.BrokerID, wait bool) {
	c.electSoon()
	return kafka.NoBroker, true
}

// electSoon makes the next Tick look for leaderless partitions that can get a leader.
func (c *Controller) electSoon() {
	if c.opt.CompareCopies {
		c.periodic.unclean = overdue
	}
}

// elect returns the record of an election, or nil. Without a ballot, it compares no copies.
func (c *Controller) elect(t *metadata.Topic, id int32, p *metadata.Partition, kind election, b *ballot) *schema.PartitionChangeRecord {
	ch := c.change(t, id, p)
	ch.election = kind
	if kind == electUnclean && b != nil && b.together {
		ch.waits = false // the operator accepts the loss
	}
	if !c.opt.CompareCopies || b == nil {
		return ch.build()
	}
	if b.together {
		ch.starting = nil // the operator has chosen the moment
	}
	key := unclean.Partition{TopicPartition: kafka.TopicPartition{Topic: t.Name, Partition: id}, TopicID: t.ID, LeaderEpoch: p.LeaderEpoch}
	ch.choose = func(live []kafka.BrokerID) (kafka.BrokerID, bool) {
		return c.chooseUnclean(b, key, p, live, ch.kafkasChoice(live))
	}
	ch.succeed = func(live []kafka.BrokerID) (kafka.BrokerID, bool) {
		copies, ok := c.comparedCopies(b, key, live, p.LastKnownELR[0])
		better := unclean.Supersets(copies, p.LastKnownELR[0], p.LeaderEpoch-1)
		if !ok || len(better) == 0 {
			return kafka.NoBroker, !ok || c.asksAgain(b, key, live, copies, p.LastKnownELR[0])
		}
		b.compared = append(b.compared, Comparison{key.TopicPartition, better})
		return unclean.Best(better), false
	}
	ch.confirm = func(live []kafka.BrokerID, choice kafka.BrokerID) (kafka.BrokerID, bool) {
		return c.confirmVouched(b, key, ch, live, choice)
	}
	if ch.lastResort != nil {
		ch.lastResort = func() kafka.BrokerID { return c.electAmongIncomplete(b, key, ch) }
	}
	if kind == electUnclean && b.together && len(c.runningCopies(p)) == 0 {
		c.offerNewDisk(key, ch)
	}
	return ch.build()
}

// chooseUnclean is a change.choose. trusted is the replica that Kafka would elect without an
// unclean election, or NoBroker.
func (c *Controller) chooseUnclean(b *ballot, key unclean.Partition, p *metadata.Partition, live []kafka.BrokerID, trusted kafka.BrokerID) (best kafka.BrokerID, wait bool) {
	copies, ok := c.comparedCopies(b, key, live, trusted)
	if !ok {
		return kafka.NoBroker, true
	}
	// Without a trusted replica, Kafka takes the first. If that can never be asked, no other is
	// known to be better.
	if trusted == kafka.NoBroker && len(copies) > 0 && copies[0].End < 0 && !copies[0].MayAnswer() {
		trusted = copies[0].Broker
	}
	best = unclean.Best(copies)
	had, _ := extension.IncompleteEnd(p.Directory(trusted))
	if provenWhole := had > 0 && replaces(p, copies, best, trusted); !provenWhole && trusted != kafka.NoBroker {
		if slices.ContainsFunc(copies, unclean.Copy.HalfAnswered) && c.asksAgain(b, key, live, copies, trusted) {
			return kafka.NoBroker, true
		}
		best = unclean.BestBeside(copies, trusted)
	}
	b.compared = append(b.compared, Comparison{key.TopicPartition, copies})
	return best, false
}

// offerNewDisk lets an operator's election start a partition with an empty log, on a broker that no
// longer has the replica's directory. Only the operator knows that the old disk is lost.
func (c *Controller) offerNewDisk(key unclean.Partition, ch *change) {
	for _, id := range ch.replicas {
		if e := c.reportedEnd(id, key); e != nil && e.End == kafka.NoOffset {
			ch.moved, ch.dir = id, kafka.DirUnassigned // the broker chooses one
			ch.lastResort = func() kafka.BrokerID { return id }
			return
		}
	}
}

// comparedCopies is like copies, but also uses the heartbeats, and compares each copy with that of
// trusted.
func (c *Controller) comparedCopies(b *ballot, key unclean.Partition, live []kafka.BrokerID, trusted kafka.BrokerID) ([]unclean.Copy, bool) {
	copies, ok := c.copies(b, key, live)
	b.next.Add(key, c.candidates(live)) // it may go on waiting, so the next query must have it too
	b.next.AskSupersets(key, trusted)
	return c.withReports(b.done, key, copies, trusted), ok
}

// copies returns what the last query found. If ok is false, the next query will ask the brokers.
func (c *Controller) copies(b *ballot, key unclean.Partition, live []kafka.BrokerID) (copies []unclean.Copy, ok bool) {
	candidates := c.candidates(live)
	if copies, ok = b.done.Copies(key, candidates); !ok || b.together {
		b.next.Add(key, candidates)
	}
	b.waits = b.waits || !ok
	return copies, ok
}

// asksAgain reports whether the election of trusted waits for another query, because a missing
// answer may hide a longer copy. It waits for a session, after which a broker that has crashed is
// fenced. A new process of trusted is always asked.
func (c *Controller) asksAgain(b *ballot, key unclean.Partition, live []kafka.BrokerID, copies []unclean.Copy, trusted kafka.BrokerID) bool {
	maySayMore := func(k unclean.Copy) bool { return k.MayAnswer() || k.Comparing() }
	allAnswered := len(copies) == len(live) && !slices.ContainsFunc(copies, maySayMore)
	if b.together || allAnswered {
		return false
	}
	if slices.Contains(live, trusted) && !slices.ContainsFunc(copies, func(k unclean.Copy) bool { return k.Broker == trusted }) {
		b.next.Add(key, c.candidates(live))
	} else if !b.next.Repeat(b.done, key, c.candidates(live), c.opt.SessionTimeout) {
		return false
	}
	b.next.AskSupersets(key, trusted)
	b.waits = true
	return true
}

func (c *Controller) candidates(live []kafka.BrokerID) (all []unclean.Candidate) {
	for _, id := range live {
		all = append(all, c.candidate(id))
	}
	return all
}

func (c *Controller) candidate(id kafka.BrokerID) unclean.Candidate {
	return unclean.Candidate{Broker: id, BrokerEpoch: c.registration(id).Epoch, Registered: c.heart.get(id).recorded}
}

// electByConfig elects leaders for the leaderless partitions whose topics permit losing records,
// or whose last known leader is back.
//
// Only one query runs at a time. The decision after it looks at all leaderless partitions again.
func (c *Controller) electByConfig(done *unclean.LogEndQuery, limit int) (res Result, more bool) {
	b := &ballot{done: done}
	res.Records, more = c.elections(c.having(noLeader), limit, func(t *metadata.Topic, id int32, p *metadata.Partition) *schema.PartitionChangeRecord {
		switch {
		case c.uncleanElection(t.Name):
			return c.elect(t, id, p, electUnclean, b)
		case c.opt.CompareCopies && (len(p.LastKnownELR) > 0 || slices.ContainsFunc(p.Replicas, p.Incomplete)):
			return c.elect(t, id, p, electOnline, b)
		}
		return nil
	})
	res.Compared = b.compared
	if b.waits && !c.querying {
		c.querying = true
		res.Query, res.Then = &b.next, func() Result {
			c.querying = false
			res, _ := c.electByConfig(&b.next, math.MaxInt)
			return res
		}
	}
	return res, more
}

// UncleanElections returns the partitions in which the records elect a replica that wasn't in sync.
// It must be called before Apply. The return of a last known leader that knows of no loss is listed
// apart, because that follows every crash of a partition's only replica. It may still have lost the
// markers of transactions.
func (c *Controller) UncleanElections(records []Record) (elected, returned []kafka.TopicPartition) {
	for _, r := range records {
		x, ok := r.Message.(*schema.PartitionChangeRecord)
		if !ok || x.Leader < 0 {
			continue
		}
		if t := c.Image().TopicByID(x.TopicID); t != nil {
			p, _ := t.Partition(x.PartitionID)
			after, err := p.Changed(x)
			knownLoss := p.Incomplete(after.Leader) || p.CleanSince > p.LeaderEpoch
			returns := slices.Contains(p.LastKnownELR, after.Leader) && !knownLoss
			switch tp := (kafka.TopicPartition{Topic: t.Name, Partition: x.PartitionID}); {
			case err != nil || after.CleanSince <= p.LeaderEpoch:
			case returns:
				returned = append(returned, tp)
			default:
				elected = append(elected, tp)
			}
		}
	}
	return elected, returned
}

// PendingTxnRepairs returns the partitions in which an earlier controller may have held an unclean
// election by config, without finishing the repair of their transactions. No record says so, but
// the old leader is usually still away. After an election by command, the tool also repairs them.
func (c *Controller) PendingTxnRepairs() (found []kafka.TopicPartition) {
	for p := range c.having(underReplicated) {
		mayBeUnclean := p.CleanSince > 0 && p.Leader != kafka.NoBroker && len(p.ISR) < len(p.Replicas)
		if mayBeUnclean && c.uncleanElection(p.Topic.Name) {
			found = append(found, kafka.TopicPartition{Topic: p.Topic.Name, Partition: p.ID})
		}
	}
	return found
}
