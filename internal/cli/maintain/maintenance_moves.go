package maintain

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/cluster/balance"
	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

// mover carries out the plans of drain and balance.
type mover struct {
	*maintenance
	rate       int64           // bytes per second; 0 means no throttle
	parallel   int             // the number of partitions that are copied at the same time
	throttled  map[string]bool // topics
	resizes    bool            // the moves may change the number of replicas
	drains     bool            // it takes over the controller's moves away from a lost broker
	excluded   []kafka.BrokerID
	chosenDirs map[newReplica]string
	report     *movesReport
}

// movesReport is the JSON of drain and balance, which is a public interface.
type movesReport struct {
	Change     *change          `json:",embed"`
	Moves      []plannedMove    `json:"moves"`
	Brokers    []plannedBroker  `json:"brokers"`
	HasTraffic bool             `json:"hasTraffic"`
	DirMoves   []dirMove        `json:"directoryMoves,omitzero"`
	Skipped    []string         `json:"skipped,omitzero"`
	Elections  *int             `json:"elections,omitzero"` // only in balance
	Cordon     []kafka.BrokerID `json:"cordon,omitzero"`    // only in drain
	Uncordon   []kafka.BrokerID `json:"uncordon,omitzero"`  // only in drain --undo
	Losses     []string         `json:"losses,omitzero"`    // only in drain
}

type plannedMove struct {
	Topic      string           `json:"topic"`
	Partition  int32            `json:"partition"`
	From       []kafka.BrokerID `json:"from"`
	To         []kafka.BrokerID `json:"to"`
	Bytes      int64            `json:"bytes"` // to copy
	InProgress bool             `json:"inProgress"`

	copies bool // it gets a new replica
}

type plannedBroker struct {
	ID       kafka.BrokerID `json:"id"`
	Rack     string         `json:"rack"`
	Live     bool           `json:"live"`
	Cordoned bool           `json:"cordoned"`
	Before   brokerLoad     `json:"before"`
	After    brokerLoad     `json:"after"`
}

type brokerLoad struct {
	Replicas int64 `json:"replicas"`
	Leaders  int64 `json:"preferredLeaders"`
	Bytes    int64 `json:"bytes"`
	Disk     int   `json:"diskPercent"` // -1 if unknown
	Traffic  int64 `json:"traffic"`     // bytes a second; -1 if unknown
}

// perRequest limits the partitions in a request, far below the controller's limit of 10,000.
const perRequest = 500

const resumeMoves = "Moves that have begun continue, with their throttle. Repeat the command to finish the rest and to remove the throttle."

// newMover adds its options to those of the command, and parses the command line.
func newMover(m *maintenance, about string) (*mover, error) {
	m.addChangeOptions("Move although a partition would go offline or refuse writes with acks=all, a move would not end, or a disk is too small. " +
		"Those partitions can then be unavailable, and with fewer replicas in sync, one more failure can lose records.")
	throttle := m.Value("throttle", "bytes/s", "Limit the rate at which each broker sends and receives moving replicas.")
	parallel := m.Value("parallel", "partitions", "How many partitions are copied at the same time.").Default("20")
	exclude := m.Value("exclude-broker", "id", "Move no replica to this broker, and leave its replicas and leaders alone. Can be repeated.")
	m.JSONFlag(aboutJSONPlan)
	if err := m.parseArgs(about); err != nil {
		return nil, err
	}
	rate, given, err := m.Long(throttle)
	if err != nil || (given && rate < 1) {
		return nil, errors.New("--throttle needs one positive number of bytes per second, such as 50000000")
	}
	n, _, err := m.Int(parallel)
	if err != nil || n < 1 || n > perRequest {
		return nil, fmt.Errorf("--parallel needs one number from 1 to %d", perRequest)
	}
	excluded, err := nodeIDs(m.All(exclude))
	if err != nil {
		return nil, fmt.Errorf("--exclude-broker: %w", err)
	}
	report := &movesReport{Change: &m.change}
	m.Env.Result(report, nil)
	return &mover{maintenance: m, rate: rate, parallel: n, throttled: map[string]bool{}, excluded: excluded, chosenDirs: map[newReplica]string{}, report: report}, nil
}

// narrow adds the operator's limits to a view that a plan will use.
func (m *mover) narrow(v *clusterView) error {
	for _, id := range m.excluded {
		if _, registered := v.Broker(id); !registered {
			return fmt.Errorf("--exclude-broker: node %d is not a broker of this cluster", id)
		}
	}
	v.Cluster = *v.ChoosingDirs()
	v.Excluded, v.CopyRate = m.excluded, m.rate
	return nil
}

