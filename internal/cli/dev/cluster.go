package dev

import (
	"errors"
	"fmt"
	"io"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/highwater/highwater/internal/cli/serve"
	"github.com/highwater/highwater/internal/cli/tool"
)

// devCluster runs `dev` with multiple nodes. It starts them, reports when one exits, restarts it
// when the user presses Enter, and stops all of them at the end.
type devCluster struct {
	e       *tool.Env
	nodes   []*localNode
	metrics []string // a URL for each node
	events  chan nodeEvent
	done    chan struct{} // closed when events are no longer received
	wait    sync.WaitGroup
	down    map[*localNode]bool // nodes that have exited and may be restarted

	lab        *devLab
	faults     chan fault
	conditions map[*localNode]condition // apart from cuts
	cuts       map[*localNode]bool
}

// nodeEvent reports that a node accepts requests or that its process has exited.
type nodeEvent struct {
	node *localNode
	err  error // why it did not start
	up   bool
	took time.Duration
}

func runDevCluster(e *tool.Env, dir string, port, n int) int {
	var ports []int
	for i := range 2 * n {
		ports = append(ports, port+i)
	}
	nodes, err := localCluster(dir, ports)
	if err != nil {
		e.Errorf("highwater dev: %v", err)
		return 1
	}
	metrics := make([]string, n)
	for i, v := range nodes {
		if metrics[i], v.overrides, err = metricsListener(v.file()); err != nil {
			e.Errorf("highwater dev: %v", err)
			return 1
		}
	}
	e.BecomeService()
	c := &devCluster{e: e, nodes: nodes, metrics: metrics, events: make(chan nodeEvent), done: make(chan struct{}), down: make(map[*localNode]bool),
		faults: make(chan fault), conditions: map[*localNode]condition{}, cuts: map[*localNode]bool{}}
	c.lab = newDevLab(nodes, c.inflict)
	for _, v := range nodes {
		v.cuttable, c.conditions[v] = true, starting
	}
	status := c.run()
	c.lab.close()
	c.heal() // a node hands its partitions over when it stops
	if status == 0 {
		e.Println("Stopping the nodes …")
		e.Flush()
	}
	if err := stopAll(nodes); err != nil {
		e.Errorf("highwater dev: %v", err)
		status = 1
	} else if status == 0 {
		e.Println("All nodes have stopped.")
	}
	close(c.done)
	c.wait.Wait()
	return status
}

func (c *devCluster) run() int {
	begin := time.Now()
	for _, v := range c.nodes {
		if err := c.start(v); err != nil {
			c.e.Errorf("highwater dev: %v", err)
			return 1
		}
	}
	for up := 0; up < len(c.nodes); {
		select {
		case <-c.e.Context.Done():
			return 0
		case ev := <-c.events:
			if !ev.up {
				c.e.Errorf("highwater dev: %v", ev.err)
				return 1
			}
			c.set(ev.node, running)
			up++
		}
	}
	first, err := serve.ReadConfig(c.nodes[0].file(), nil)
	if err != nil {
		c.e.Errorf("highwater dev: %v", err)
		return 1
	}
	console, stopConsole := serveDevConsole(first, c.lab.seeds, c.metrics, c.lab)
	defer stopConsole()
	c.banner(time.Since(begin), console)
	var dirs []string
	for _, v := range c.nodes {
		dirs = append(dirs, v.dir)
	}
	c.wait.Go(func() { watchData(c.e, dirs) })
	enter := readEnter(c.e.Stdin)
	for {
		select {
		case <-c.e.Context.Done():
			return 0
		case _, ok := <-enter:
			if !ok {
				enter = nil // the input has ended, so nobody can press Enter
				continue
			}
			c.startAgain()
		case ev := <-c.events:
			c.tell(ev, enter != nil)
		case f := <-c.faults:
			f.done <- c.apply(f)
		}
		c.e.Flush()
	}
}

// start starts a node, and a goroutine that reports when the node is ready and when it exits.
func (c *devCluster) start(v *localNode) error {
	begin := time.Now()
	if err := v.start(); err != nil {
		return err
	}
	delete(c.down, v)
	c.tellCuts(v)
	c.set(v, starting)
	send := func(ev nodeEvent) {
		select {
		case c.events <- ev:
		case <-c.done:
		}
	}
	c.wait.Go(func() {
		err := v.ready(c.e.Context)
		if err == nil {
			send(nodeEvent{node: v, up: true, took: time.Since(begin)})
		}
		<-v.exited
		send(nodeEvent{node: v, err: err})
	})
	return nil
}

