package maintain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/ops/safety"
)

const aboutDoctor = `Explains under-replicated partitions: which broker lags, and the evidence for why. Changes nothing.

  highwater doctor --bootstrap-server HOST:PORT

The exit status is 0 if all is well, 1 if there are findings, and 2 if there is no answer.
`

const offlineAdvice = `An offline partition waits for a replica that is known to have all committed records; kafka-topics.sh --describe lists them as Isr, Elr or LastKnownElr.
If none of them can return with its log, kafka-leader-election.sh --election-type unclean elects another one, which may lose records.`

// examination is the evidence about a cluster.
type examination struct {
	*clusterView
	interval time.Duration // between the two samples
	probes   map[kafka.BrokerID]*brokerProbe
}

// brokerProbe is the evidence about one broker.
type brokerProbe struct {
	dial, answer error
	slowest      time.Duration                     // of its answers to requests that need no work
	ends         [2]map[kafka.TopicPartition]int64 // two samples of its log end offsets
	rates        map[string]int64                  // its replication throttles
}

// RunDoctor implements highwater doctor.
func RunDoctor(e *tool.Env) int { return runMaintenance(e, doctorCommand) }

func doctorCommand(m *maintenance) error {
	watch := m.Value("watch", "duration", "How long to watch replicas that lag.").Default("3s")
	if err := m.parseArgs(aboutDoctor); err != nil {
		return err
	}
	if len(m.Rest) > 0 {
		return fmt.Errorf("unexpected argument %q; the command examines the whole cluster", m.Rest[0])
	}
	x := &examination{clusterView: &clusterView{}, probes: map[kafka.BrokerID]*brokerProbe{}}
	text, err := m.Get(watch)
	if err == nil {
		x.interval, err = time.ParseDuration(text)
	}
	if err != nil || x.interval <= 0 {
		return errors.New("--watch needs one duration with a unit, such as 10s")
	}
	if err := m.connect(); err != nil {
		return err
	}
	// Unlike the other commands, this one must work with whatever answers it gets.
	noQuorum := m.readQuorum(x.clusterView, true)
	if client.Denied(noQuorum) || noQuorum == errZooKeeperMode {
		return noQuorum
	} else if noQuorum != nil {
		x.clusterView = &clusterView{}
		m.Env.Printf("No active controller answers, so leaders and ISRs may be outdated (%v).\n", noQuorum)
	}
	if err := m.readBrokers(x.clusterView); err != nil {
		return err
	}
	var wg sync.WaitGroup
	for id := range x.reports {
		p := &brokerProbe{}
		x.probes[id] = p
		wg.Go(func() { m.probeBroker(x, id, p) })
	}
	wg.Wait()
	if m.printDiagnosis(x) || noQuorum != nil {
		return tool.Exit(1)
	}
	m.Env.Println("All replicas and controllers are in sync.")
	return nil
}

func (m *maintenance) probeBroker(x *examination, id kafka.BrokerID, p *brokerProbe) {
	r := x.reports[id]
	if r.metadata == nil {
		var conn net.Conn
		if conn, p.dial = net.DialTimeout("tcp", r.addr, admin.AnswerTimeout); p.dial == nil {
			conn.Close()
			if p.answer = r.err; r.err == nil {
				_, p.answer = m.AskOnce(r.link, kmsg.NewPtrDescribeClusterRequest())
			}
		}
		return
	}
	var keys []kafka.TopicPartition
	for _, q := range x.Partitions {
		lagging := slices.DeleteFunc(x.outOfSync(q), func(id kafka.BrokerID) bool { b, _ := x.Broker(id); return !b.Live })
		if slices.Contains(lagging, id) || len(lagging) > 0 && q.Leader == id {
			keys = append(keys, keyOf(q.ID))
		}
	}
	if len(keys) == 0 {
		return
	}
	p.ends[0] = m.logEnds(r, keys)
	for end := time.Now().Add(x.interval); time.Now().Before(end) && p.answer == nil && client.Sleep(m.Env.Context, 50*time.Millisecond) == nil; {
		began := time.Now()
		_, p.answer = m.AskOnce(r.link, kmsg.NewPtrDescribeClusterRequest())
		p.slowest = max(p.slowest, time.Since(began))
	}
	p.ends[1], p.rates = m.logEnds(r, keys), m.throttleRates(r, id)
}

// logEnds returns the log end offsets that a broker reports. An error only means less evidence.
func (m *maintenance) logEnds(r *brokerReport, keys []kafka.TopicPartition) map[kafka.TopicPartition]int64 {
	req, ends := kmsg.NewPtrListOffsetsRequest(), map[kafka.TopicPartition]int64{}
	req.ReplicaID = client.DebuggingReplica
	client.ByTopic(keys, func(topic string, partitions []int32) {
		t := kmsg.ListOffsetsRequestTopic{Topic: topic}
		for _, n := range partitions {
			t.Partitions = append(t.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: n, CurrentLeaderEpoch: -1, Timestamp: -1})
		}
		req.Topics = append(req.Topics, t)
	})
	if resp, err := m.AskOnce(r.link, req); err == nil {
		for _, t := range resp.(*kmsg.ListOffsetsResponse).Topics {
			for _, p := range t.Partitions {
				if p.ErrorCode == 0 {
					ends[kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = p.Offset
				}
			}
		}
	}
	return ends
}

