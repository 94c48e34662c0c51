package maintain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/maintenance/safety"
	"github.com/highwater/highwater/internal/metadata/safeguard"
)

const restartExample = `--restart 'ssh {host} sudo systemctl restart highwater'`

const aboutRoll = `Restarts one node after another, and waits each time until all partitions and controllers are in sync.

  highwater roll [NODE…] --bootstrap-server HOST:PORT ` + restartExample + `

Without NODE, it restarts all brokers and voters, the active controller last. It shows its plan and asks first.
The exit status is 1 for a refusal, and 2 for an error.
`

// roller implements `roll`.
type roller struct {
	*maintenance
	command   string
	timeout   time.Duration
	pause     time.Duration
	leadAfter time.Duration
	first     *clusterView // the cluster before the first restart
	report    rollReport
}

// rollReport is the JSON of roll, which is a public interface.
type rollReport struct {
	Change   *change          `json:",embed"`
	Restarts []plannedRestart `json:"restarts"`
	LeftOut  []kafka.BrokerID `json:"leftOut"` // because they are down
}

type plannedRestart struct {
	Node    kafka.BrokerID `json:"node"`
	Command string         `json:"command"`
	Done    bool           `json:"done"` // the node is back and in sync
}

func RunRoll(e *tool.Env) int { return runMaintenance(e, rollCommand) }

func rollCommand(m *maintenance) (err error) {
	m.addChangeOptions("Restart a node although partitions then go offline or refuse writes with acks=all, the controllers lose their majority, or its end can't be watched. " +
		"Don't wait for replicas that were behind from the start. If a node doesn't return, the records that only it has are lost.")
	m.addOutageOption()
	restart := m.Value("restart", "command", "REQUIRED: A shell command that stops a node and starts it again. {id} and {host} stand for the node.")
	timeout := m.Value("timeout", "duration", "How long to wait for the command, and then for the node to be in sync.").Default("30m")
	pause := m.Value("pause", "duration", "How long clients get to find the new leaders before the next node stops.").Default(safety.RestartPause.String())
	leadAfter := m.Value("lead-after", "duration", "How long a node stays in sync before it gets its leaders back.").Default(safety.LeadAfter.String())
	m.JSONFlag(aboutJSONPlan)
	if err := m.parseArgs(aboutRoll); err != nil {
		return err
	}
	r := &roller{maintenance: m, report: rollReport{Change: &m.change}}
	m.Env.Result(&r.report, nil)
	if r.command, err = m.Get(restart); err != nil || (!strings.Contains(r.command, "{id}") && !strings.Contains(r.command, "{host}")) {
		return errors.New("say how a node is restarted, with {id} or {host} in the command, for example " + restartExample)
	}
	if r.timeout, err = m.Duration(timeout); err != nil || r.timeout <= 0 {
		return errors.New("--timeout needs one duration with a unit, such as 90s or 30m")
	}
	if r.pause, err = m.Duration(pause); err != nil || r.pause < 0 {
		return errors.New("--pause needs one duration with a unit, such as 0s or 1m")
	}
	if r.leadAfter, err = m.Duration(leadAfter); err != nil || r.leadAfter < 0 {
		return errors.New("--lead-after needs one duration with a unit, such as 0s or 35s")
	}
	ids, err := nodeIDs(m.Rest)
	if err != nil {
		return err
	}
	if err := m.connect(); err != nil {
		return err
	}
	if r.first, err = m.view(true); err != nil {
		return err
	}
	if err := m.checkAcceptedTopics(r.first); err != nil {
		return err
	}
	if err := m.mayElect(); err != nil {
		return fmt.Errorf("check the right to elect leaders: %w", err)
	}
	if len(ids) == 0 {
		ids = r.first.restartOrder()
		for _, id := range r.first.Nodes() {
			if !slices.Contains(ids, id) {
				r.report.LeftOut = append(r.report.LeftOut, id)
				r.Env.Printf("Broker %d is down and is left out.\n", id)
			}
		}
	}
	if err := r.plan(ids); err != nil {
		return err
	}
	if err := m.confirm(); err != nil {
		return err
	}
	defer r.holdReplacements()()
	return r.roll(ids)
}

// up reports whether a node works in all of its roles.
func (v *clusterView) up(id kafka.BrokerID) bool {
	b, registered := v.Broker(id)
	if v.Votes(id) {
		return slices.Contains(v.Voters, safety.Voter{ID: id, Live: true}) && (b.Live || !registered)
	}
	return b.Live
}