// startAgain restarts every node that has exited.
func (c *devCluster) startAgain() {
	if len(c.down) == 0 {
		c.e.Println("All nodes are running.")
	}
	for _, v := range c.nodes {
		if !c.down[v] {
			continue
		}
		if err := c.start(v); err != nil {
			c.e.Errorf("highwater dev: %v", err)
		}
	}
}

// tell prints one line about an event.
func (c *devCluster) tell(ev nodeEvent, typing bool) {
	v := ev.node
	if ev.up {
		if c.conditions[v] == starting {
			c.set(v, running)
		}
		c.e.Printf("Node %d is running again after %v, as process %d.\n", v.id, ev.took.Round(time.Millisecond), v.pid())
		return
	}
	c.down[v] = true
	c.set(v, dead)
	again := "Press Enter here to start it again."
	if !typing {
		again = fmt.Sprintf("To start it again: %s server-start %s", commandName(), shellWord(v.file()))
	}
	var exit *exec.ExitError
	switch {
	case v.status == nil:
		c.e.Printf("Node %d was stopped. %s\n", v.id, again)
	case errors.As(v.status, &exit) && exit.Sys().(syscall.WaitStatus).Signaled():
		c.e.Printf("Node %d was killed. %s\n", v.id, again)
	case ev.err != nil:
		c.e.Printf("%v\n%s\n", ev.err, again)
	default:
		c.e.Printf("Node %d exited (%v). %s\n%s\n", v.id, v.status, again, v.logExcerpt())
	}
}

func (c *devCluster) banner(took time.Duration, console string) {
	var addrs []string
	for _, v := range c.nodes {
		addrs = append(addrs, v.addr())
	}
	victim := c.nodes[1]
	e := c.e
	e.Printf("Highwater is running: %d nodes, each a broker and a controller, in %v.\n\n", len(c.nodes), took.Round(time.Millisecond))
	e.Printf("  bootstrap servers   %s\n%s\n", strings.Join(addrs, ","), console)
	e.Printf("  node  process  clients          directory\n")
	for _, v := range c.nodes {
		e.Printf("  %-4d  %-7d  %-15s  %s\n", v.id, v.pid(), v.addr(), v.dir)
	}
	e.Printf(`
Kill a node and lose nothing. In another terminal, in this directory:

  1. Create a topic with three replicas per partition, and see which node leads which partition:
     %[1]s topics --bootstrap-server %[2]s --create --topic test-ha --partitions 3 --replication-factor 3 --config min.insync.replicas=2
     %[1]s topics --bootstrap-server %[2]s --describe --topic test-ha

  2. Write for a minute, in a separate terminal. Each second, the tool prints the longest wait for an acknowledgement:
     %[1]s producer-perf-test --bootstrap-server %[2]s --topic test-ha --num-records 60000 --throughput 1000 --record-size 100 --reporting-interval 1000

  3. Kill node %[3]d and describe the topic again. Other nodes now lead its partitions, and Isr lists one node fewer:
     kill -9 %[4]d

  4. Press Enter here to start the node again. Describe once more: the node is back in Isr.

  5. See the offset at which each leader epoch started:
     head %[5]s

The console's lab does this with buttons, and draws the logs.
`+"`%[1]s lab`"+` does all of this automatically, in a separate cluster, and measures it.
Ctrl-C stops all nodes.
`, commandName(), strings.Join(addrs, ","), victim.id, victim.pid(), shellWord(filepath.Join(victim.dir, "data"))+"/test-ha-*/leader-epoch-checkpoint")
	e.Flush()
}

// readEnter returns a channel that receives a value each time the user presses Enter and is closed
// when the input ends.
func readEnter(in io.Reader) <-chan struct{} {
	// If this program runs in the background of a terminal, reading would suspend it. While SIGTTIN
	// is ignored, the read fails instead and works again once the program is in the foreground.
	signal.Ignore(syscall.SIGTTIN)
	enter := make(chan struct{})
	go func() { // ends with the process because a read from a terminal can't be interrupted
		defer close(enter)
		b := make([]byte, 256)
		for {
			n, err := in.Read(b)
			if strings.Contains(string(b[:n]), "\n") {
				enter <- struct{}{}
			}
			switch {
			case errors.Is(err, syscall.EIO):
				time.Sleep(time.Second)
			case err != nil:
				return
			}
		}
	}()
	return enter
}
