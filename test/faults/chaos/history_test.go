//go:build system

package chaos

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/history"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var (
	faults        = flag.Int("faults", 0, "how many faults happen while a history of groups and transactions is recorded; 0: 7, among them each fault of a disk")
	eachFault     = flag.Int("each-fault", 0, "instead of -faults: how often each kind of fault happens; without Java clients")
	hintedHistory = flag.Bool("hints", false, "record the history with hints for clients, and with franz-go's default timeouts and backoffs")
	historyKept   = flag.String("keep-history", "", "a directory for the history and the output of the nodes, if a test that records a history fails")
)

// shortGroups lets a group detect a lost member within a few seconds and makes a coordinator abort
// a transaction soon after its timeout.
var shortGroups = []string{
	"group.consumer.min.session.timeout.ms=1000", "group.consumer.session.timeout.ms=6000",
	"group.consumer.min.heartbeat.interval.ms=100", "group.consumer.heartbeat.interval.ms=500",
	"transaction.abort.timed.out.transaction.cleanup.interval.ms=1000",
	fmt.Sprint("offsets.topic.num.partitions=", coordinatorPartitions), fmt.Sprint("transaction.state.log.num.partitions=", coordinatorPartitions),
}

// historySessions leaves time between the answer to a node's silence and the end of its session.
// Faults end before the first, between the two, and after the second.
var historySessions = []string{"broker.session.timeout.ms=3000", "replica.lag.time.max.ms=3000"}

// coordinatorPartitions is the number of partitions of each coordinator topic.
const coordinatorPartitions = 5

var coordinatorTopics = []string{"__consumer_offsets", "__transaction_state"}

// process is a client process.
type process struct {
	job
	cmd   *exec.Cmd
	stdin io.Closer
	ended chan struct{}
}

// region is one cluster of a scene.
type region struct {
	*cluster
	admin  *kadm.Client
	direct *kgo.Client // the client of admin, for requests to one node
}

func newRegion(c *cluster) *region {
	cl := c.Client(append(impatient(), kgo.ClientID(localClient))...)
	return &region{c, kadm.NewClient(cl), cl}
}

// scene is a cluster, or a pair, with clients that record their operations.
type scene struct {
	*region           // the primary, except during a fault of the standby
	regions []*region // the primary is the first
	rng     *rand.Rand
	damaged []string // the partitions that were damaged last
	clients map[string]*process
	started int      // numbers the client processes
	store   *peer.S3 // nil without -tiered

	mu         sync.Mutex // guards the fields below
	recording  history.Recording
	complaints map[string]int // errors reported by clients, with their counts
	broken     []error        // fatal errors of client processes
}

func newScene(t *testing.T, rng *rand.Rand, places []peer.Place) *scene {
	t.Helper()
	properties := slices.Concat([]string{"min.insync.replicas=2"}, shortGroups)
	// A JVM that shares two cores with these clients misses short deadlines.
	if peer.Software(*brokerFlag) == peer.Highwater {
		properties = slices.Concat(properties, shortSessions, historySessions)
	}
	if *hintedHistory {
		properties = append(properties, withHints...)
	}
	if *modelled {
		modelHosts(t, places)
	}
	var store *peer.S3
	if *tieredHistory {
		store = startStore(t)
		properties = append(properties, store.Properties(3)...)
	}
	s := &scene{store: store, rng: rng, clients: map[string]*process{}, complaints: map[string]int{}}
	if *together {
		s.regions = startRegions(t, places, properties)
	} else {
		s.regions = []*region{newRegion(newClusterIn(t, newDisks(t), places, properties...))}
	}
	s.region = s.regions[0]
	t.Cleanup(func() {
		for _, p := range s.clients {
			s.kill(p)
		}
		if t.Failed() && *historyKept != "" {
			if err := s.keep(*historyKept); err != nil {
				t.Error(err)
			}
		}
	})
	return s
}

