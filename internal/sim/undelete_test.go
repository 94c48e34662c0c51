package sim

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/metadata/undeleteplan"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/schema"
)

// TestUndelete deletes and restores a topic three times, while brokers lag, lose power and give up
// their copies, and controllers fail. Then it erases the topic.
func TestUndelete(t *testing.T) {
	sweep(t, 60, onKeptTopic((*undeletion).rounds), "complete restorations", "incomplete restorations", "failed controllers", "power failures within a step", blackedOut, replayed)
}

// undeletion knows what must survive of one topic with one partition. Its followers fetch only when
// the script lets them. While the topic is deleted, the same holds for metadata. The script itself
// is the coordinator of its transactions.
type undeletion struct {
	*rig
	groups       *raftNode // the group coordinator, which is not among the rig's brokers
	id           kafka.TopicID
	name         string
	acknowledged []fatedRecord
	position     int64 // of the group

	producer  kafka.ProducerID
	sequence  int32
	open      string          // the record of the open transaction
	committed map[string]bool // by record

	earlier *undelete.Command // the last restoration
	safe    bool              // its plan needed no --force
	// The rest is about the last deletion.
	before    metadata.Partition
	starts    map[kafka.BrokerID]kafka.Offset // of the logs
	unharmed  []kafka.BrokerID                // were in sync, and have had no fault that may cost records
	untracked bool                            // the open transaction may be aborted although it commits
}

const (
	scriptedCoordinatorEpoch = 5
	// keptCheck is long enough for the controller to look at its kept topics.
	keptCheck = 6 * time.Second
)

func onKeptTopic(script func(*undeletion)) simulation {
	return func(w *World) (*RaftCluster, error) {
		data := DataConfig{SegmentBytes: 600, PartitionBytes: 1 << 16, Properties: map[string]string{"offsets.retention.minutes": "60"}}
		g := newRig(director{w, w.Rand("undelete")}, 0, 4, data)
		m := &undeletion{rig: g, groups: g.brokers[3], name: "kept", committed: map[string]bool{}, starts: map[kafka.BrokerID]kafka.Offset{}}
		g.brokers = g.brokers[:3]
		return g.c, g.play(func() {
			m.setUp()
			script(m)
			const warning = "asking for a higher leader epoch, because the log is newer than the metadata"
			require(m.c.Stats[warning] == 0, "a broker warns of a restore from older files")
		})
	}
}

func (m *undeletion) rounds() {
	for range 3 {
		m.producer, m.sequence = m.producer+1, 0
		m.use()
		m.blackoutInUse()
		m.untracked = false
		m.deleteTopic()
		m.whileKept()
		m.blackoutWhileKept()
		m.restore(m.plan(m.someBrokers()...))
	}
	m.erase()
}

func (m *undeletion) setUp() {
	m.boot(m.c.nodes...)
	m.create(kafka.ConsumerOffsetsTopic, coordinatorPartitions, m.groups)
	require(m.delete(m.create("off", 1, m.groups).ID) == 0 && !undelete.Any(m.image()), "a topic is kept by default")
	m.holdFollowers()
	m.id = m.create(m.name, 1, m.brokers...).ID
	m.configure(m.name, "retention.ms", -1)
	m.configure("", safeguard.KeepDeletedKey, 86_400_000)
	m.configure("", safeguard.ProtectedTopicsKey, "x,[j-l]ept")
	require(m.delete(m.id) == kerr.PolicyViolation.Code && m.image().Topic(m.name) != nil, "a protected topic was deleted")
	m.configure("", safeguard.ProtectedTopicsKey, "x")
}

func (m *undeletion) state() metadata.Partition { return m.c.stateOf(m.name, 0) }

func (m *undeletion) leader() *replica.Replica { return m.awaitLeader(m.name, 0) }

// command returns the error code of a request, during which the controller may fail.
func (m *undeletion) command(req kmsg.Request) int16 {
	if m.oneIn(10) {
		m.After(m.upTo(10*time.Millisecond), m.failController)
	}
	return schema.ErrorCode(m.decide(req))
}

// run starts or updates a broker. It then applies no further metadata.
func (m *undeletion) run(n *raftNode) {
	m.boot(n)
	m.until("an unfenced broker", func() bool { return m.image().Broker(n.id).Active() })
	m.update(n)
	n.stallMetadata(true)
}

// crash cuts the power at some point of an update, or after it.
func (m *undeletion) crash(n *raftNode) {
	calls := m.rand.IntN(1 << m.rand.IntN(8))
	if n.up && m.strikes("power") {
		n.failPowerAfter(calls)
		m.update(n)
		m.cutPower(n)
	}
}

