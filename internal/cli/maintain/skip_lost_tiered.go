package maintain

// This file is the part of highwater skip-lost for records that remote storage has lost.

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
	"github.com/highwater/highwater/internal/partition/repair"
)

const guessedOutcome = "Warning: the transaction of producer %d from offset %d on counts as committed. The lost records may have had its abort marker.\n"

// skipRemote reports whether it has found lost remote records.
func (m *maintenance) skipRemote(view *clusterView, s repair.Skip, force bool) (found bool, _ error) {
	tp := kafka.TopicPartition{Topic: s.Topic, Partition: s.Partition}
	if p, ok := view.Partition(tp); !ok || p.Leader == kafka.NoBroker || !view.Tiered(s.Topic) {
		return false, nil
	}
	q := tieredmsg.Skip{Topic: s.Topic, Partition: s.Partition, First: s.First, Last: s.Last}
	loss, err := m.surveyRemote(view, q)
	if err != nil || loss.Lost == nil {
		return err != nil, err
	}
	if loss.Remains != nil && !force {
		m.Env.Printf("The objects with the offsets %v of %v are damaged or incomplete, and consumers may still get some of their records.\n", tieredmsg.Ranges(loss.Remains), tp)
		m.Env.Println("Nothing was changed. Restore the objects, or copy the records that you need. Then add --force to give up all of these offsets.")
		return true, tool.Exit(1)
	}
	m.Env.Printf("These offsets of %v will be dropped for good:\n  in remote storage: %v\n", tp, tieredmsg.Ranges(loss.Lost))
	m.Env.Println("No replica has them, or can use their objects. A wrong bucket, prefix or key pair on all brokers looks the same.")
	if loss.Unlisted != nil {
		m.Env.Printf("Warning: %s doesn't list the offsets %v, so their objects may exist. Try highwater tiered rebuild first.\n", kafka.RemoteLogMetadata, tieredmsg.Ranges(loss.Unlisted))
	}
	for _, t := range loss.Guessed {
		m.Env.Printf(guessedOutcome, t.Producer, t.First)
	}
	if err := m.confirm(); err != nil {
		return true, err
	}
	m.resume = "The command can be repeated."
	for _, r := range slices.Backward(loss.Lost) { // the outcome of a transaction comes from later segments
		q.First, q.Last = r.First, r.Last
		if err := m.dropRemote(q, loss.Guessed); err != nil {
			return true, err
		}
	}
	m.Env.Println("Done. Readers now go on after these offsets.")
	if loss.Remains != nil {
		m.Env.Printf("Move the old objects with the offsets %v out of the bucket. Otherwise a broker tries them again after each start, and Kafka may stop there.\n", tieredmsg.Ranges(loss.Remains))
	}
	return true, nil
}

// dropRemote asks all replicas again, because the operator may have taken long to confirm.
func (m *maintenance) dropRemote(q tieredmsg.Skip, announced []tieredmsg.Transaction) error {
	view, err := m.view(false)
	if err != nil {
		return err
	}
	if _, err := m.surveyRemote(view, q); err != nil {
		return err
	}
	p, _ := view.Partition(kafka.TopicPartition{Topic: q.Topic, Partition: q.Partition})
	q.Drop = true
	loss, err := m.askLoss(view, p.Leader, q)
	for _, t := range loss.Guessed {
		if !slices.Contains(announced, t) {
			m.Env.Printf(guessedOutcome, t.Producer, t.First)
		}
	}
	return err
}

// surveyRemote returns the leader's answer, if no other replica can read what that has lost.
func (m *maintenance) surveyRemote(view *clusterView, q tieredmsg.Skip) (tieredmsg.Loss, error) {
	tp := kafka.TopicPartition{Topic: q.Topic, Partition: q.Partition}
	p, _ := view.Partition(tp)
	loss, err := m.askLoss(view, p.Leader, q)
	if err != nil || loss.Lost == nil {
		return loss, err
	}
	if all := (repair.Finding{First: loss.Lost[0].First, Last: loss.Lost[len(loss.Lost)-1].Last}); all.First < q.First || all.Last > q.Last {
		return loss, fmt.Errorf("more offsets are lost next to these, and can only be dropped together; run %s", all.SkipCommand(tp))
	}
	q.Doubted = loss.Doubted
	for _, id := range p.Replicas {
		if id == p.Leader {
			continue
		}
		other, err := m.askLoss(view, id, q)
		if err != nil {
			return loss, fmt.Errorf("%w; it may still have the records, so start it, or move its replica to another broker", err)
		}
		for _, r := range loss.Lost {
			if slices.ContainsFunc(other.Readable, r.Overlaps) {
				return loss, fmt.Errorf("broker %d can still read some of the offsets %d-%d; wait until it has uploaded them again, and compare the brokers' buckets, prefixes and key pairs", id, r.First, r.Last)
			}
		}
	}
	return loss, nil
}

func (m *maintenance) askLoss(view *clusterView, broker kafka.BrokerID, q tieredmsg.Skip) (loss tieredmsg.Loss, _ error) {
	report := view.Reports[broker]
	if report == nil {
		return loss, fmt.Errorf("broker %d doesn't answer", broker)
	}
	err := m.poll(func(waited time.Duration) (_ bool, err error) {
		loss, err = calls.SkipRemote.Ask(m.Over(report.Link), q)
		if loss.Pending && waited > skipTimeout {
			err = errors.New("its store doesn't answer")
		}
		return !loss.Pending, err
	})
	if err != nil {
		return loss, fmt.Errorf("broker %d: %w", broker, err)
	}
	return loss, nil
}
