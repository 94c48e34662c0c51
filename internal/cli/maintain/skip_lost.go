package maintain

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/partition/repair"
)

const aboutSkipLost = `Lets readers go on past damaged records of which no replica has a good copy. highwater doctor names them.

  highwater skip-lost --bootstrap-server HOST:PORT --topic orders --partition 0 --offsets 1300-1319

Each broker looks for a good copy once more, and drops only the offsets in this range that are still lost.
It keeps the damaged bytes in an .aside file. Consumers then see a gap, as in a compacted topic.
If the range had a transaction's marker, that transaction may get a wrong outcome, or stay open.
In a tiered topic, it also gives up the records whose objects the store has lost.
`

// skipTimeout is how long a broker may take to write a segment again. After skipExplain, the tool
// says what it waits for. The values are guesses.
const skipTimeout, skipExplain = 5 * time.Minute, 10 * time.Second

// RunSkipLost implements highwater skip-lost.
func RunSkipLost(e *tool.Env) int { return runMaintenance(e, skipLostCommand) }

func skipLostCommand(m *maintenance) error {
	topic := m.Value("topic", "name", "REQUIRED: The topic.")
	partition := m.Value("partition", "number", "REQUIRED: The partition.")
	offsets := m.Value("offsets", "first-last", "REQUIRED: The offsets that may be dropped.")
	force := m.Flag("force", "In a tiered topic, also give up the readable records of an object that is damaged or incomplete.")
	m.yes = m.Flag("yes", "Don't ask for confirmation.")
	m.dryRun = m.Flag("dry-run", "Show what would be dropped, and change nothing.")
	if err := m.parseArgs(aboutSkipLost); err != nil {
		return err
	}
	skip, err := m.parseSkip(topic, partition, offsets)
	if err != nil {
		return err
	}
	if err := m.connect(); err != nil {
		return err
	}
	view, err := m.view(false)
	if err != nil {
		return err
	}
	lost := damageAt(view, skip, lostWithin)
	tp := kafka.TopicPartition{Topic: skip.Topic, Partition: skip.Partition}
	if len(lost) == 0 {
		if found, err := m.skipRemote(view, skip, m.Has(force)); found {
			return err
		}
		m.Env.Printf("No broker reports a lost range of %v within the offsets %d-%d. Nothing was changed; highwater doctor lists what is lost.\n", tp, skip.First, skip.Last)
		return tool.Exit(1)
	}
	brokers := slices.Sorted(maps.Keys(lost))
	for _, id := range brokers {
		for _, d := range lost[id] {
			if all := d.Together; all != (repair.Span{}) && (all.First < skip.First || all.End-1 > skip.Last) {
				return fmt.Errorf("broker %d has more lost ranges in the same segment, and can only drop them together; run %s", id, d.SkipCommand(tp))
			}
		}
	}
	m.Env.Printf("These offsets of %v will be dropped for good:\n", tp)
	var lastLost kafka.Offset
	for _, id := range brokers {
		var ranges []string
		for _, d := range lost[id] {
			ranges = append(ranges, d.Offsets())
			lastLost = max(lastLost, d.Last)
		}
		m.Env.Printf("  on broker %d: %s\n", id, strings.Join(ranges, ", "))
	}
	if slices.ContainsFunc(brokers, func(id kafka.BrokerID) bool { return slices.ContainsFunc(lost[id], hasUnknownOutcome) }) {
		m.Env.Println("Warning: " + repair.UnknownOutcome + ".")
	}
	if strings.Contains(view.Configs[tp.Topic]["cleanup.policy"], "compact") {
		m.Env.Println("Warning: the topic is compacted, so deleted keys can come back, perhaps only on some replicas.")
	}
	if err := m.confirm(); err != nil {
		return err
	}
	if err := m.orderSkip(skip); err != nil {
		return err
	}
	if err := m.acknowledgeSkipped(skip, view.Losses()); err != nil {
		m.Env.Printf("highwater doctor may report these offsets as lost, until you acknowledge that: %v.\n", err)
	}
	m.Env.Println("Done. Readers now go on after these offsets." + clusterview.AfterSkip(skip.Topic))
	if err := m.warnOfOpenTransactions(tp, lastLost); err != nil {
		m.Env.Printf("Could not look for transactions that have lost their marker: %v. Use highwater transactions describe-producers.\n", err)
	}
	return nil
}

// acknowledgeSkipped acknowledges the losses that a skip has caused. A replica can follow another
// one in giving missing offsets up, before it has got the order itself.
func (m *maintenance) acknowledgeSkipped(s repair.Skip, earlier []clusterview.Loss) error {
	view, err := m.view(false)
	if err != nil {
		return err
	}
	return m.acknowledge(view.View, slices.DeleteFunc(view.Losses(), func(l clusterview.Loss) bool {
		skipped := l.Topic == s.Topic && l.Partition == s.Partition && s.First <= l.First && l.Last <= s.Last
		return !skipped || slices.ContainsFunc(earlier, func(e clusterview.Loss) bool {
			return e.TopicID == l.TopicID && e.Partition == l.Partition && e.First <= l.Last && l.First <= e.Last
		})
	}))
}

const openAfterSkip = `Warning: producer %d has had a transaction open since offset %d, so readers with read_committed stop there.
If its marker was dropped, it gets the outcome of that producer's next transaction, or stays open.
Save its records with read_uncommitted, in case it was committed.
highwater transactions describe-producers shows whether it is still open.
`