// blackoutInUse must lose no acknowledged record. The followers then return to the ISR.
func (m *undeletion) blackoutInUse() {
	if !m.durable() || m.oneIn(2) {
		return
	}
	isr, want := m.state().ISR, m.acknowledged
	m.blackout(nil)
	for _, id := range isr {
		m.rejoin(m.c.node(id))
	}
	for _, e := range want {
		same := func(got fatedRecord) bool { return got.offset == e.offset && got.value == e.value }
		// The source of a forced restoration may have missed a deletion that the new leader has.
		deleted := e.offset < m.starts[m.state().Leader]
		require(deleted || slices.ContainsFunc(m.acknowledged, same), "a blackout has taken %v", e)
	}
}

// blackoutWhileKept must harm no copy whose broker has heard of the deletion.
func (m *undeletion) blackoutWhileKept() {
	if !m.durable() || m.oneIn(2) {
		return
	}
	for _, n := range m.brokers {
		m.update(n)
	}
	m.blackout(nil)
	for _, n := range m.brokers {
		n.stallMetadata(true)
	}
}

// age sets the controllers' clocks forward, and lets them act on that.
func (m *undeletion) age(d time.Duration) {
	for _, n := range m.c.nodes[:m.c.cfg.Voters] {
		n.stepped += d
	}
	m.sleep(keptCheck)
}

func (m *undeletion) harm(n *raftNode) {
	m.unharmed = slices.DeleteFunc(m.unharmed, func(id kafka.BrokerID) bool { return id == n.id })
}

// deleteUnnoticed deletes the topic. No broker hears of that yet.
func (m *undeletion) deleteUnnoticed() {
	for _, n := range m.brokers {
		m.update(n)
		n.stallMetadata(true)
		if r := n.replicaOf(m.name, 0); r != nil {
			m.starts[n.id] = r.Log().LogStartOffset()
		}
	}
	m.c.data.watch = func(old *metadata.Image) {
		if t := old.TopicByID(m.id); t != nil {
			m.before, _ = t.Partition(0)
		}
	}
	m.delete(m.id)
	require(m.image().TopicByID(m.id) == nil, "the deletion was refused")
	m.unharmed = slices.Clone(m.before.ISR)
}

func (m *undeletion) deleteTopic() {
	m.deleteUnnoticed()
	for _, n := range m.brokers {
		switch m.rand.IntN(6) {
		case 0:
			m.crash(n)
			m.harm(n)
		case 1:
			m.stop(n)
		case 2: // it lags
		default:
			m.update(n)
		}
	}
	if m.earlier != nil {
		m.command(calls.Undelete.Request(*m.earlier))
		m.command(calls.Undelete.Request(undelete.Command{Deletion: m.earlier.Deletion, Purge: true}))
		require(m.image().TopicByID(m.id) == nil && undelete.Has(m.image(), m.id), "a late command has acted on the next deletion")
	}
}

func (m *undeletion) whileKept() {
	for range m.rand.IntN(6) {
		switch n := m.anyBroker(); m.rand.IntN(10) {
		case 0:
			m.run(n)
			m.crash(n)
		case 1:
			m.run(n)
			giveUpKeptLogs(n)
			m.harm(n)
		case 2: // like an older release that was interrupted
			m.stop(n)
			for _, dir := range deletedDirs(n) {
				must(logfile.UnlessNotExist(n.disk.Remove(dir + "/" + logfile.SegmentName(0, logfile.LogSuffix))))
			}
			m.harm(n)
		case 3, 4:
			m.reuseName(n)
		case 5:
			m.outlastClients()
		default:
			m.endWithoutTopic()
		}
	}
}

// reuseName creates or deletes another topic with the name.
func (m *undeletion) reuseName(n *raftNode) {
	if other := m.image().Topic(m.name); other != nil {
		m.delete(other.ID)
		return
	}
	m.untracked = m.untracked || m.open != ""
	m.create(m.name, 1, append([]*raftNode{m.groups}, m.brokers...)...)
	require(m.commits()[m.name] == 0, "a new topic has the offsets of a deleted one")
	m.commit(1000)
	m.update(n)
}

// outlastClients lets more time pass than offsets and transactions last.
func (m *undeletion) outlastClients() {
	if m.open != "" { // under a coordinator that saves no outcomes
		m.chooseOutcome()
		m.untracked = true
		const kafkaNode = 99
		m.write(&schema.RegisterBrokerRecord{BrokerID: kafkaNode, Fenced: true})
		m.sleep(keptCheck / 10) // each write stops the controller, which must run in between
		m.write(&schema.UnregisterBrokerRecord{BrokerID: kafkaNode})
	}
	m.informGroups()
	m.groups.stepped = 2 * time.Hour
	m.age(2 * time.Hour)
	m.groups.stepped = 0 // or the offsets would expire right after the restoration
}