func (s *scene) allNodes() (nodes []peer.Node) {
	for _, r := range s.regions {
		nodes = append(nodes, r.Nodes...)
	}
	return nodes
}

// awaitInSync waits until the clients' and the coordinators' partitions have all their replicas.
func (r *region) awaitInSync() {
	r.t.Helper()
	all := *r.cluster
	all.topics = slices.Concat(r.topics, coordinatorTopics)
	all.await(3)
}

// start starts a client process. Each run of a client gets a new number.
func (s *scene) start(j job) {
	s.t.Helper()
	s.started++
	j.Client, j.Addrs, j.Seed = s.started, nil, s.rng.Uint64()
	j.Patient = *hintedHistory
	for _, n := range s.allNodes() {
		j.Addrs = append(j.Addrs, n.Addr())
	}
	text, err := json.Marshal(j)
	if err != nil {
		s.t.Fatal(err)
	}
	p := &process{job: j, cmd: exec.Command(os.Args[0], "-test.run=^TestHistoryClient$", "-test.timeout=0"), ended: make(chan struct{})}
	if j.Java {
		if p.cmd, err = peer.Java(filepath.Join("clients", "Copier.java"), strings.Join(j.Addrs, ","), strconv.Itoa(j.Client), j.Name, j.From, j.To, j.Group,
			j.Protocol, strconv.FormatBool(j.Static)); err != nil {
			s.t.Fatal(err)
		}
	}
	// Otherwise a node may need minutes to start while the clients are running.
	if peer.Software(*brokerFlag) == peer.Kafka {
		p.cmd = exec.Command("nice", append([]string{"-n", "5"}, p.cmd.Args...)...)
	}
	p.cmd.Env = append(os.Environ(), jobVariable+"="+string(text))
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	in, err := p.cmd.StdinPipe()
	if err != nil {
		s.t.Fatal(err)
	}
	p.stdin = in
	out, err := p.cmd.StdoutPipe()
	if err != nil {
		s.t.Fatal(err)
	}
	errs, err := p.cmd.StderrPipe()
	if err != nil {
		s.t.Fatal(err)
	}
	begun := make(chan error, 1)
	go func() {
		// The kernel sends the signal to the process when the thread that started it exits.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		defer close(p.ended)
		err := p.cmd.Start()
		begun <- err
		if err != nil {
			return
		}
		var both sync.WaitGroup
		both.Go(func() { s.listen(out, s.recording.AddLine) })
		both.Go(func() {
			s.listen(errs, func(line []byte) error { s.complaints[j.Role+": "+string(line)]++; return nil })
		})
		both.Wait()
		if err := p.cmd.Wait(); err != nil && !killed(err) {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.broken = append(s.broken, fmt.Errorf("client %s: %w", j.Name, err))
		}
	}()
	if err := <-begun; err != nil {
		s.t.Fatal(err)
	}
	s.clients[j.Name] = p
}

func killed(err error) bool {
	var exit *exec.ExitError
	return errors.As(err, &exit) && exit.Sys().(syscall.WaitStatus).Signal() == syscall.SIGKILL
}

// listen passes on each complete line. A killed client may leave a partial line.
func (s *scene) listen(out io.Reader, take func([]byte) error) {
	for in := bufio.NewReader(out); ; {
		line, err := in.ReadBytes('\n')
		if err != nil {
			return
		}
		if text := string(line); text == "PASS\n" || strings.HasPrefix(text, "=== ") || strings.HasPrefix(text, "--- ") {
			continue // printed by the test in that process
		}
		s.mu.Lock()
		if err := take(line[:len(line)-1]); err != nil {
			s.broken = append(s.broken, err)
		}
		s.mu.Unlock()
	}
}

// kill kills a client process and waits for its remaining output.
func (s *scene) kill(p *process) {
	_ = p.cmd.Process.Kill() // fails if it has already exited
	<-p.ended
}

