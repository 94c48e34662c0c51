package dev

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/transport/freeport"
)

const (
	labTopic      = "test-ha"
	labPartitions = 3
	// labPatience is the timeout for a single step. On an idle machine, no step takes more than a
	// few seconds.
	labPatience = 30 * time.Second
)

const labAbout = `Shows what happens when one of three nodes is killed, and when one is frozen, in less than a minute.

It starts three nodes on this machine, writes to a topic with three replicas, kills a leader with kill -9, and restarts it.
Then it freezes a leader with kill -STOP, which makes it as silent as a host without power, and lets it continue.
It measures both failovers, and checks that every acknowledged record exists exactly once. It uses free ports and a
temporary directory, and cleans up at the end. The exit status is 1 if a check failed.

  highwater lab

To do the same by hand: highwater dev --nodes 3
`

// lab is one run of the lab. Each step is a method; run calls them in order.
type lab struct {
	e      *tool.Env
	nodes  []*localNode
	client *kgo.Client // for metadata requests
	load   *labLoad

	victim *localNode // the node that was killed or frozen last
	led    []int32    // the partitions that victim led until then
	failed time.Time  // when that happened

	killPause, freezePause time.Duration // the longest time for which a partition took no write
}

// RunLab implements highwater lab.
func RunLab(e *tool.Env) int {
	var o tool.Options
	keep := o.Flag("keep", "Keep the nodes' directories, including their logs, and print their path.")
	help := o.Flag("help", "Print usage information.")
	p, err := o.Parse(e.Args)
	if err == nil && len(p.Rest) > 0 {
		err = fmt.Errorf("%q is not an option", p.Rest[0])
	}
	if err != nil {
		e.Errorf("highwater lab: %v", err)
		o.PrintHelp(e.Stderr)
		return 1
	}
	if p.Has(help) {
		e.Errorf("%s", labAbout)
		o.PrintHelp(e.Stderr)
		return 0
	}
	e.Stoppable()
	dir, err := os.MkdirTemp("", "highwater-lab-")
	if err != nil {
		e.Errorf("highwater lab: %v", err)
		return 1
	}
	begin := time.Now()
	l := &lab{e: e}
	err = l.run(dir)
	for _, v := range l.nodes {
		err = errors.Join(err, v.kill()) // after a failure or Ctrl-C; it ends a frozen node too
	}
	if p.Has(keep) {
		e.Printf("\nThe nodes' directories are in %s\n", dir)
	} else {
		err = errors.Join(err, os.RemoveAll(dir))
	}
	if e.Context.Err() != nil {
		e.Errorf("\nhighwater lab: stopped before the end")
		return 1
	}
	if err != nil {
		e.Errorf("\nFAILED: %v", err)
		if !p.Has(keep) {
			e.Errorf("`%s lab --keep` keeps the nodes' logs for inspection.", commandName())
		}
		return 1
	}
	e.Printf("\nWrites paused for %s when a node was killed, and for %s when one was frozen.\n", ms(l.killPause), ms(l.freezePause))
	e.Printf("No acknowledged record was lost. The lab took %v.\n", time.Since(begin).Round(100*time.Millisecond))
	return 0
}

func (l *lab) run(dir string) error {
	l.e.Println("Three nodes on this machine. One is killed while a producer writes. No acknowledged record may be lost.")
	l.e.Println("Then one is frozen, and the same must hold.")
	steps := []func(context.Context) error{
		func(ctx context.Context) error { return l.startNodes(ctx, dir) },
		l.createTopic, l.write, l.killLeader, l.bringBack, l.showEpochs, l.freezeLeader, l.thaw, l.check, l.stopNodes,
	}
	defer func() {
		if l.load != nil {
			l.load.close()
		}
		if l.client != nil {
			l.client.Close()
		}
	}()
	for i, step := range steps {
		l.e.Printf("\n%d. ", i+1)
		ctx, cancel := context.WithTimeout(l.e.Context, labPatience)
		err := step(ctx)
		cancel()
		l.e.Flush()
		if err != nil {
			return err
		}
	}
	return nil
}

