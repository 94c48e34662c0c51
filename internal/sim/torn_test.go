package sim

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/testkit/mutant"
)

// TestTornSectors cuts the power of all brokers while some disks rewrite the sector in which a sync
// has ended. It does so in a topic and in the coordinators' logs, and checks:
//
//	P1: every log takes writes and gets its whole ISR back, without an operator
//	P2: no replica keeps damage, and all have the same batches
//	P3: a batch stays in the log if any disk has it, and all before it
//	P4: an only replica keeps the intact batches after a tear, or sets them aside after a second hole
//	P5: a replica that truncates destroyed bytes keeps them aside, unless the journal replaces them
func TestTornSectors(t *testing.T) {
	sweep(t, 100, runTears, "torn tails", "torn ranges", "torn ranges given up", "torn records on other replicas",
		"tears in "+kafka.ConsumerOffsetsTopic, "tears in "+kafka.TransactionStateTopic)
}

// tearing is one schedule. Node 1 is the controller, and the others have the replicas.
type tearing struct {
	*disaster
	replicas []kafka.BrokerID
	logs     []kafka.TopicPartition
	serial   int
}

const (
	tornGroup = "g"
	tornTxn   = "t"
)

func runTears(w *World) (*RaftCluster, error) {
	r := w.Rand("tears")
	data := calmData([]int{3000, 1 << 20}[r.IntN(2)])
	data.KeepLeaders, data.Timeouts = true, longTimeouts
	t := &tearing{disaster: newDisaster(NewDataCluster(w, calmQuorum(1, 3, 1+r.IntN(5)), data), r)}
	t.data.tearsSectors = true
	return t.RaftCluster, t.play(func() {
		t.createLogs()
		for range 2 {
			t.failOnce()
		}
	})
}

func (t *tearing) createLogs() {
	t.boot()
	for _, i := range t.rand.Perm(3)[:[]int{1, 3, 3}[t.rand.IntN(3)]] {
		t.replicas = append(t.replicas, kafka.BrokerID(i+2))
	}
	replicas, minISR := kafka.Int32s(t.replicas), min(len(t.replicas), 2)
	t.create(newTopic(stricken.Topic, minISR, replicas))
	for _, name := range []string{kafka.ConsumerOffsetsTopic, kafka.TransactionStateTopic} {
		topic := newTopic(name, minISR, replicas, replicas)
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: "cleanup.policy", Value: new("compact")})
		t.create(topic)
	}
	t.logs = []kafka.TopicPartition{
		stricken,
		{Topic: kafka.ConsumerOffsetsTopic, Partition: kafka.CoordinatorPartition(tornGroup, coordinatorPartitions)},
		{Topic: kafka.TransactionStateTopic, Partition: kafka.CoordinatorPartition(tornTxn, coordinatorPartitions)},
	}
}

// succeed repeats a request to the leader of a log until it has no error (P1).
func (t *tearing) succeed(log kafka.TopicPartition, req kmsg.Request, code func(kmsg.Response) int16) {
	for end := t.Now.Add(patience); ; t.sleep(200 * time.Millisecond) {
		if leader := t.stateOf(log.Topic, log.Partition).Leader; leader != kafka.NoBroker {
			if m, err := t.request(t.clients.to(leader), req, 10*time.Second); err == nil && code(m) == 0 {
				return
			}
		}
		t.must(t.Now.Before(end), "P1", "%v takes no writes: %s", log, t.describe(log))
	}
}

func (t *tearing) describe(log kafka.TopicPartition) string {
	text := fmt.Sprintf("%+v", t.stateOf(log.Topic, log.Partition))
	for _, id := range t.replicas {
		text += fmt.Sprintf("; node %d knows of %+v", id, t.findings(id, log))
	}
	return text
}

func (t *tearing) findings(id kafka.BrokerID, log kafka.TopicPartition) []repair.Finding {
	if n := t.node(id); n.serves() {
		return n.broker.replicas.Findings(log)
	}
	return nil
}