// steadyView returns a view to plan with. Just after a move has ended, all brokers may still list
// both its old and its new replicas. So it waits until two views in a row have the same targets.
func (m *mover) steadyView() (*clusterView, error) {
	before, err := m.view(false)
	if err != nil {
		return nil, err
	}
	for began := time.Now(); time.Since(began) < m.Admin.Timeout; {
		if err := client.Sleep(m.Env.Context, 100*time.Millisecond); err != nil {
			return nil, err
		}
		v, err := m.view(false)
		if err != nil || !slices.ContainsFunc(v.Partitions, func(p safety.Partition) bool {
			was, existed := before.Partition(p.ID)
			return existed && !slices.Equal(was.Target(), p.Target())
		}) {
			return v, err
		}
		before = v
	}
	return nil, errors.New("somebody else keeps reassigning partitions; wait until that has ended")
}

// describeMoves returns what a plan does to partitions and to brokers.
func (v *clusterView) describeMoves(moves []safety.Move) (planned []plannedMove, brokers []plannedBroker) {
	target := map[kafka.TopicPartition][]kafka.BrokerID{}
	for _, move := range moves {
		p, _ := v.Partition(move.Partition)
		target[p.ID] = move.Replicas
		planned = append(planned, plannedMove{p.ID.Topic, p.ID.Partition, p.Replicas, move.Replicas, v.BytesLeft(move), p.Moving(), len(clusterview.CopyTargets(p, move)) > 0})
	}
	before, after := map[kafka.BrokerID]brokerLoad{}, map[kafka.BrokerID]brokerLoad{}
	for _, p := range v.Partitions {
		add := func(to map[kafka.BrokerID]brokerLoad, replicas []kafka.BrokerID) {
			for i, id := range v.LeaderRacks.Order(replicas) {
				l := to[id]
				if i == 0 {
					l.Leaders++
				}
				l.Replicas, l.Bytes, l.Traffic = l.Replicas+1, l.Bytes+p.Size, l.Traffic+balance.Traffic(p.In, p.Out, len(replicas), i == 0)
				to[id] = l
			}
		}
		add(before, p.Replicas)
		if replicas := target[p.ID]; replicas != nil {
			add(after, replicas)
		} else {
			add(after, p.Target())
		}
	}
	for _, b := range v.Brokers {
		x, y := before[b.ID], after[b.ID]
		x.Disk, y.Disk = -1, -1
		if b.Disk.Capacity > 0 {
			x.Disk, y.Disk = b.Disk.Percent(0), max(b.Disk.Percent(y.Bytes-x.Bytes), 0)
		}
		if !v.HasTraffic {
			x.Traffic, y.Traffic = -1, -1
		}
		brokers = append(brokers, plannedBroker{b.ID, b.Rack, b.Live, b.Cordoned, x, y})
	}
	return planned, brokers
}

// printPlan prints a plan, and adds it to the report. drain may make more than one.
func (m *mover) printPlan(v *clusterView, moves []safety.Move) error {
	planned, brokers := v.describeMoves(moves)
	m.report.Moves, m.report.Brokers, m.report.HasTraffic = append(m.report.Moves, planned...), brokers, v.HasTraffic
	var lines []string
	var bytes int64
	for _, p := range planned {
		note := clusterview.SizeText(p.Bytes)
		if p.InProgress {
			note += ", in progress"
		} else if !p.copies && len(p.To) < len(p.From) {
			note = "deletes " + tool.Many(len(p.From)-len(p.To), "replica")
		} else if !p.copies {
			note = "only the leader"
		}
		lines, bytes = append(lines, fmt.Sprintf("%s-%d: %v -> %v (%s)", p.Topic, p.Partition, p.From, p.To, note)), bytes+p.Bytes
	}
	m.Env.Printf("Plan: reassign %s and copy %s.\n", tool.Many(len(planned), "partition"), clusterview.SizeText(bytes))
	m.printList(lines)
	w := tabwriter.NewWriter(m.Env.Stdout, 0, 0, 3, ' ', 0)
	fmt.Fprintln(w, "\nBROKER\tRACK\tREPLICAS\tPREFERRED LEADERS\tSIZE\tDISK\tTRAFFIC")
	for _, b := range brokers {
		x, y, state := b.Before, b.After, ""
		if !b.Live {
			state = " (down)"
		} else if b.Cordoned {
			state = " (cordoned)"
		}
		disk, traffic := "-", "-"
		if x.Disk >= 0 {
			disk = fmt.Sprintf("%d%% -> %d%%", x.Disk, y.Disk)
		}
		if x.Traffic >= 0 {
			traffic = fmt.Sprintf("%s/s -> %s/s", clusterview.SizeText(x.Traffic), clusterview.SizeText(y.Traffic))
		}
		fmt.Fprintf(w, "%d%s\t%s\t%d -> %d\t%d -> %d\t%s -> %s\t%s\t%s\n", b.ID, state, cmp.Or(b.Rack, "-"),
			x.Replicas, y.Replicas, x.Leaders, y.Leaders, clusterview.SizeText(x.Bytes), clusterview.SizeText(y.Bytes), disk, traffic)
	}
	fmt.Fprintln(w)
	if !v.HasTraffic {
		fmt.Fprintln(w, "Some brokers don't report their traffic, as Kafka's don't. So the plan goes by sizes and numbers.")
	}
	return w.Flush()
}