func (m *maintenance) throttleRates(r *brokerReport, id kafka.BrokerID) map[string]int64 {
	req, rates := kmsg.NewPtrDescribeConfigsRequest(), map[string]int64{}
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: fmt.Sprint(id), ConfigNames: []string{admin.LeaderRate, admin.FollowerRate}}}
	if resp, err := m.AskOnce(r.link, req); err == nil {
		for _, resource := range resp.(*kmsg.DescribeConfigsResponse).Resources {
			for _, c := range resource.Configs {
				if n, err := strconv.ParseInt(tool.OrNull(c.Value), 10, 64); err == nil && n < math.MaxInt64 {
					rates[c.Name] = n
				}
			}
		}
	}
	return rates
}

// printDiagnosis reports whether it has found anything.
func (m *maintenance) printDiagnosis(x *examination) (found bool) {
	lagging := map[kafka.BrokerID][]safety.Partition{}
	for _, b := range x.Brokers {
		lagging[b.ID] = nil
	}
	states := map[string][]string{}
	for _, p := range x.Partitions {
		state, behind := "Under-replicated, but writable", x.outOfSync(p)
		if n := len(x.InSync(p)); len(behind) == 0 {
			continue
		} else if n == 0 {
			state = "Offline"
		} else if n < p.Required() {
			state = "Refusing writes with acks=all"
		} else if n >= len(p.Replicas)-len(p.Adding) {
			state = "Copying to new replicas"
		}
		states[state] = append(states[state], p.ID.String())
		for _, id := range behind {
			lagging[id] = append(lagging[id], p)
		}
	}
	m.Env.Printf("Examined %s and %s.\n", tool.Many(len(x.Brokers), "broker"), tool.Many(len(x.Partitions), "partition"))
	for _, state := range slices.Sorted(maps.Keys(states)) {
		m.Env.Printf("%s: %s\n", state, m.someOf(states[state]))
	}
	if len(states["Offline"]) > 0 {
		m.Env.Println(offlineAdvice)
	}
	for _, v := range x.Voters {
		if !v.Live {
			found = true
			m.Env.Printf("Controller %d is not in sync with the active controller %d.\n", v.ID, x.quorum.LeaderID)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(lagging)) {
		if lines := x.explain(id, lagging[id], m.someOf); len(lines) > 0 {
			found = true
			if n := len(lagging[id]); n > 0 {
				m.Env.Printf("Broker %d has %s out of sync:\n", id, tool.Many(n, "replica"))
			} else {
				m.Env.Printf("Broker %d needs attention:\n", id)
			}
			m.printList(lines)
		}
	}
	if x.doubt != nil && (!found || client.Denied(x.doubt)) { // other doubts repeat a finding
		m.Env.Printf("The picture is incomplete: %v.\n", x.doubt)
	}
	return found || x.doubt != nil
}

// explain returns what is known about a broker and the partitions in which it is out of sync.
// list joins the names of partitions.
func (x *examination) explain(id kafka.BrokerID, lagging []safety.Partition, list func([]string) string) []string {
	if absent := x.absence(id); absent != "" {
		return []string{absent}
	}
	lines := x.strain(id, "It")
	var leaders []kafka.BrokerID
	var moving, leaderless int
	var missing []string
	throttles := map[string]bool{}
	for _, p := range lagging {
		sizes := x.reports[id].sizes
		if _, stored := sizes[keyOf(p.ID)]; sizes != nil && !stored && !slices.Contains(p.Adding, id) {
			missing = append(missing, p.ID.String())
		}
		if x.probes[p.Leader] == nil {
			leaderless++
			continue
		}
		if !slices.Contains(leaders, p.Leader) {
			leaders = append(leaders, p.Leader)
		}
		if slices.Contains(p.Adding, id) {
			moving++
		}
		throttle := func(b kafka.BrokerID, replicas, rate string) {
			list := strings.Split(strings.ReplaceAll(x.configs[p.ID.Topic][replicas], " ", ""), ",")
			if n, set := x.probes[b].rates[rate]; set && (list[0] == "*" || slices.Contains(list, fmt.Sprintf("%d:%d", p.ID.Partition, b))) {
				throttles[fmt.Sprintf("A throttle applies: %s of broker %d is %s/s.", rate, b, sizeText(n))] = true
			}
		}
		throttle(id, admin.FollowerReplicas, admin.FollowerRate)
		throttle(p.Leader, admin.LeaderReplicas, admin.LeaderRate)
	}
	if leaderless > 0 {
		lines = append(lines, fmt.Sprintf("It has no leader to copy from in %s.", tool.Many(leaderless, "partition")))
	}
	if len(missing) > 0 {
		lines = append(lines, fmt.Sprintf("It has no usable copy of %s. A log may be damaged, or a log directory missing; its server log says more.", list(missing)))
	}
	if moving > 0 {
		lines = append(lines, fmt.Sprintf("A reassignment is adding it to %s.", tool.Many(moving, "partition")))
	}
	lines = append(lines, slices.Sorted(maps.Keys(throttles))...)
	for _, leader := range leaders {
		lines = append(lines, x.strain(leader, fmt.Sprint("Its leader, broker ", leader, ","))...)
	}
	if len(lines) == 0 && len(lagging) > 0 {
		lines = append(lines, cmp.Or(x.oneLink(id, leaders), "There is no evidence for a cause. Look at the broker's log, and at the load on its disks and network."))
	}
	if trend := x.trend(id, lagging); trend != "" {
		lines = append(lines, trend)
	}
	return lines
}

// absence explains a broker that is not in service, or returns "".
func (x *examination) absence(id kafka.BrokerID) string {
	b, registered := x.Broker(id)
	if !registered {
		return fmt.Sprintf("The cluster doesn't list it. Start it, or replace its replicas with `highwater drain %d`.", id)
	}
	state, p, addr := "It is fenced, and ", x.probes[id], x.reports[id].addr
	if b.Live {
		state = "The controller counts on it, but "
	}
	switch {
	case errors.Is(p.dial, syscall.ECONNREFUSED):
		return state + "nothing listens at " + addr + "."
	case p.dial != nil:
		return fmt.Sprintf("%sit can't be reached from here: %v.", state, p.dial)
	case errors.Is(p.answer, context.DeadlineExceeded) || errors.Is(p.answer, os.ErrDeadlineExceeded):
		return state + addr + " accepts connections without answering. The process is paused, overloaded or still starting."
	case p.answer != nil:
		return fmt.Sprintf("%srequests to %s fail: %v.", state, addr, p.answer)
	case !b.Live:
		return state + "yet it answers clients. Unless it is starting or stopping, check its network path to the active controller."
	}
	return ""
}

// strain lists a broker's failed or full disks and its pauses. The limits are guesses.
func (x *examination) strain(id kafka.BrokerID, subject string) (lines []string) {
	for _, d := range x.reports[id].dirs {
		if d.ErrorCode == kerr.KafkaStorageError.Code {
			lines = append(lines, fmt.Sprintf("%s has a failed log directory: %s.", subject, d.Dir))
		} else if d.ErrorCode == 0 && d.TotalBytes > 0 && d.UsableBytes < min(d.TotalBytes/50, 1<<30) {
			lines = append(lines, fmt.Sprintf("%s has only %s of %s free in %s.", subject, sizeText(d.UsableBytes), sizeText(d.TotalBytes), d.Dir))
		}
	}
	if d := x.probes[id].slowest; d > time.Second {
		lines = append(lines, fmt.Sprintf("%s took %v for a trivial request: the process or the network pauses.", subject, d.Round(100*time.Millisecond)))
	}
	return lines
}

// oneLink recognizes a follower that lags behind one leader only, while both work with others.
func (x *examination) oneLink(id kafka.BrokerID, leaders []kafka.BrokerID) string {
	followsOthers, othersFollow := false, false
	for _, p := range x.Partitions {
		followsOthers = followsOthers || p.Leader != id && p.Leader != leaders[0] && slices.Contains(x.InSync(p), id)
		othersFollow = othersFollow || p.Leader == leaders[0] && len(p.ISR) > 1 && !slices.Contains(p.ISR, id)
	}
	if len(leaders) > 1 || !followsOthers || !othersFollow {
		return ""
	}
	return fmt.Sprintf("It lags only behind broker %d, whose other followers keep up. Check the network between the two, and this broker's log.", leaders[0])
}

// trend compares the two samples of a follower's and its leaders' log end offsets.
func (x *examination) trend(id kafka.BrokerID, lagging []safety.Partition) string {
	var lag [2]int64
	var copied int64
	for _, p := range lagging {
		k, own, leader := keyOf(p.ID), x.probes[id], x.probes[p.Leader]
		if leader == nil || slices.ContainsFunc(append(own.ends[:], leader.ends[:]...), func(ends map[kafka.TopicPartition]int64) bool { _, ok := ends[k]; return !ok }) {
			continue
		}
		for i := range lag {
			lag[i] += max(leader.ends[i][k]-own.ends[i][k], 0)
		}
		copied += own.ends[1][k] - own.ends[0][k]
	}
	switch behind := fmt.Sprintf("It is %s behind", tool.Many(int(lag[1]), "offset")); {
	case lag[1] == 0 && lag[0] == 0:
		return ""
	case lag[1] == 0:
		return "It has just caught up."
	case copied <= 0:
		return fmt.Sprintf("%s and has copied nothing in %v.", behind, x.interval)
	case lag[1] < lag[0]:
		return behind + " and catching up" + timeLeft(x.interval, lag[0]-lag[1], lag[1]) + "."
	default:
		return behind + " and copies no faster than the producers write."
	}
}