// warnOfOpenTransactions names the transactions that began before an offset, and are still open. A
// broker writes no marker for them, because nothing shows whether they have ended.
func (m *maintenance) warnOfOpenTransactions(tp kafka.TopicPartition, before kafka.Offset) error {
	view, err := m.view(false)
	if err != nil {
		return err
	}
	partition, _ := view.Partition(tp)
	leader := view.Reports[partition.Leader]
	if leader == nil {
		return kerr.LeaderNotAvailable
	}
	asked := []kmsg.DescribeProducersRequestTopic{{Topic: tp.Topic, Partitions: []int32{tp.Partition}}}
	r, err := m.AskOnce(leader.Link, &kmsg.DescribeProducersRequest{Topics: asked})
	if err != nil {
		return err
	}
	topics := r.(*kmsg.DescribeProducersResponse).Topics
	if len(topics) != 1 || len(topics[0].Partitions) != 1 {
		return errors.New("the leader's answer lacks the partition")
	}
	answer := topics[0].Partitions[0]
	for _, p := range answer.ActiveProducers {
		if 0 <= p.CurrentTxnStartOffset && p.CurrentTxnStartOffset < before {
			m.Env.Printf(openAfterSkip, p.ProducerID, p.CurrentTxnStartOffset)
		}
	}
	return kerr.ForCode(answer.ErrorCode)
}

// findingFilter selects findings of a partition. leads is set for those of its leader.
type findingFilter func(s repair.Skip, f repair.Finding, leads bool) bool

// orderSkip lets each broker skip its lost offsets, and waits until readers can pass them.
func (m *maintenance) orderSkip(skip repair.Skip) error {
	var ordered map[kafka.BrokerID][]clusterview.Damage
	explained := false
	return m.poll(func(waited time.Duration) (bool, error) {
		view, err := m.view(false)
		if err != nil {
			return false, err
		}
		// An attempt without a verdict uses the order up, and the finding returns later.
		lost := damageAt(view, skip, lostWithin)
		for _, id := range slices.Sorted(maps.Keys(lost)) {
			if ordered[id] != nil {
				continue
			}
			if err := m.allowSkip(view.Reports[id], skip); err != nil {
				return false, fmt.Errorf("broker %d: %w", id, err)
			}
		}
		ordered = lost
		left := damageAt(view, skip, blocksReaders)
		if !explained && waited > skipExplain {
			explained = true
			for _, id := range slices.Sorted(maps.Keys(left)) {
				m.Env.Printf("Still waiting for broker %d: %s.\n", id, left[id][0].Why)
			}
		}
		if len(left) > 0 && waited > skipTimeout {
			err = fmt.Errorf("the offsets are still damaged on %s; highwater doctor says why", namedNodes("broker", slices.Sorted(maps.Keys(left))))
		}
		return len(left) == 0, err
	})
}

func (m *maintenance) parseSkip(topic, partition, offsets *tool.Option) (s repair.Skip, err error) {
	if len(m.Rest) > 0 {
		return s, fmt.Errorf("unexpected argument %q; --help lists the options", m.Rest[0])
	}
	if s.Topic, err = m.Get(topic); err != nil || s.Topic == "" {
		return s, errors.New("name one topic with --topic")
	}
	text, err := m.Get(partition)
	n, bad := strconv.ParseUint(text, 10, 31)
	if err != nil || bad != nil {
		return s, errors.New("name one partition by its number, for example with --partition 0")
	}
	s.Partition = int32(n)
	s.First, s.Last, err = m.parseOffsets(offsets)
	return s, err
}

// parseOffsets returns the first and the last offset of a range.
func (m *maintenance) parseOffsets(offsets *tool.Option) (_, _ kafka.Offset, _ error) {
	text, err := m.Get(offsets)
	from, to, _ := strings.Cut(text, "-")
	first, badFirst := strconv.ParseUint(from, 10, 62)
	last, badLast := strconv.ParseUint(to, 10, 62)
	if errors.Join(err, badFirst, badLast) != nil || last < first {
		return 0, 0, errors.New("name the first and the last offset, for example with --offsets 1300-1319")
	}
	return int64(first), int64(last), nil
}

func hasUnknownOutcome(d clusterview.Damage) bool {
	return d.Has(repair.OutcomeUnknown)
}

func lostWithin(s repair.Skip, f repair.Finding, _ bool) bool {
	return f.Lost && s.First <= f.First && f.Last <= s.Last
}

// blocksReaders also covers a leader with a larger range. It hands over once a follower has passed
// that range, but stays damaged until its copy is done.
func blocksReaders(s repair.Skip, f repair.Finding, leads bool) bool {
	if f.Lost {
		return lostWithin(s, f, leads)
	}
	return leads && s.First <= f.Last && f.Last <= s.Last
}

// damageAt returns some of the damaged ranges in the partition of a skip, by broker.
func damageAt(view *clusterView, s repair.Skip, wanted findingFilter) map[kafka.BrokerID][]clusterview.Damage {
	tp := kafka.TopicPartition{Topic: s.Topic, Partition: s.Partition}
	p, _ := view.Partition(tp)
	lost := map[kafka.BrokerID][]clusterview.Damage{}
	for id, r := range view.Reports {
		for _, d := range r.Damage() {
			if d.Partition == tp && wanted(s, d.Finding, id == p.Leader) {
				lost[id] = append(lost[id], d)
			}
		}
	}
	return lost
}

func (m *maintenance) allowSkip(broker *clusterview.Report, s repair.Skip) error {
	_, err := calls.SkipLost.Ask(m.Over(broker.Link), s)
	if errors.Is(err, kerr.OffsetOutOfRange) { // they are no longer lost there, as after another broker's marker
		return nil
	}
	return err
}