// carryOut starts moves a few at a time and waits until all have ended. That may take hours, so it
// asks package safety again before each start.
func (m *mover) carryOut(planned *clusterView, moves []safety.Move) error {
	waiting := slices.Clone(moves)
	var past forecast
	var diagnosed time.Time
	if len(planned.Ongoing) > 0 {
		m.resume = resumeMoves
	}
	var running []safety.Move
	missed := map[kafka.TopicPartition]time.Time{}
	return m.poll(func(elapsed time.Duration) (bool, error) {
		v, err := m.view(false)
		if err != nil {
			return false, err
		}
		ended := func(move safety.Move) bool {
			p, exists := v.Partition(move.Partition)
			return !exists || (!p.Moving() && slices.Equal(p.Replicas, move.Replicas))
		}
		waiting, running = slices.DeleteFunc(waiting, ended), slices.DeleteFunc(running, ended)
		left := slices.Concat(running, waiting)
		if len(left) == 0 {
			m.Env.Printf("Reassigned %s in %v.\n", tool.Many(len(moves), "partition"), elapsed.Round(10*time.Millisecond))
			return true, nil
		}
		for _, move := range running {
			// The brokers may not know yet about a move that has ended at once.
			if p, _ := v.Partition(move.Partition); slices.Equal(p.Target(), move.Replicas) {
				delete(missed, p.ID)
			} else {
				missed[p.ID] = cmp.Or(missed[p.ID], time.Now())
				if time.Since(missed[p.ID]) > m.Admin.Timeout {
					return false, fmt.Errorf("somebody else has cancelled or changed the move of %s", p.ID)
				}
			}
		}
		done, bytes := len(moves)-len(left), v.BytesLeft(left...)
		outlook, still := past.add(workLeft{elapsed, bytes, int64(len(left))})
		if still && time.Since(diagnosed) >= recently {
			outlook, diagnosed, m.reported = m.whyStill(v, running), time.Now(), time.Time{}
		}
		for _, r := range safety.Reassign(&v.Cluster, running).Reasons {
			if r.Kind == safety.Stuck {
				outlook = "; " + r.Text
			}
		}
		m.progress("%d of %d partitions done, %s to copy%s", done, len(moves), clusterview.SizeText(bytes), outlook)

		n := 0
		for free := m.parallel - len(running); free > 0 && n < min(len(waiting), perRequest); n++ {
			p, _ := v.Partition(waiting[n].Partition)
			if was, _ := planned.Partition(p.ID); !slices.Equal(was.Target(), p.Target()) {
				return false, fmt.Errorf("somebody else has reassigned %s since the plan was made", p.ID)
			}
			if len(clusterview.CopyTargets(p, waiting[n])) > 0 {
				free--
			}
		}
		next := waiting[:n]
		running, waiting = append(running, next...), waiting[n:]
		return false, m.start(v, next)
	})
}