// endWithoutTopic ends the transaction like package txnloop. A former coordinator interferes.
func (m *undeletion) endWithoutTopic() {
	if m.open == "" {
		return
	}
	o := undelete.Outcome{Producer: m.producer, CoordinatorEpoch: scriptedCoordinatorEpoch, Committed: m.chooseOutcome()}
	if t, ok := undelete.Tracking(m.image(), m.name); ok && m.image().Topic(m.name) == nil {
		for _, o := range []undelete.Outcome{o, {Producer: m.producer, Committed: !o.Committed}} {
			require(m.command(calls.KeptOutcome.Request(undelete.Ending{Topics: []undelete.Deletion{t.Deletion()}, Outcome: o})) == 0, "an outcome was refused")
		}
	}
}

// giveUpKeptLogs fills a disk until it has given up its kept logs.
func giveUpKeptLogs(n *raftNode) {
	dir := n.broker.dir()
	require(dir.Kept().GiveUpOldest() == nil, "a disk with free space gave up a log")
	dir.Space().SetFull(true)
	var last int64
	for range dir.Kept().Topics() {
		erased := dir.Kept().GiveUpOldest()
		require(erased != nil && erased[0].Deleted >= last, "a full disk gave up %v", erased)
		last = erased[0].Deleted
	}
	dir.Space().SetFull(false)
	must(n.disk.SyncDir("logs"))
}

func deletedDirs(n *raftNode) (paths []string) {
	entries, err := n.disk.List("logs")
	must(err)
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), logfile.DeleteDirSuffix) {
			paths = append(paths, "logs/"+e.Name())
		}
	}
	return paths
}

func (m *undeletion) someBrokers() []*raftNode {
	sure := m.anyBroker()
	return slices.DeleteFunc(slices.Clone(m.brokers), func(n *raftNode) bool { return n != sure && m.oneIn(3) })
}

// plan gives the copies of some brokers to the plan of highwater undelete.
func (m *undeletion) plan(asked ...*raftNode) undelete.Command {
	var reports []undelete.Report
	promised := false
	for _, n := range asked {
		m.run(n)
		reports = append(reports, n.broker.replicas.Kept(undelete.Query{Name: m.name}))
		promised = promised || slices.Contains(m.unharmed, n.id)
	}
	survey := undeleteplan.NewSurvey(reports)
	found, err := survey.Topic()
	if errors.Is(err, undeleteplan.ErrAmbiguous) {
		survey.Narrow(m.id.String())
		found, err = survey.Topic()
	}
	require(err == nil && found.ID == m.id, "the plan is about %+v: %v", found, err)
	if other := m.image().Topic(m.name); other != nil {
		_, err := undeleteplan.Restore(found, m.name, other.ID)
		require(errors.Is(err, undeleteplan.ErrNameTaken), "the plan gives the name twice")
	}
	plan, err := undeleteplan.Restore(found, m.name, kafka.TopicID{}) // as if the name was taken later
	must(err)
	s := plan.Sources[0]
	m.safe = plan.Safe()
	m.Log("the plan is %+v, from %+v", s, found.Copies)
	require(m.safe || !promised, "brokers %v have whole copies, but the plan is %+v", m.unharmed, s)
	for _, c := range found.Copies {
		better := cmp.Or(cmp.Compare(c.LastEpoch, s.LastEpoch), cmp.Compare(c.End, s.End)) > 0
		require(s.Complete || !better, "%+v is better than %+v", c, s)
	}
	return plan.Command
}

func (m *undeletion) restore(command undelete.Command) {
	s, source := command.Sources[0], m.c.node(command.Sources[0].Broker)
	taken := m.image().Topic(m.name) != nil
	if taken {
		require(m.command(calls.Undelete.Request(command)) == kerr.TopicAlreadyExists.Code, "the name was given twice")
	}
	renamed := taken || m.oneIn(5)
	if renamed {
		m.name += "x"
		m.holdFollowers()
		command.Name = m.name
	}
	if renamed && m.open != "" {
		m.chooseOutcome()
		m.untracked = true
	}
	vanishes := !s.Missing && m.oneIn(8)
	if vanishes {
		giveUpKeptLogs(source)
	}
	m.c.data.watch = nil
	m.c.countIf(!m.safe, forcedRestorations)
	for range 2 {
		require(m.command(calls.Undelete.Request(command)) == 0, "the restoration was refused")
	}
	m.earlier = &command
	m.checkMetadata(s)
	require(m.command(calls.KeptOutcome.Request(undelete.Ending{Topics: []undelete.Deletion{command.Deletion}})) != 0, "an outcome was accepted too late")
	if m.oneIn(4) {
		m.sleep(keptCheck)
	}
	for _, n := range m.brokers {
		if m.oneIn(4) {
			m.crash(n)
		}
	}
	m.run(source)
	if !vanishes {
		m.checkRecords(s)
		return
	}
	require(source.replicaOf(m.name, 0) == nil, "broker %d leads without its kept log", source.id)
	// An operator is slower than the broker's report of the lost log. That report has no epoch, so
	// it would also take the next restoration offline.
	m.sleep(time.Second)
	m.deleteTopic() // as its log advises
	m.harm(source)
	m.restore(m.plan(m.someBrokers()...))
}