// restartOrder puts the active controller last, so that there is only one election. It leaves out
// brokers that are down.
func (v *clusterView) restartOrder() []kafka.BrokerID {
	active := kafka.BrokerID(v.Quorum.LeaderID)
	return append(slices.DeleteFunc(v.Nodes(), func(id kafka.BrokerID) bool {
		b, registered := v.Broker(id)
		return id == active || (registered && !b.Live)
	}), active)
}

// address returns the address of a node's broker, or else of its controller, or else "".
func (v *clusterView) address(id kafka.BrokerID) string {
	if r := v.Reports[id]; r != nil {
		return r.Addr
	}
	if endpoints := v.Quorum.Nodes[int32(id)]; len(endpoints) > 0 {
		return client.JoinAddress(endpoints[0].Host, int32(endpoints[0].Port))
	}
	return ""
}

// plainHost matches the host names that may become part of a shell command. They come from the
// network.
var plainHost = regexp.MustCompile(`^[\w:][\w.:%-]*$`)

func restartCommand(template string, id kafka.BrokerID, addr string) (string, error) {
	host, _, _ := net.SplitHostPort(addr) // empty if the address is unknown
	if strings.Contains(template, "{host}") && !plainHost.MatchString(host) {
		return "", fmt.Errorf("node %d has no usable host name (%q); use {id} in --restart", id, host)
	}
	return strings.NewReplacer("{id}", fmt.Sprint(id), "{host}", host).Replace(template), nil
}

// plan prints and checks the restarts, and adds them to the report.
func (r *roller) plan(ids []kafka.BrokerID) error {
	var lines []string
	var verdicts []safety.Verdict
	for _, id := range ids {
		verdict := safety.Stop(&r.first.Cluster, id)
		command, err := restartCommand(r.command, id, r.first.address(id))
		if err := cmp.Or(invalidStep(verdict), err); err != nil {
			return err
		}
		if i := slices.IndexFunc(r.report.Restarts, func(p plannedRestart) bool { return p.Command == command }); i >= 0 {
			return fmt.Errorf("nodes %d and %d have the same host; use {id} in --restart", ids[i], id)
		}
		r.report.Restarts = append(r.report.Restarts, plannedRestart{Node: id, Command: command})
		verdicts, lines = append(verdicts, verdict), append(lines, fmt.Sprintf("node %d: %s", id, command))
	}
	r.Env.Printf("Plan: restart %s, one at a time.\n", tool.Many(len(ids), "node"))
	r.printList(lines)
	r.noteRacks("During some of these restarts, the loss of a rack would hurt:", mergeRackRisks(verdicts))
	for i, id := range ids {
		if !r.first.up(id) {
			r.Env.Printf("Node %d is not in service. If it doesn't run, start it first.\n", id)
		}
		if err := r.permitStep(fmt.Sprint("stop node ", id), verdicts[i]); err != nil {
			if own, all := r.outageTopics(verdicts[i]), r.outageTopics(verdicts...); len(all) > len(own) {
				r.Env.Printf("All restarts together need that for %s.\n", r.someOf(all))
			}
			return err
		}
	}
	if missing := r.missing(r.first, kafka.NoBroker); missing != "" {
		r.Env.Printf("The first restart has to wait, because %s. --force ignores what is out of sync now.\n", missing)
	}
	return nil
}

// mergeRackRisks returns a verdict with the harm that each rack's loss does in any of the steps.
func mergeRackRisks(steps []safety.Verdict) (merged safety.Verdict) {
	byRack := map[string]*safety.RackRisk{}
	for _, v := range steps {
		merged.VotersWithoutRack = v.VotersWithoutRack
		for _, r := range v.RackRisks {
			sum := cmp.Or(byRack[r.Rack], &safety.RackRisk{Rack: r.Rack, Nodes: r.Nodes})
			sum.Quorum = sum.Quorum || r.Quorum
			sum.Offline, sum.NoWrites = append(sum.Offline, r.Offline...), append(sum.NoWrites, r.NoWrites...)
			byRack[r.Rack] = sum
		}
	}
	for _, rack := range slices.Sorted(maps.Keys(byRack)) {
		r := byRack[rack]
		slices.Sort(r.Offline)
		slices.Sort(r.NoWrites)
		r.Offline = slices.Compact(r.Offline)
		r.NoWrites = slices.DeleteFunc(slices.Compact(r.NoWrites), func(name string) bool {
			_, worse := slices.BinarySearch(r.Offline, name)
			return worse
		})
		merged.RackRisks = append(merged.RackRisks, *r)
	}
	return merged
}