// stop asks clients to finish their work and waits until they have exited.
func (s *scene) stop(roles ...string) {
	s.t.Helper()
	late := time.After(wait.Patience)
	for _, p := range s.clients {
		if slices.Contains(roles, p.Role) {
			p.stdin.Close()
		}
	}
	for _, p := range s.clients {
		if slices.Contains(roles, p.Role) {
			select {
			case <-p.ended:
			case <-late:
				_ = p.cmd.Process.Signal(syscall.SIGQUIT) // prints its goroutines
				select {
				case <-p.ended:
				case <-time.After(5 * time.Second):
				}
				s.report()
				s.t.Fatalf("client %s does not come to an end", p.Name)
			}
		}
	}
}

// report logs the clients' complaints, most frequent first.
func (s *scene) report() {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	lines := slices.SortedFunc(maps.Keys(s.complaints), func(a, b string) int { return s.complaints[b] - s.complaints[a] })
	for _, line := range lines[:min(len(lines), 40)] {
		s.t.Logf("%d times %s", s.complaints[line], line)
	}
	for _, err := range s.broken {
		s.t.Error(err)
	}
}

// keep writes the history and the nodes' output to a directory.
func (s *scene) keep(dir string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	var lines []byte
	for _, op := range s.recording.Ops() {
		line, err := json.Marshal(op)
		if err != nil {
			return err
		}
		lines = append(append(lines, line...), '\n')
	}
	errs := []error{os.WriteFile(filepath.Join(dir, "history.jsonl"), lines, 0o644)}
	for _, n := range s.allNodes() {
		out, err := exec.Command("cp", "-rL", n.Home(), filepath.Join(dir, fmt.Sprintf("node-%d", n.ID()))).CombinedOutput()
		if err != nil {
			err = fmt.Errorf("%w: %s", err, out)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// readBack records a poll of all records in a topic and waits until no transaction is open. It
// returns the offset after the last record of each partition.
func (s *scene) readBack(topic string) map[int32]int64 {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), wait.Patience)
	defer cancel()
	ends := map[int32]int64{}
	err := wait.Poll(func() error {
		stable, err := s.admin.ListCommittedOffsets(ctx, topic)
		all, err2 := s.admin.ListEndOffsets(ctx, topic)
		err = errors.Join(err, err2, stable.Error(), all.Error())
		open := 0
		all.Each(func(o kadm.ListedOffset) {
			ends[o.Partition] = o.Offset
			if x, ok := stable.Lookup(topic, o.Partition); !ok || x.Offset != o.Offset {
				open++
			}
		})
		if err != nil || open > 0 || len(ends) != partitions {
			return errors.Join(err, fmt.Errorf("%s has open transactions in %d partitions:\n%v\n%v", topic, open, stable, all))
		}
		return nil
	})
	if err != nil {
		s.report()
		s.t.Fatal(err)
	}
	from := map[int32]kgo.Offset{}
	s.started++
	assign := history.Op{Client: s.started, Kind: history.Assign, Result: history.OK, Begin: now(), End: now()}
	for p := range ends {
		from[p] = kgo.NewOffset().At(0)
		assign.Records = append(assign.Records, history.Record{Partition: history.Partition{Topic: topic, Partition: p}})
	}
	cl, err := kgo.NewClient(append(impatient(), kgo.SeedBrokers(s.Addrs()...), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: from}))...)
	if err != nil {
		s.t.Fatal(err)
	}
	defer cl.Close()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recording.Add(assign)
	next, last := map[int32]int64{}, map[int32]int64{}
	for id := 1; !maps.Equal(next, ends); id++ {
		begin := now()
		fs := cl.PollFetches(ctx)
		if err := fs.Err(); err != nil {
			s.t.Fatalf("read back %s: %v; at %v of %v", topic, err, next, ends)
		}
		op := history.Op{Client: s.started, ID: id, Kind: history.Poll, Result: history.OK, Begin: begin, End: now()}
		fs.EachRecord(func(r *kgo.Record) {
			next[r.Partition] = r.Offset + 1
			if !r.Attrs.IsControl() {
				last[r.Partition] = r.Offset + 1
				op.Records = append(op.Records, recorded(r))
			}
		})
		s.recording.Add(op)
	}
	return last
}