// writeAll writes up to so many batches to each log.
func (t *tearing) writeAll(most int) {
	for range 1 + t.rand.IntN(most) {
		t.serial++
		batch := batchOf(record.DefaultBatchOptions(0), t.Now, nil, fmt.Append(nil, t.serial, strings.Repeat("v", t.rand.IntN(300))))
		produce := &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 5000, Topics: toPartition(stricken.Topic, 0, batch)}
		t.succeed(t.logs[0], atMost{produce, 12}, func(m kmsg.Response) int16 { return m.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode })

		commit := &kmsg.OffsetCommitRequest{Group: tornGroup, Generation: -1, RetentionTimeMillis: -1, Topics: []kmsg.OffsetCommitRequestTopic{
			{Topic: stricken.Topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: int64(t.serial), LeaderEpoch: -1}}},
		}}
		t.succeed(t.logs[1], atMost{commit, 8}, func(m kmsg.Response) int16 { return m.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode })

		init := &kmsg.InitProducerIDRequest{TransactionalID: new(tornTxn), TransactionTimeoutMillis: 60_000, ProducerID: -1, ProducerEpoch: -1}
		t.succeed(t.logs[2], atMost{init, 5}, func(m kmsg.Response) int16 { return m.(*kmsg.InitProducerIDResponse).ErrorCode })
	}
}

// failOnce syncs each replica at another time, or never, and then cuts the power.
func (t *tearing) failOnce() {
	var synced []*raftNode
	for _, i := range t.rand.Perm(len(t.replicas)) {
		t.writeAll(30)
		n := t.node(t.replicas[i])
		if synced == nil || t.oneIn(2) {
			synced = append(synced, n)
			for _, log := range t.logs {
				n.syncLog(n.logIn(log.Topic, log.Partition))
			}
		}
	}
	if t.oneIn(3) { // a leader epoch begins within the torn sector
		leader := t.node(t.state().Leader)
		leader.restart()
		t.until("the restart", func() bool { return !leader.up })
		t.until("the full ISR", t.inSync)
		synced = append(synced, leader)
	}
	if !t.oneIn(3) {
		t.writeAll(60)
	}
	t.sleep(600 * time.Millisecond)
	var before []*tornLog
	for _, log := range t.logs {
		l := &tornLog{TopicPartition: log, leader: t.stateOf(log.Topic, log.Partition).Leader}
		l.written = batchesOf(t.node(l.leader).logIn(log.Topic, log.Partition), 0)
		before = append(before, l)
	}
	for _, id := range t.replicas {
		t.cutPower(t.node(id), slices.Contains(synced, t.node(id)) && !t.oneIn(4))
	}
	for _, l := range before {
		t.survey(l)
	}
	t.sleep(longTimeouts.Session + 2*time.Second)
	for _, id := range t.replicas {
		t.node(id).startAfter(upTo(t.rand, 3*time.Second))
	}
	t.sleep(4 * time.Second)
	t.writeAll(1)
	for _, l := range before {
		t.checkHealed(l)
	}
}

func (t *tearing) inSync() bool {
	return !slices.ContainsFunc(t.logs, func(log kafka.TopicPartition) bool {
		p := t.stateOf(log.Topic, log.Partition)
		down := func(id kafka.BrokerID) bool { return t.node(id).logIn(log.Topic, log.Partition) == nil }
		return len(p.ISR) < len(p.Replicas) || p.Leader == kafka.NoBroker || slices.ContainsFunc(p.Replicas, down)
	})
}

func (t *tearing) cutPower(n *raftNode, tears bool) {
	// Without this file, a last leader notices no loss, and doesn't wait for a better copy.
	t.inspect(n.broker.dir().Checkpoints().WriteHighWatermarks)
	if !tears {
		n.crashWith(false, false)
		return
	}
	for _, log := range t.logs {
		l := n.logIn(log.Topic, log.Partition)
		segments := t.data.segmentsOf(n, l.Path())
		for _, s := range slices.Backward(segments) {
			// Only a file that was active at the last sync has a sector that is written again.
			if batches := s.intact(); len(batches) > 0 && batches[0].BaseOffset() < l.RecoveryPoint() {
				wasActive := s.name == segments[len(segments)-1].name || batches[len(batches)-1].NextOffset() > l.RecoveryPoint()
				if wasActive && n.tear(t.rand, s) > 0 {
					n.noteHarm(s, batchRotted)
					t.Stats["tears in "+log.Topic]++
				}
				break
			}
		}
	}
	n.lostEnds = true
	n.crashWith(t.oneIn(2), false) // a disk may have written all later sectors
}

