//go:build integration

package oldclients

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

const partitions = 3

// libraries are the old clients. Each has a topic and a group of its name.
var libraries = []string{"sarama", "sarama-0.10", "kafka-python-0.10", "kafka-node", "java-0.10", "kcat"}

// TestClients lets each library write, read and commit, while a member joins and another leaves.
func TestClients(t *testing.T) {
	t.Parallel()
	c := start(t, underTest(), 1)
	for _, library := range libraries {
		t.Run(library, func(t *testing.T) {
			t.Parallel()
			a := c.startApplication(t, library)
			a.progress()
			a.handOver()
		})
	}
}

// TestTakeover keeps all libraries running while Highwater replaces Kafka, node by node.
func TestTakeover(t *testing.T) {
	if testing.Short() {
		t.Skip("make oldclients runs it")
	}
	c := start(t, peer.Kafka, 3, "min.insync.replicas=2")
	var all []*application
	for _, library := range libraries {
		all = append(all, c.startApplication(t, library))
	}
	for _, a := range all {
		a.progress()
	}
	for i := range c.Nodes {
		writeDuring(t, all, func() {
			c.Stop(c.Nodes[i])
			c.Nodes[i] = peer.SameHome(t, c.Nodes[i], underTest(), judge)
			c.Start(c.Nodes[i])
			c.awaitISRs(t)
		})
		for _, a := range all {
			a.progress()
		}
		t.Logf("all clients work after the replacement of node %d", i+1)
	}
	for _, a := range all {
		a.handOver()
	}
}

func writeDuring(t *testing.T, all []*application, do func()) {
	var writer sync.WaitGroup
	defer writer.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	writer.Go(func() {
		for ticks := time.Tick(500 * time.Millisecond); ctx.Err() == nil; <-ticks {
			for _, a := range all {
				a.write()
			}
		}
	})
	do()
}

func (c *cluster) awaitISRs(t *testing.T) {
	c.Settle()
	wait.For(t, "full ISRs", func() error {
		topics, err := c.admin.ListTopicsWithInternal(t.Context())
		for _, topic := range topics {
			for _, p := range topic.Partitions {
				if len(p.ISR) < len(c.Nodes) {
					return fmt.Errorf("%s-%d has the ISR %v", p.Topic, p.Partition, p.ISR)
				}
			}
		}
		return err
	})
}

// application is a group whose members use one library. The newest member writes.
type application struct {
	t       *testing.T
	c       *cluster
	library string
	members []*peer.Member
	written []string
}

func (c *cluster) startApplication(t *testing.T, library string) *application {
	c.create(t, library, partitions, nil)
	a := &application{t: t, c: c, library: library}
	a.join()
	return a
}

func (a *application) join() {
	brokers := a.c.Servers()
	if a.library == "kcat" {
		brokers = strings.Join(a.c.logins, ",")
	}
	cmd, err := peer.MemberCommand(a.library, brokers)
	must.Succeed(a.t, err)
	a.members = append(a.members, peer.StartMember(a.t, cmd))
}

func (a *application) newest() *peer.Member { return a.members[len(a.members)-1] }

// write has a value written to each partition.
func (a *application) write() {
	for p := range partitions {
		value := fmt.Sprint(p, " number ", len(a.written))
		a.written = append(a.written, value)
		if _, err := fmt.Fprintln(a.newest().Input, value); err != nil {
			a.t.Errorf("%s: %v", a.library, err)
		}
	}
}

// progress writes, and waits until the group has read all values and committed those before this
// call. Some libraries commit only when a new record arrives, so it goes on writing for that.
func (a *application) progress() {
	a.t.Helper()
	a.write()
	want := int64(len(a.written) / partitions)
	wait.For(a.t, "the commits of "+a.library, func() error {
		a.awaitValues()
		offsets, err := a.c.admin.FetchOffsets(a.t.Context(), a.library)
		for p := range int32(partitions) {
			if o, _ := offsets.Lookup(a.library, p); err == nil && o.At < want {
				a.write()
				return fmt.Errorf("partition %d is at %d, not %d", p, o.At, want)
			}
		}
		return err
	})
}

// awaitValues waits until each value was read. These clients may repeat one after an error.
func (a *application) awaitValues() {
	a.t.Helper()
	wait.For(a.t, "the values of "+a.library, func() error {
		if !a.newest().Running() {
			return wait.Final(errors.New("the client has exited"))
		}
		var read []string
		for _, m := range a.members {
			read = append(read, m.Values()...)
		}
		slices.Sort(read)
		read = slices.Compact(read)
		if !slices.Equal(read, slices.Sorted(slices.Values(a.written))) {
			return fmt.Errorf("it wrote %d values, and read %d: %q", len(a.written), len(read), read)
		}
		return nil
	})
}

// handOver adds a member, which must get partitions and go on from the committed offsets. Then the
// first member leaves.
func (a *application) handOver() {
	a.t.Helper()
	a.join()
	wait.Until(a.t, "a value for the new member of "+a.library, func() bool {
		a.progress()
		return len(a.newest().Values()) > 0
	})
	a.members[0].Leave()
	a.progress()
	if slices.Contains(a.newest().Values(), a.written[0]) {
		a.t.Errorf("the new member of %s began again at the start", a.library)
	}
}