func (m *mover) start(v *clusterView, moves []safety.Move) error {
	if len(moves) == 0 {
		return nil
	}
	if !m.Has(m.force) {
		if err := m.permit(continueStep, safety.Reassign(v.ChoosingDirs(), moves)); err != nil {
			return err
		}
	}
	if err := m.chooseDirs(v, moves); err != nil {
		return err
	}
	target, current := map[kafka.TopicPartition][]int32{}, map[kafka.TopicPartition][]int32{}
	for _, move := range moves {
		if p, _ := v.Partition(move.Partition); !slices.Equal(p.Target(), move.Replicas) {
			target[clusterview.KeyOf(p.ID)], current[clusterview.KeyOf(p.ID)] = clusterview.ConvertIDs[int32](move.Replicas), clusterview.ConvertIDs[int32](p.Replicas)
		}
	}
	if m.rate > 0 {
		all := admin.MovesOf(v.Ongoing, target, current)
		for k := range all {
			m.throttled[k.Topic] = true
		}
		if m.resume != resumeMoves {
			m.resume = strings.TrimSpace(m.resume + " A throttle may be set. It is removed when a repeated command finishes.")
		}
		if err := admin.ThrottleMoves(quiet(), m.Admin, liveNodes(v), all, m.rate); err != nil {
			return fmt.Errorf("set the throttle: %w", clusterview.NeedsACL("AlterConfigs", client.Cause(err)))
		}
	}
	if m.drains && v.Safeguards.Moves > 0 {
		// The controller may hold or cancel its own move, until somebody else asks for it.
		for _, move := range moves {
			target[clusterview.KeyOf(move.Partition)] = clusterview.ConvertIDs[int32](move.Replicas)
		}
	}
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.AllowReplicationFactorChange = m.resizes // the controller's own check against an outdated plan
	client.ByTopic(client.SortedPartitions(target), func(topic string, partitions []int32) {
		t := kmsg.AlterPartitionAssignmentsRequestTopic{Topic: topic}
		for _, n := range partitions {
			t.Partitions = append(t.Partitions, kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: n, Replicas: target[kafka.TopicPartition{Topic: topic, Partition: n}]})
		}
		req.Topics = append(req.Topics, t)
	})
	before := m.resume
	m.resume = resumeMoves // even a request without a response may start moves
	r, err := m.Admin.Controller("alterPartitionReassignments", req)
	if err != nil {
		return fmt.Errorf("reassign partitions: %w", err)
	}
	resp := r.(*kmsg.AlterPartitionAssignmentsResponse)
	if err := client.CodeError(resp.ErrorCode, resp.ErrorMessage); err != nil {
		if client.Denied(err) {
			m.resume = before
		}
		return fmt.Errorf("reassign partitions: %w", clusterview.NeedsACL("Alter", err))
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := client.CodeError(p.ErrorCode, p.ErrorMessage); err != nil && p.ErrorCode != kerr.UnknownTopicOrPartition.Code {
				return fmt.Errorf("reassign %s-%d: %w", t.Topic, p.Partition, err)
			}
		}
	}
	return nil
}

// quiet returns an Env for the steps of kafka-reassign-partitions, whose output is not wanted here.
func quiet() *tool.Env { return &tool.Env{Stdout: io.Discard, Stderr: io.Discard} }

func liveNodes(v *clusterView) (live []admin.ClusterNode) {
	for _, b := range v.Brokers {
		if b.Live {
			live = append(live, admin.ClusterNode{ID: int32(b.ID)})
		}
	}
	return live
}

// throttledTopics returns the topics that this run or an earlier one has throttled. A list of
// replicas belongs to a move, whereas "*" is an operator's lasting choice.
func (m *mover) throttledTopics(v *clusterView) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(v.Configs)), func(topic string) bool {
		return !m.throttled[topic] && !strings.Contains(v.Configs[topic][client.LeaderReplicas]+v.Configs[topic][client.FollowerReplicas], ":")
	})
}

// removeThrottle clears the topics last, because a repeated command recognizes a throttle by them.
func (m *mover) removeThrottle(v *clusterView) error {
	var changes []admin.ConfigChange
	for _, topic := range m.throttledTopics(v) {
		changes = append(changes, admin.ConfigChange{Kind: kmsg.ConfigResourceTypeTopic, Name: topic, Set: nil, Remove: []string{client.LeaderReplicas, client.FollowerReplicas}})
	}
	if len(changes) == 0 {
		return nil
	}
	if len(v.Ongoing) > 0 {
		m.Env.Println("The throttle remains, because other partitions are still moving. Repeat the command later to remove it.")
		return nil
	}
	live := liveNodes(v)
	for _, b := range live {
		if err := admin.AlterBrokers(quiet(), m.Admin, live, []int32{b.ID}, "", nil, []string{client.LeaderRate, client.FollowerRate}); err != nil {
			return fmt.Errorf("remove the throttle of broker %d: %w", b.ID, clusterview.NeedsACL("AlterConfigs", client.Cause(err)))
		}
	}
	for some := range slices.Chunk(changes, perRequest) {
		if err := admin.AlterConfigs(m.Admin, some); err != nil {
			return fmt.Errorf("remove the throttle of topics: %w", clusterview.NeedsACL("AlterConfigs", err))
		}
	}
	m.Env.Println("Removed the throttle.")
	return nil
}