// tear destroys the sector in which a file's last sync ended. It returns where the sync ended, or 0
// if no synced byte has changed. The caller must cut the power next.
func (n *raftNode) tear(r *rand.Rand, f file) (syncEnd int) {
	junk := make([]byte, []int{512, 4096}[r.IntN(2)])
	if r.IntN(3) == 0 {
		for i := range junk {
			junk[i] = byte(r.Uint32())
		}
	}
	var from, to int64
	n.c.inspect(func() (err error) {
		from, to, err = n.disk.Tear(f.name, junk)
		return err
	})
	n.c.w.Log("n%d: the synced bytes %d to %d of %s are torn", n.id, from, to, f.name)
	if bytes.Equal(f.data[from:to], junk[:to-from]) {
		return 0
	}
	return int(to)
}

// tornLog is what a power failure has left of one partition.
type tornLog struct {
	kafka.TopicPartition
	leader  kafka.BrokerID
	written []record.Batch
	prefix  int // so many of them are on one disk
	// afterTear has the batches of an only replica from its tear up to the next damage.
	afterTear []record.Batch
	// cutOff has those batches instead if the next segment has lost its unsynced beginning too. The
	// log then ends at the tear.
	cutOff    []record.Batch
	tornTails map[kafka.BrokerID]int // for each replica with one, how many files it had set aside
}

func (t *tearing) filesOf(id kafka.BrokerID, l *tornLog, part string) []file {
	return slices.DeleteFunc(t.node(id).backUp("logs/"+l.String()), func(f file) bool { return !strings.Contains(f.name, part) })
}

func (t *tearing) survey(l *tornLog) {
	l.tornTails = map[kafka.BrokerID]int{}
	shortest := len(l.written)
	for _, id := range t.replicas {
		if _, err := t.node(id).disk.Stat("logs/" + l.String()); err != nil {
			shortest = 0
			continue
		}
		segments := t.data.segmentsOf(t.node(id), "logs/"+l.String())
		lacks := func(b record.Batch) bool {
			return !slices.ContainsFunc(segments, func(s file) bool { return bytes.Contains(s.data, b) })
		}
		first := slices.IndexFunc(l.written, lacks)
		if first < 0 {
			first = len(l.written)
		}
		l.prefix, shortest = max(l.prefix, first), min(shortest, first)
		if first == len(l.written) || l.written[first].BaseOffset() >= t.syncedTo(id, l) {
			continue
		}
		rest := l.written[first:]
		for len(rest) > 0 && lacks(rest[0]) {
			rest = rest[1:]
		}
		last := segments[len(segments)-1]
		lostItsBeginning := func(s file) bool {
			base, _, _ := logfile.ParseSegmentName(path.Base(s.name))
			return len(s.data) > 0 && l.written[first].BaseOffset() < base && base < rest[0].BaseOffset()
		}
		switch {
		case len(rest) == 0:
			t.Stats["torn tails"]++
			l.tornTails[id] = len(t.filesOf(id, l, logfile.AsideSuffix))
		case len(t.replicas) == 1 && bytes.HasSuffix(last.data, slices.Concat(rest...)):
			if slices.ContainsFunc(segments, lostItsBeginning) {
				l.cutOff = rest
			} else {
				l.afterTear = rest
			}
			fallthrough
		default:
			t.Stats["torn ranges"]++
		}
	}
	if l.prefix > shortest {
		t.Stats["torn records on other replicas"]++
	}
}