func (l *lab) startNodes(ctx context.Context, dir string) error {
	l.say("Start three nodes in separate processes, each a broker and a controller")
	ports, err := freeport.Find(6)
	if err != nil {
		return err
	}
	if l.nodes, err = localCluster(dir, ports); err != nil {
		return err
	}
	begin := time.Now()
	for _, v := range l.nodes {
		if err := v.start(); err != nil {
			return err
		}
	}
	var addrs []string
	for _, v := range l.nodes {
		if err := v.ready(ctx); err != nil {
			return err
		}
		l.detail("node %d   process %-7d %s", v.id, v.pid(), v.addr())
		addrs = append(addrs, v.addr())
	}
	l.detail("Ready after %s.", ms(time.Since(begin)))
	l.client, err = kgo.NewClient(labClient(addrs, &labDialer{})...)
	return err
}

func (l *lab) createTopic(ctx context.Context) error {
	l.say("Create the topic %s with %d partitions, 3 replicas and min.insync.replicas=2", labTopic, labPartitions)
	req := kmsg.NewPtrCreateTopicsRequest()
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic, t.NumPartitions, t.ReplicationFactor = labTopic, labPartitions, 3
	c := kmsg.NewCreateTopicsRequestTopicConfig()
	c.Name, c.Value = "min.insync.replicas", kmsg.StringPtr("2")
	t.Configs = append(t.Configs, c)
	req.Topics = append(req.Topics, t)
	resp, err := req.RequestWith(ctx, l.client)
	if err != nil {
		return fmt.Errorf("create topic %s: %w", labTopic, err)
	}
	if err := fkerr.ErrorForCode(resp.Topics[0].ErrorCode); err != nil {
		return fmt.Errorf("create topic %s: %w", labTopic, err)
	}
	now, err := l.await(ctx, "three replicas in sync", labPartition.healthy)
	if err != nil {
		return err
	}
	l.describe(now, nil)
	return nil
}

func (l *lab) write(ctx context.Context) error {
	l.say("Write to all partitions, with acks=all and an idempotent producer, until step 9")
	var addrs []string
	for _, v := range l.nodes {
		addrs = append(addrs, v.addr())
	}
	var err error
	if l.load, err = startLoad(addrs); err != nil {
		return err
	}
	begin := time.Now()
	if err := client.Sleep(ctx, 1500*time.Millisecond); err != nil {
		return err
	}
	if err := l.load.awaitEach(ctx, begin, 100); err != nil {
		return err
	}
	l.detail("%d records acknowledged in %s", l.load.count(), ms(time.Since(begin)))
	return nil
}

func (l *lab) killLeader(ctx context.Context) error {
	who, err := l.chooseVictim(ctx)
	if err != nil {
		return err
	}
	l.say("kill -9 %d: that is %s", l.victim.pid(), who)
	l.killPause, err = l.failOver(ctx, l.victim.kill)
	return err
}

// chooseVictim makes the leader of partition 0 the victim, and describes it.
func (l *lab) chooseVictim(ctx context.Context) (string, error) {
	now, err := l.await(ctx, "three replicas in sync", labPartition.healthy)
	if err != nil {
		return "", err
	}
	id := now[0].leader
	l.victim, l.led = l.nodes[id-1], nil
	var names []string
	for _, p := range now {
		if p.leader == id {
			l.led = append(l.led, p.id)
			names = append(names, fmt.Sprint(p.id))
		}
	}
	return fmt.Sprintf("node %d, which leads partition %s", id, strings.Join(names, " and ")), nil
}

// failOver makes the victim fail, and reports how the others take over. It returns the longest time
// for which a partition took no write.
func (l *lab) failOver(ctx context.Context, fail func() error) (time.Duration, error) {
	id := int32(l.victim.id)
	l.failed = time.Now()
	if err := fail(); err != nil {
		return 0, err
	}
	now, err := l.await(ctx, fmt.Sprintf("a new leader, and node %d out of the ISR", id), func(p labPartition) bool {
		return p.leader > 0 && p.leader != id && !slices.Contains(p.isr, id)
	})
	if err != nil {
		return 0, err
	}
	elected := time.Since(l.failed)
	l.load.dialer.avoid(l.victim.addr())
	if err := l.load.awaitEach(ctx, time.Now(), 100); err != nil {
		return 0, fmt.Errorf("two of three replicas are in sync, but writes do not continue: %w", err)
	}
	if err := client.Sleep(ctx, time.Second); err != nil {
		return 0, err
	}
	var pauses [labPartitions]time.Duration
	for _, p := range now {
		pauses[p.id] = l.load.pause(p.id, l.failed)
	}
	l.describe(now, func(p labPartition) string { return "no write acknowledged for " + ms(pauses[p.id]) })
	l.detail("All partitions had a live leader after %s. Writes continue with two of three replicas.", ms(elected))
	return slices.Max(pauses[:]), nil
}