func (m *undeletion) checkMetadata(s undelete.Source) {
	p := m.state()
	require(p.LeaderEpoch > m.before.LeaderEpoch && p.PartitionEpoch > m.before.PartitionEpoch, "the epochs went from %+v to %+v", m.before, p)
	require(slices.Equal(p.ISR, []kafka.BrokerID{s.Broker}), "logs that nobody has compared are in the ISR %v", p.ISR)
	retention, _ := m.image().ConfigValue(metadata.Resource{Type: metadata.ResourceTopic, Name: m.name}, "retention.ms")
	require(retention == "-1", "retention.ms is %q", retention)
}

// awaitRecovery waits until the leader has reported its recovery. After a crash of the source, the
// controller first needs to hear from the other replicas.
func (m *undeletion) awaitRecovery() {
	if m.state().Leader == kafka.NoBroker {
		m.boot(m.brokers...)
	}
	for _, n := range m.brokers {
		n.stallMetadata(false)
	}
	m.leader()
	m.until("the leader's recovery", func() bool { return m.state().Recovery == metadata.Recovered })
}

func (m *undeletion) checkRecords(s undelete.Source) {
	offsets := m.commits()
	require(offsets[m.name] == m.position, "the group is at %v, and was at %d in %s", offsets, m.position, m.name)
	m.awaitRecovery()
	source := m.c.node(s.Broker)
	if m.oneIn(2) {
		m.until("the end of the entry", func() bool { return !undelete.Has(m.image(), m.id) })
		for _, e := range fatesIn(m.leader().Log()) {
			require(e.fate != "open" || e.value == m.open, "the restoration has left %v open", e)
		}
		before := m.state()
		m.crash(source)
		m.boot(source)
		m.awaitRecovery()
		if !s.Complete && !before.InISR(m.state().Leader) {
			m.abortHanging()
		}
	}
	want := m.acknowledged
	if m.open != "" {
		m.endTransaction()
	}
	m.replicate()
	for _, e := range m.acknowledged {
		require(e.fate != "open", "%v blocks readers", e)
		require(e.fate != "commit" || m.committed[e.value], "%v was not committed", e)
	}
	if m.safe {
		m.checkComplete(s.Broker, want)
		m.c.Stats["complete restorations"]++
	} else {
		m.c.Stats["incomplete restorations"]++
	}
	for _, n := range m.brokers {
		if !m.oneIn(4) {
			m.rejoin(n)
		}
	}
}

func (m *undeletion) checkComplete(source kafka.BrokerID, want []fatedRecord) {
	got, log := m.acknowledged, m.leader().Log()
	// After the source's crash, the controller may elect a longer copy, with its own log start.
	leader := m.state().Leader
	start := max(m.starts[source], m.starts[leader])
	if leader == source {
		require(log.LogStartOffset() == start, "the log starts at %d, not %d", log.LogStartOffset(), start)
	} else {
		m.c.Stats["sources replaced"]++
	}
	deleted := func(e fatedRecord) bool { return e.offset < start }
	got = slices.DeleteFunc(slices.Clone(got), deleted)
	for i, e := range slices.DeleteFunc(want, deleted) {
		require(i < len(got) && got[i].offset == e.offset && got[i].value == e.value, "%v is lost", e)
		committedSince := e.fate == "open" && m.committed[e.value] && !m.untracked
		if e.fate == "commit" || committedSince {
			require(got[i].fate == "commit", "%v was committed", got[i])
		}
	}
}

// erase deletes the topic for good.
func (m *undeletion) erase() {
	m.deleteTopic()
	require(m.commits()[m.name] == 0, "the offsets of a deleted topic are listed")
	if m.oneIn(2) {
		for t := range undelete.All(m.image()) {
			m.command(calls.Undelete.Request(undelete.Command{Deletion: t.Deletion(), Purge: true}))
		}
	} else {
		m.configure("", holdKey, true)
		m.age(24 * time.Hour)
		require(undelete.Has(m.image(), m.id), "metadata that may be outdated has erased a topic")
		m.configure("", holdKey, false)
		m.until("the end of all entries", func() bool { return !undelete.Any(m.image()) })
	}
	require(!undelete.Any(m.image()) && m.commits()[m.name] == 0, "an entry or an offset is left")
	for _, n := range m.brokers {
		m.run(n)
		m.await("the end of the kept logs", func() string { return unless(deletedDirs(n) == nil, n.id, deletedDirs(n)) })
	}
}