// committed records a fetch of a group's committed offsets. It returns nil if no coordinator
// responds in time or if there is always an open transaction with offsets. Unstable offsets are of
// little use because a commit succeeds before the group coordinator knows about it.
//
// A node that was cut off answers with old offsets until it learns that it has been replaced. So
// the fetch goes only to a coordinator that all nodes have named after the fetch began.
func (s *scene) committed(group string) map[int32]int64 {
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Second)
	defer cancel()
	op := history.Op{Kind: history.Fetch, Group: group, Begin: now()}
	var offsets map[int32]int64
	for ok := false; !ok; pause(5 * time.Millisecond) {
		if ctx.Err() != nil {
			return nil
		}
		if coordinator, agreed := s.agreedCoordinator(ctx, group); agreed {
			offsets, ok = s.stableOffsets(ctx, coordinator, group)
		}
	}
	op.End, op.Result = now(), history.OK
	for p, offset := range offsets {
		op.Records = append(op.Records, history.Record{Partition: history.Partition{Topic: "in", Partition: p}, Offset: offset})
	}
	s.started++
	op.Client = s.started
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recording.Add(op)
	return offsets
}

// agreedCoordinator returns a group's coordinator if all nodes name the same one.
func (s *scene) agreedCoordinator(ctx context.Context, group string) (id int32, agreed bool) {
	for i, n := range s.Nodes {
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.CoordinatorKeys = []string{group}
		resp, err := req.RequestWith(ctx, s.direct.Broker(n.ID()))
		if err != nil || len(resp.Coordinators) != 1 || resp.Coordinators[0].ErrorCode != 0 || (i > 0 && resp.Coordinators[0].NodeID != id) {
			return 0, false
		}
		id = resp.Coordinators[0].NodeID
	}
	return id, true
}

// stableOffsets asks one node for a group's offsets. All groups consume the same topic.
func (s *scene) stableOffsets(ctx context.Context, node int32, group string) (_ map[int32]int64, ok bool) {
	req, g := kmsg.NewPtrOffsetFetchRequest(), kmsg.NewOffsetFetchRequestGroup()
	g.Group = group
	req.Groups, req.RequireStable = append(req.Groups, g), true
	resp, err := req.RequestWith(ctx, s.direct.Broker(int(node)))
	if err != nil || len(resp.Groups) != 1 || resp.Groups[0].ErrorCode != 0 {
		return nil, false
	}
	offsets := map[int32]int64{}
	for _, t := range resp.Groups[0].Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 {
				return nil, false
			}
			offsets[p.Partition] = p.Offset
		}
	}
	return offsets, true
}

// awaitCommitted waits until a group has committed these offsets.
func (s *scene) awaitCommitted(group string, want map[int32]int64) {
	s.t.Helper()
	behind := wait.Poll(func() error {
		got := s.committed(group)
		if got == nil { // the members may be busy
			ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Second)
			answer, _ := s.admin.FetchOffsets(ctx, group)
			cancel()
			got = map[int32]int64{}
			answer.Each(func(o kadm.OffsetResponse) { got[o.Partition] = o.At })
		}
		for p, offset := range want {
			if got[p] < offset {
				return fmt.Errorf("it has committed %v of %v", got, want)
			}
		}
		return nil
	})
	if behind != nil {
		ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Second)
		defer cancel()
		groups, err := s.admin.DescribeGroups(ctx, group)
		newer, err2 := s.admin.DescribeConsumerGroups(ctx, group)
		s.report()
		s.t.Fatalf("group %s: %v\n%+v %v\n%+v %v", group, behind, groups, err, newer, err2)
	}
}