func (t *tearing) syncedTo(id kafka.BrokerID, l *tornLog) kafka.Offset {
	content, _ := t.node(id).disk.ReadFile("logs/"+logfile.RecoveryPointsFile, 1<<20)
	points, _ := logfile.DecodeOffsets(content) // a missing file lists nothing
	return points[l.TopicPartition]
}

func (t *tearing) checkHealed(l *tornLog) {
	healed := func() bool {
		p := t.stateOf(l.Topic, l.Partition)
		hasFindings := func(id kafka.BrokerID) bool {
			log := t.node(id).logIn(l.Topic, l.Partition)
			return log == nil || log.Damage() != nil || p.Incomplete(id) || len(t.findings(id, l.TopicPartition)) > 0
		}
		return len(p.ISR) == len(p.Replicas) && !slices.ContainsFunc(p.Replicas, hasFindings)
	}
	for end := t.Now.Add(patience); !healed(); t.sleep(200 * time.Millisecond) {
		t.must(t.Now.Before(end), "P1", "%v doesn't heal: %s", l, t.describe(l.TopicPartition))
	}
	t.sleep(time.Second)
	logOf := func(id kafka.BrokerID) []byte {
		return slices.Concat(batchesOf(t.node(id).logIn(l.Topic, l.Partition), 0)...)
	}
	log := logOf(t.replicas[0])
	for _, id := range t.replicas {
		t.must(bytes.Equal(logOf(id), log), "P2", "node %d has other batches of %v than node %d", id, l, t.replicas[0])
		t.must(len(t.filesOf(id, l, ".torn")) == 0, "P2", "node %d keeps the mark of a tear in %v", id, l)
		if had, torn := l.tornTails[id]; torn && !t.node(id).broker.replayed[l.TopicPartition] {
			t.must(len(t.filesOf(id, l, logfile.AsideSuffix)) > had, "P5", "node %d has not kept the torn bytes of %v", id, l)
		}
	}
	for _, b := range l.written[:l.prefix] {
		t.must(bytes.Contains(log, b), "P3", "offset %d of %v has survived the power failure, and is gone now", b.BaseOffset(), l)
	}
	for _, b := range l.afterTear {
		t.must(bytes.Contains(log, b), "P4", "offset %d of %v was intact after the tear, and is gone now", b.BaseOffset(), l)
	}
	for _, b := range l.cutOff {
		has := func(f file) bool { return bytes.Contains(f.data, b) }
		kept := bytes.Contains(log, b) || slices.ContainsFunc(t.filesOf(t.replicas[0], l, logfile.AsideSuffix), has)
		t.must(kept, "P4", "offset %d of %v was intact after the tear, and is neither in the log nor aside", b.BaseOffset(), l)
	}
	if l.afterTear != nil {
		t.Stats["torn ranges given up"]++
	}
}

var tornMutants = []smallMutant{
	{"TearIsDamage", "a power failure explains a tear", mutant.Edit{tornFile, `return l.crashed &&`, `return false &&`}, runTears},
	{"TornRangeIsTail", "intact batches after a tear stay", mutant.Edit{tornFile, `|| bad.intactAt < p.size {`, `{`}, runTears},
	{"TornRangeWaits", "a torn range is given up without an operator", mutant.Edit{"partition/repair/loss.go", `q.d.Kind != Corrupt &&`, `q.d.Kind > Torn &&`}, runTears},
	{"TornVoterVotes", "a voter with a torn log supports only the best log", mutant.Edit{"quorum/raft/torn.go", `if r.torn == nil {`, `if true {`}, tornQuorums["Holder"]},
	{"TornVoterTrustsOne", "a voter with a torn log waits for all others", mutant.Edit{"quorum/raft/torn.go", `(!heard || compare`, `(heard && compare`}, tornQuorums["Holder"]},
	{"TornAboveRecoveryPoint", "the recovery point of the metadata log is behind its syncs", mutant.Edit{"log/recovery/end.go", `case l.Metadata && !provenUnsynced:`, `case false && provenUnsynced:`}, tornQuorums["Holder"]},
}

const tornFile = "log/storage/torn.go"
