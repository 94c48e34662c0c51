package keptsim

import (
	"flag"
	"fmt"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/kept"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/schema"
)

var seeds = flag.Uint64("seeds", 60, "how many seeds the model runs")

func TestModel(t *testing.T) {
	for seed := range *seeds {
		if err := run(t, seed); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

const coordinatorEpoch = 5

// model knows what must survive of one topic with one partition.
type model struct {
	*world
	id           kafka.TopicID
	name         string
	acknowledged []entry
	position     int64 // of the group

	producer  kafka.ProducerID
	sequence  int32
	open      string          // the record of the open transaction
	committed map[string]bool // by record

	earlier *kept.Command // the last restoration
	// The rest is about the last deletion.
	before    metadata.Partition
	start     kafka.Offset
	unharmed  []kafka.BrokerID // were in sync, and have had no fault that may cost records
	untracked bool             // the open transaction may be aborted although it commits
}

func run(t *testing.T, seed uint64) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%v\n%s", p, debug.Stack())
		}
	}()
	m := &model{world: newWorld(t, seed), name: "t", committed: map[string]bool{}}
	require(m.delete(m.create("off", "1")) == 0 && !kept.Any(m.image) && m.active.Deadline().IsZero(), "a topic is kept by default")
	m.id = m.create(m.name, "-1")
	m.set(safeguard.KeepDeletedKey, "86400000")
	m.set(safeguard.ProtectedTopicsKey, "x,[s-u]")
	require(m.delete(m.id) == kerr.PolicyViolation.Code && m.image.Topic("t") != nil, "a protected topic was deleted")
	m.set(safeguard.ProtectedTopicsKey, "x")
	m.elect(m.partition().Leader, m.partition().ISR)
	for range 3 {
		m.producer, m.sequence = m.producer+1, 0
		m.use()
		m.start, m.untracked = m.leader().Log().LogStartOffset(), false
		m.deleteTopic()
		m.whileKept()
		m.restore()
	}
	m.erase()
	return nil
}

func (m *model) harm(b *broker) {
	m.unharmed = slices.DeleteFunc(m.unharmed, func(id kafka.BrokerID) bool { return id == b.id })
}

func (m *model) deleteTopic() {
	m.before = m.partition()
	m.unharmed = slices.Clone(m.before.ISR)
	require(m.delete(m.id) == 0, "the deletion was refused")
	for _, b := range m.brokers {
		switch m.rng.IntN(6) {
		case 0:
			b.crash()
			m.harm(b)
		case 1:
			b.stop()
		case 2: // it lags
		default:
			b.update()
		}
	}
	if m.earlier != nil {
		m.ask(m.earlier.Request())
		m.ask(kept.Command{Deletion: m.earlier.Deletion, Purge: true}.Request())
		require(m.image.TopicByID(m.id) == nil && kept.Has(m.image, m.id), "a late command has acted on the next deletion")
	}
}

func (m *model) whileKept() {
	for range m.rng.IntN(6) {
		m.pass(6 * time.Second)
		switch b, other := m.brokers[m.rng.IntN(3)], m.image.Topic(m.name); m.rng.IntN(10) {
		case 0:
			b.run()
			b.crash()
		case 1:
			b.run()
			b.fill()
			m.harm(b)
		case 2:
			b.loseSegments()
			m.harm(b)
		case 3, 4:
			if other != nil {
				m.delete(other.ID)
				break
			}
			m.untracked = m.untracked || m.open != ""
			id := m.create(m.name, "1")
			require(m.commits()[m.name] == 0, "a new topic has the offsets of a deleted one")
			m.commit(m.name, id, 1000)
			b.update()
		case 5: // longer than offsets and transactions last
			if m.open != "" { // under a coordinator that saves no outcomes
				m.decide()
				m.untracked = true
			}
			m.informGroups()
			m.pass(2 * time.Hour)
			m.groups.Wait(2 * time.Hour)
		default:
			m.endWithoutTopic()
		}
	}
}

// endWithoutTopic ends the transaction like package txnloop. A former coordinator interferes.
func (m *model) endWithoutTopic() {
	if m.open == "" {
		return
	}
	o := kept.Outcome{Producer: m.producer, CoordinatorEpoch: coordinatorEpoch, Committed: m.decide()}
	if t, ok := kept.Tracking(m.image, m.name); ok && m.image.Topic(m.name) == nil {
		for _, o := range []kept.Outcome{o, {Producer: m.producer, Committed: !o.Committed}} {
			require(schema.ErrorCode(m.ask(kept.Ending{Topics: []kept.Deletion{t.Deletion()}, Outcome: o}.Request())) == 0, "an outcome was refused")
		}
	}
}