func (l *lab) bringBack(ctx context.Context) error {
	v := l.victim
	l.say("Start node %d again", v.id)
	l.load.dialer.avoid()
	missed := l.load.countSince(l.failed)
	begin := time.Now()
	if err := v.start(); err != nil {
		return err
	}
	if err := v.ready(ctx); err != nil {
		return err
	}
	serves := time.Since(begin)
	now, err := l.await(ctx, fmt.Sprintf("node %d in the ISR again", v.id), labPartition.healthy)
	if err != nil {
		return err
	}
	caughtUp := time.Since(begin)
	l.describe(now, nil)
	l.detail("Ready after %s. After %s it has replicated the %d records that it missed, and is in sync again.", ms(serves), ms(caughtUp), missed)
	return l.load.awaitEach(ctx, time.Now(), 100)
}

func (l *lab) showEpochs(ctx context.Context) error {
	p := l.led[0]
	l.say("Read leader-epoch-checkpoint of partition %d on node %d", p, l.victim.id)
	name := filepath.Join(l.victim.partitionDir(labTopic, p), "leader-epoch-checkpoint")
	// The file contains a version, the number of epochs, and a line for each epoch. It is written
	// after the log, when the log is flushed to disk.
	for {
		b, err := os.ReadFile(name)
		if lines := strings.Split(strings.TrimSpace(string(b)), "\n"); err == nil && len(lines) >= 4 {
			for _, line := range lines[2:] {
				epoch, offset, _ := strings.Cut(line, " ")
				l.detail("%-10s leader epoch %s starts at offset %s", line, epoch, offset)
			}
			return nil
		}
		if err == nil || errors.Is(err, os.ErrNotExist) {
			err = client.Sleep(ctx, 20*time.Millisecond)
		}
		if err != nil {
			return fmt.Errorf("partition %d has had two leaders, but the file does not contain two leader epochs: %w\n%s", p, err, b)
		}
	}
}

func (l *lab) freezeLeader(ctx context.Context) error {
	who, err := l.chooseVictim(ctx)
	if err != nil {
		return err
	}
	active, err := l.activeController(ctx)
	if err != nil {
		return err
	}
	l.say("kill -STOP %d: that freezes %s", l.victim.pid(), who)
	l.detail("Its connections stay open, so the others notice only its silence.")
	if active == l.victim.id {
		l.detail("It is the active controller too, so they must first elect another one.")
	}
	if l.freezePause, err = l.failOver(ctx, l.victim.freeze); err != nil {
		return err
	}
	l.detail("This producer left the frozen node as soon as it was replaced. Yours will wait for its request timeout.")
	return nil
}

func (l *lab) thaw(ctx context.Context) error {
	v := l.victim
	l.say("kill -CONT %d: node %d continues, and finds that it was replaced", v.pid(), v.id)
	l.load.dialer.avoid()
	missed := l.load.countSince(l.failed)
	begin := time.Now()
	if err := v.thaw(); err != nil {
		return err
	}
	now, err := l.await(ctx, fmt.Sprintf("node %d in the ISR again", v.id), labPartition.healthy)
	if err != nil {
		return err
	}
	caughtUp := time.Since(begin)
	l.describe(now, nil)
	l.detail("After %s it has replicated the %d records that it missed, and is in sync again.", ms(caughtUp), missed)
	return l.load.awaitEach(ctx, time.Now(), 100)
}

func (l *lab) check(ctx context.Context) error {
	l.say("Stop the producer and read everything back")
	acked, err := l.load.finish(ctx)
	if err != nil {
		return err
	}
	records, err := readAll(ctx, l.nodes)
	if err != nil {
		return err
	}
	total := 0
	for p := range acked {
		if err := checkRecords(acked[p], records[p]); err != nil {
			return fmt.Errorf("partition %d: %w", p, err)
		}
		total += len(acked[p])
	}
	l.detail("%d records were acknowledged. Each exists exactly once, at its offset and in order.", total)
	return nil
}