func (r *roller) roll(ids []kafka.BrokerID) error {
	v, err := r.awaitSync(kafka.NoBroker)
	if err != nil {
		return err
	}
	began := time.Now()
	for i, id := range ids {
		repeat := "To continue, repeat the command with these nodes: " + tool.JoinInts(ids[i:], " ")
		r.resume = repeat
		if i > 0 && r.pause > 0 {
			if v, err = r.awaitSyncAfter(r.pause, ids[i-1]); err != nil {
				return err
			}
		}
		if !r.Has(r.force) {
			if err := r.permitStep(fmt.Sprint("stop node ", id), safety.Stop(&v.Cluster, id)); err != nil {
				return err
			}
		}
		r.Env.Printf("Restarting node %d (%d of %d%s).\n", id, i+1, len(ids), clusterview.TimeLeft(time.Since(began), int64(i), int64(len(ids)-i)))
		r.Env.Flush()
		r.announce(v, id)
		r.resume = fmt.Sprintf("Node %d may be down. Check that first, and start it if it doesn't run.\n%s", id, repeat)
		if err := r.restart(v, id, r.report.Restarts[i].Command); err != nil {
			return fmt.Errorf("restart node %d: %w", id, err)
		}
		if v, err = r.awaitSync(id); err != nil {
			return err
		}
		r.resume = repeat
		if r.leadAfter > 0 {
			if v, err = r.awaitSyncAfter(r.leadAfter, id); err != nil {
				return err
			}
		}
		elected, err := r.giveLeadersBack(id)
		if err != nil {
			return err
		}
		v.Brokers, v.Partitions, v.Index = elected.Brokers, elected.Partitions, elected.Index
		r.report.Restarts[i].Done = true
		r.Env.Printf("Node %d is back and in sync.\n", id)
	}
	r.Env.Printf("Restarted %s in %v.\n", tool.Many(len(ids), "node"), time.Since(began).Round(100*time.Millisecond))
	return nil
}

// giveLeadersBack elects a restarted node where it is the preferred leader. Otherwise the nodes
// that were restarted first would end up with all leaders.
func (m *maintenance) giveLeadersBack(id kafka.BrokerID) (*clusterView, error) {
	return m.electPreferred(safety.ElectionSpread, func(_ safety.Partition, to kafka.BrokerID) bool { return to == id })
}

// announce tells a broker that its next stop is part of a roll. It then keeps its connections open
// a little longer. That only spares Java producers a pause, so a failure doesn't stop the roll.
func (m *maintenance) announce(v *clusterView, id kafka.BrokerID) {
	if b, _ := v.Broker(id); !b.Live {
		return
	}
	ctx, cancel := context.WithTimeout(m.Env.Context, time.Second)
	defer cancel()
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = extension.RollSoftware, kafka.Release
	_, _ = v.Reports[id].Link.Request(ctx, req)
}

// holdReplacements keeps telling all brokers that the roll is running, so that the controller
// doesn't take a slow restart for a lost broker. It is enough if one of them hears it.
func (r *roller) holdReplacements() (stop func()) {
	if r.first.Safeguards.On[safeguard.ReplaceAfterKey] == "" {
		return func() {}
	}
	ctx, cancel := context.WithCancel(r.Env.Context)
	var wg sync.WaitGroup
	for _, report := range r.first.Reports {
		wg.Go(func() {
			for ; ctx.Err() == nil; _ = client.Sleep(ctx, safety.RollHeartbeat) {
				req := kmsg.NewPtrApiVersionsRequest()
				req.ClientSoftwareName, req.ClientSoftwareVersion = extension.RollingSoftware, kafka.Release
				_, _ = report.Link.Request(ctx, req)
			}
		})
	}
	return func() { cancel(); wg.Wait() }
}