// plan asks some of the brokers, like highwater undelete.
func (m *model) plan() kept.Command {
	var reports []kept.Report
	sure, promised := m.rng.IntN(3), false
	for i, b := range m.brokers {
		if i == sure || !m.oneIn(3) {
			b.run()
			reports, promised = append(reports, b.set.Kept(kept.Query{Name: m.name})), promised || slices.Contains(m.unharmed, b.id)
		}
	}
	all := kept.Merge(reports).Topics
	i := slices.IndexFunc(all, func(f kept.Found) bool { return f.ID == m.id })
	require(i >= 0, "the topic is not kept")
	sources, _ := all[i].Plan()
	s := sources[0]
	require(s.Complete || !promised, "brokers %v have whole copies, but the plan is %+v", m.unharmed, s)
	for _, c := range all[i].Copies {
		require(s.Complete || c.LastEpoch < s.LastEpoch || c.LastEpoch == s.LastEpoch && c.End <= s.End, "%+v is better than %+v", c, s)
	}
	return kept.Command{Deletion: all[i].Deletion(), Name: m.name, Sources: sources}
}

func (m *model) restore() {
	command := m.plan()
	s, source := command.Sources[0], m.brokers[command.Sources[0].Broker-1]
	if m.image.Topic(m.name) != nil {
		require(schema.ErrorCode(m.ask(command.Request())) == kerr.TopicAlreadyExists.Code, "the name was given twice")
	}
	renamed := m.image.Topic(m.name) != nil || m.oneIn(5)
	if renamed {
		m.name += "x"
		command.Name, m.untracked = m.name, m.untracked || m.open != ""
	}
	vanishes := !s.Missing && m.oneIn(8)
	if vanishes {
		source.fill()
	}
	for range 2 {
		require(schema.ErrorCode(m.ask(command.Request())) == 0, "the restoration was refused")
	}
	m.earlier = &command
	require(schema.ErrorCode(m.ask(kept.Ending{Topics: []kept.Deletion{command.Deletion}}.Request())) != 0, "an outcome was accepted too late")
	m.pass(6 * time.Second)
	for _, b := range m.brokers {
		if m.oneIn(4) {
			b.crash()
		}
	}
	if source.run(); vanishes {
		_, err := source.set.LookupID(m.id, 0)
		require(err != nil, "broker %d leads without its kept log", source.id)
		if renamed && m.open != "" {
			m.decide()
		}
		m.deleteTopic() // as its log advises
		m.harm(source)
		m.restore()
		return
	}
	m.check(s, renamed)
}

func (m *model) check(s kept.Source, renamed bool) {
	p := m.partition()
	require(p.LeaderEpoch > m.before.LeaderEpoch && p.PartitionEpoch > m.before.PartitionEpoch, "the epochs went from %+v to %+v", m.before, p)
	require(slices.Equal(p.ISR, []kafka.BrokerID{s.Broker}), "logs that nobody has compared are in the ISR %v", p.ISR)
	retention, _ := m.image.ConfigValue(metadata.Resource{Type: metadata.ResourceTopic, Name: m.name}, "retention.ms")
	require(retention == "-1", "retention.ms is %q", retention)
	require(m.commits()[m.name] == m.position, "the group is at %v, and was at %d in %s", m.commits(), m.position, m.name)

	m.elect(p.Leader, p.ISR)
	if m.oneIn(2) {
		m.pass(6 * time.Second)
		require(!kept.Has(m.image, m.id), "the entry outlives the restoration")
		m.brokers[s.Broker-1].crash()
		m.brokers[s.Broker-1].run()
		m.elect(p.Leader, p.ISR)
	}
	want := m.acknowledged
	if m.open != "" && renamed {
		m.decide()
	} else if m.open != "" {
		m.end()
	}
	m.replicate()
	got := m.acknowledged
	for _, e := range got {
		require(e.fate != "open", "%v blocks readers", e)
		require(e.fate != "commit" || m.committed[e.value], "%v was not committed", e)
	}
	if s.Complete {
		require(m.leader().Log().LogStartOffset() == m.start, "the log starts at %d, not %d", m.leader().Log().LogStartOffset(), m.start)
		for i, e := range want {
			require(i < len(got) && got[i].offset == e.offset && got[i].value == e.value, "%v is lost", e)
			shown := e.fate == "commit" || e.fate == "open" && m.committed[e.value] && !m.untracked
			require(!shown || got[i].fate == "commit", "%v was committed", got[i])
		}
	}
	for _, b := range m.brokers {
		if b.id != s.Broker && !m.oneIn(4) {
			m.rejoin(b)
		}
	}
}

// erase deletes the topic for good.
func (m *model) erase() {
	m.deleteTopic()
	require(m.commits()[m.name] == 0, "the offsets of a deleted topic are listed")
	if m.oneIn(2) {
		for t := range kept.All(m.image) {
			m.ask(kept.Command{Deletion: t.Deletion(), Purge: true}.Request())
		}
	} else {
		const hold = "highwater.recovery.hold.deletions"
		m.set(hold, "true")
		m.pass(24 * time.Hour)
		require(kept.Has(m.image, m.id), "metadata that may be outdated has erased a topic")
		m.set(hold, "false")
		m.newController()
		m.pass(time.Minute)
	}
	require(!kept.Any(m.image) && m.commits()[m.name] == 0, "an entry or an offset is left")
	for _, b := range m.brokers {
		b.run()
		require(b.deleted() == nil, "broker %d still has %v", b.id, b.deleted())
	}
}