func (l *lab) stopNodes(context.Context) error {
	l.say("Stop the nodes")
	begin := time.Now()
	if err := stopAll(l.nodes); err != nil {
		return err
	}
	l.detail("All stopped cleanly within %s.", ms(time.Since(begin)))
	return nil
}

func (l *lab) say(format string, args ...any) {
	l.e.Printf(format+"\n", args...)
	l.e.Flush()
}

func (l *lab) detail(format string, args ...any) {
	l.e.Printf("   "+format+"\n", args...)
	l.e.Flush()
}

// labPartition is the state of one partition according to the cluster's metadata.
type labPartition struct {
	id, leader int32
	isr        []int32
}

func (p labPartition) healthy() bool { return p.leader > 0 && len(p.isr) == 3 }

// bystander returns a broker other than the victim. A request to a frozen victim would wait for its
// timeout, and the lab would measure that.
func (l *lab) bystander() *kgo.Broker {
	i := slices.IndexFunc(l.nodes, func(v *localNode) bool { return v != l.victim })
	return l.client.Broker(l.nodes[i].id)
}

// activeController returns the ID of the metadata quorum's leader.
func (l *lab) activeController(ctx context.Context) (int, error) {
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	answer, err := l.bystander().RetriableRequest(ctx, req)
	if err != nil {
		return 0, fmt.Errorf("describe the quorum: %w", err)
	}
	resp := answer.(*kmsg.DescribeQuorumResponse)
	if err := fkerr.ErrorForCode(resp.ErrorCode); err != nil {
		return 0, fmt.Errorf("describe the quorum: %w", err)
	}
	return int(resp.Topics[0].Partitions[0].LeaderID), nil
}

func (l *lab) partitions(ctx context.Context) ([]labPartition, error) {
	req := kmsg.NewPtrMetadataRequest()
	t := kmsg.NewMetadataRequestTopic()
	t.Topic = kmsg.StringPtr(labTopic)
	req.Topics = append(req.Topics, t)
	resp, err := req.RequestWith(ctx, l.bystander())
	if err != nil {
		return nil, err
	}
	if err := fkerr.ErrorForCode(resp.Topics[0].ErrorCode); err != nil {
		return nil, err
	}
	var out []labPartition
	for _, p := range resp.Topics[0].Partitions {
		out = append(out, labPartition{p.Partition, p.Leader, p.ISR})
	}
	slices.SortFunc(out, func(a, b labPartition) int { return int(a.id - b.id) })
	return out, nil
}

// await waits until a condition holds for every partition.
func (l *lab) await(ctx context.Context, what string, holds func(labPartition) bool) ([]labPartition, error) {
	for {
		now, err := l.partitions(ctx)
		if err == nil && len(now) == labPartitions && !slices.ContainsFunc(now, func(p labPartition) bool { return !holds(p) }) {
			return now, nil
		}
		if client.Sleep(ctx, 5*time.Millisecond) != nil {
			var state []string
			for _, p := range now {
				state = append(state, fmt.Sprintf("partition %d has leader %d and ISR %v", p.id, p.leader, p.isr))
			}
			if err != nil {
				state = append(state, err.Error())
			}
			return nil, fmt.Errorf("waited for %s: %w; %s", what, context.Cause(ctx), strings.Join(state, ", "))
		}
	}
}

// describe prints a line for each partition. If remark isn't nil, its result is appended to the
// line.
func (l *lab) describe(now []labPartition, remark func(labPartition) string) {
	for _, p := range now {
		isr := strings.Trim(fmt.Sprint(slices.Sorted(slices.Values(p.isr))), "[]")
		line := fmt.Sprintf("partition %d   leader %d   in sync %-5s", p.id, p.leader, isr)
		if remark != nil {
			line += "   " + remark(p)
		}
		l.detail("%s", strings.TrimRight(line, " "))
	}
}

func ms(d time.Duration) string {
	return fmt.Sprintf("%d ms", d.Round(time.Millisecond).Milliseconds())
}