// awaitingElection returns the wanted partitions whose preferred leader could lead, but doesn't.
func (v *clusterView) awaitingElection(wanted func(p safety.Partition, to kafka.BrokerID) bool) (keys []kafka.TopicPartition) {
	for _, p := range v.Partitions {
		if to := v.Preferred(p); p.Leader != to && slices.Contains(v.InSync(p), to) && wanted(p, to) {
			keys = append(keys, clusterview.KeyOf(p.ID))
		}
	}
	return keys
}

// electPreferred gives partitions to their preferred leaders, and returns the view that shows it.
// It may spend the time spread on pauses between the old leaders.
func (m *maintenance) electPreferred(spread time.Duration, wanted func(p safety.Partition, to kafka.BrokerID) bool) (v *clusterView, err error) {
	err = m.poll(func(waited time.Duration) (bool, error) {
		if v, err = m.view(false); err != nil {
			return false, err
		}
		keys := v.awaitingElection(wanted)
		if len(keys) > 0 && waited > duration.Sum(m.Admin.Timeout, spread) {
			return false, fmt.Errorf("the preferred leader of %s was not elected; kafka-leader-election.sh shows why", keys[0])
		}
		groups := v.byLeader(keys)
		for i, some := range groups {
			if i > 0 {
				if err := client.Sleep(m.Env.Context, electionGap(spread, len(groups))); err != nil {
					return false, err
				}
			}
			if err := m.elect(some); err != nil {
				return false, fmt.Errorf("elect leaders: %w", err)
			}
		}
		return len(keys) == 0, nil
	})
	return v, err
}

// betweenLeaders is the shortest time between taking partitions from one leader and from the next.
//
// The first refusal makes a producer refresh its metadata. If another leader changed at the same
// moment, the producer sends a batch to its successor while an earlier batch is still on its way to
// the old leader. That batch is out of order, and the producer backs off.
const betweenLeaders = 50 * time.Millisecond

// betweenRefreshes is a little more than the Java client's retry.backoff.max.ms. A Java producer
// delays a metadata refresh that follows the previous one sooner. Near the end of that delay, it
// occasionally sends nothing for up to 200 ms.
const betweenRefreshes = 1100 * time.Millisecond

// electionGap returns the time between the elections for two of several old leaders.
func electionGap(spread time.Duration, leaders int) time.Duration {
	if time.Duration(leaders-1)*betweenRefreshes <= spread {
		return betweenRefreshes
	}
	return betweenLeaders
}

// byLeader groups partitions by their current leader.
func (v *clusterView) byLeader(keys []kafka.TopicPartition) (groups [][]kafka.TopicPartition) {
	led := map[kafka.BrokerID][]kafka.TopicPartition{}
	for _, key := range keys {
		p := v.Partitions[v.Index[key]]
		led[p.Leader] = append(led[p.Leader], key)
	}
	for _, leader := range slices.Sorted(maps.Keys(led)) {
		groups = append(groups, led[leader])
	}
	return groups
}

// elect asks for the preferred leaders. The caller finds out whether they were elected.
func (m *maintenance) elect(keys []kafka.TopicPartition) error {
	for some := range slices.Chunk(keys, perRequest) {
		req := kmsg.NewPtrElectLeadersRequest()
		client.ByTopic(some, func(topic string, partitions []int32) {
			req.Topics = append(req.Topics, kmsg.ElectLeadersRequestTopic{Topic: topic, Partitions: partitions})
		})
		if err := m.sendElection(req); err != nil {
			return err
		}
	}
	return nil
}

// mayElect returns an error if the user may not elect leaders. It changes nothing.
func (m *maintenance) mayElect() error {
	req := kmsg.NewPtrElectLeadersRequest()
	req.Topics = []kmsg.ElectLeadersRequestTopic{} // nil would mean all partitions
	return m.sendElection(req)
}

func (m *maintenance) sendElection(req *kmsg.ElectLeadersRequest) error {
	r, err := m.Admin.Controller("electLeaders", req)
	if err != nil {
		return err
	}
	if err := client.CodeError(r.(*kmsg.ElectLeadersResponse).ErrorCode, nil); err != nil && client.Denied(err) {
		return clusterview.NeedsACL("Alter", err)
	}
	return nil
}