// restart runs the operator's command and waits until the node's old process is gone.
//
// A command may return before the node has begun to stop. The cluster would look healthy, and the
// next node would go down at the same time. So we hold a connection, and wait until it is closed.
func (r *roller) restart(v *clusterView, id kafka.BrokerID, command string) error {
	ctx, cancel := context.WithTimeout(r.Env.Context, r.timeout)
	defer cancel()
	conn, err := watch(ctx, v.address(id))
	if b, _ := v.Broker(id); err != nil && b.Live && !r.Has(r.force) {
		return fmt.Errorf("the command was not run, because the broker's end couldn't be seen: %w", err)
	} else if err != nil { // a firewall often hides the controllers
		r.Env.Errorf("Node %d can't be watched from here (%v). Trusting that the command returns only after it has stopped.", id, err)
	} else {
		defer conn.Close()
	}
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", command)
	if !slices.Equal(r.All(r.bootstrap), []string{strings.TrimSpace(os.Getenv(tool.ServersVariable))}) {
		// A check in the script must not ask the default cluster about this one.
		cmd.Env = append(os.Environ(), tool.ServersVariable+"=", tool.ConfigVariable+"=")
	}
	// Not pipes: a node that the command starts may inherit them, and outlives this process.
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if r.Env.WantsJSON() {
		cmd.Stdout = os.Stderr
	}
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(syscall.SIGTERM) }, admin.AnswerTimeout
	if err := cmd.Run(); err != nil && ctx.Err() != nil {
		return fmt.Errorf("the command has not ended within %v; it must start the node in the background", r.timeout)
	} else if err != nil {
		return fmt.Errorf("the command failed: %w", err)
	}
	if conn == nil {
		return nil
	}
	r.reported = time.Now()
	return r.poll(func(waited time.Duration) (bool, error) {
		if closed(conn) {
			return true, nil
		}
		// Give up before connections.max.idle.ms, by default 10 minutes, closes the connection.
		if waited > min(r.timeout, 5*time.Minute) {
			return false, errors.New("the command succeeded, but the node has not stopped; check --restart")
		}
		r.progress("waiting: the command has ended, but node %d has not stopped yet", id)
		return false, nil
	})
}

// watch returns a connection that stays open for as long as a node runs.
func watch(ctx context.Context, addr string) (net.Conn, error) {
	// If the machine reboots without closing the connection, keep-alives discover that.
	conn, err := (&net.Dialer{Timeout: admin.AnswerTimeout, KeepAlive: time.Second}).DialContext(ctx, "tcp", addr)
	if err == nil && closed(conn) {
		conn.Close()
		return nil, fmt.Errorf("%s has closed the connection at once; it may be at a limit such as max.connections.per.ip", addr)
	}
	return conn, err
}

// closed waits a moment for the other side to close a connection.
func closed(conn net.Conn) bool {
	_ = conn.SetReadDeadline(time.Now().Add(50 * time.Millisecond)) // if it fails, so does the read
	_, err := io.Copy(io.Discard, conn)
	return !errors.Is(err, os.ErrDeadlineExceeded)
}

func (r *roller) awaitSyncAfter(d time.Duration, restarted kafka.BrokerID) (*clusterView, error) {
	r.Env.Flush()
	if err := client.Sleep(r.Env.Context, d); err != nil {
		return nil, err
	}
	return r.awaitSync(restarted)
}

func (r *roller) awaitSync(restarted kafka.BrokerID) (v *clusterView, err error) {
	r.reported = time.Now()
	err = r.poll(func(waited time.Duration) (bool, error) {
		var missing string
		if v, err = r.view(true); client.Denied(err) || r.Env.Context.Err() != nil {
			return false, err
		} else if err != nil {
			missing = err.Error()
		} else {
			missing = r.missing(v, restarted)
			if missing == "" {
				return true, nil
			}
		}
		if waited > r.timeout {
			return false, fmt.Errorf("gave up after %v: %s; `highwater doctor` may know why", r.timeout, missing)
		}
		r.progress("waiting: %s", missing)
		return false, nil
	})
	return v, err
}

// missing says why the next node can't be restarted yet, or returns "".
func (r *roller) missing(v *clusterView, restarted kafka.BrokerID) string {
	force := r.Has(r.force)
	for _, id := range r.first.Nodes() {
		// A broker that was down from the start matters only if it has replicas.
		if !v.up(id) && (id == restarted || r.first.up(id) || (v.Votes(id) && !force)) {
			return fmt.Sprintf("node %d is not in service", id)
		}
	}
	var behind []string
	for _, p := range v.Partitions {
		was, _ := r.first.Partition(p.ID)
		if slices.ContainsFunc(v.OutOfSync(p), func(id kafka.BrokerID) bool {
			excused := force && (!r.first.up(id) || slices.Contains(r.first.OutOfSync(was), id))
			return !excused && !slices.Contains(p.Adding, id)
		}) {
			behind = append(behind, p.ID.String())
		}
	}
	if len(behind) > 0 {
		return r.someOf(behind) + tool.Plural(" is", " are", len(behind)) + " not in sync"
	}
	if v.Changing {
		return "the brokers disagree about leaders or ISRs"
	}
	return ""
}
