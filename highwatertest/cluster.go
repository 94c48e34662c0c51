package highwatertest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/cli/serve"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/freeport"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// patience limits each wait for the cluster. It is meant for very busy machines.
const patience = time.Minute

// Cluster is a running cluster. Its methods may be called from several goroutines.
//
// A method that can't do its work fails the test with Fatal. So in other goroutines than the
// test's, it ends only that goroutine. If the cluster is from [New], the method panics instead.
type Cluster struct {
	t       testing.TB // nil if the cluster is from New
	brokers []string
	network *network

	mu           sync.Mutex // guards the fields below, and is held during each method
	members      []*member
	dir          string
	releasePorts func() // nil once the cluster is closed
}

// Start starts a cluster, and returns when all its nodes and topics are ready. It closes the
// cluster when the test ends.
func Start(t testing.TB, options ...Option) *Cluster {
	t.Helper()
	c, err := New(options...)
	if err != nil {
		t.Fatal(err)
	}
	c.t = t
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return c
}

// New is like [Start], for TestMain and other places without a test. The caller calls
// [Cluster.Close].
func New(options ...Option) (*Cluster, error) {
	s, err := settingsOf(options)
	if err != nil {
		return nil, named(err)
	}
	ports, release, err := freeport.Borrow(s.nodes * portsPerNode)
	if err != nil {
		return nil, named(err)
	}
	c := &Cluster{network: newNetwork(), releasePorts: release}
	if err := c.start(s, ports); err != nil {
		_ = c.Close() // it would repeat err
		return nil, named(err)
	}
	return c, nil
}

func named(err error) error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*node.StartError](err); ok && e.Hint != "" {
		return fmt.Errorf("highwatertest: %w\n%s", err, e.Hint)
	}
	return fmt.Errorf("highwatertest: %w", err)
}

func (c *Cluster) start(s *settings, ports []int) (err error) {
	if c.dir, err = os.MkdirTemp("", "highwatertest-"); err != nil {
		return err
	}
	log, disk := slog.New(slog.DiscardHandler), unsynced{osfs.New("")}
	if s.log != nil {
		log = slog.New(slog.NewTextHandler(s.log, nil))
	}
	var configs []*config.Broker
	for id := 1; id <= s.nodes; id++ {
		conf, err := s.config(id, c.dir, ports)
		if err != nil {
			return err
		}
		for _, e := range slices.Concat(conf.AdvertisedBroker, conf.AdvertisedController) {
			c.network.listens(id, int(e.Port))
		}
		configs, c.brokers = append(configs, conf), append(c.brokers, address(conf.AdvertisedBroker[0]))
		c.members = append(c.members, &member{id: id, options: node.Options{Config: conf, FS: disk, Log: log.With("node", id), Dial: c.network.dialer(id)}})
	}
	if err := serve.FormatCluster(disk, configs); err != nil {
		return err
	}
	for _, m := range c.members {
		m.start()
	}
	if err := c.settle(); err != nil {
		return err
	}
	return c.createTopics(s.topics)
}

func address(e config.Endpoint) string { return net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))) }

// Close stops all nodes, and deletes their files. It returns an error if a node has failed by
// itself. A second call does nothing.
func (c *Cluster) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.releasePorts == nil {
		return nil
	}
	_, err := c.serving()
	var ending sync.WaitGroup
	for _, m := range c.members {
		ending.Go(func() { _ = m.end(kill) })
	}
	ending.Wait()
	c.releasePorts()
	c.releasePorts = nil
	return named(errors.Join(err, os.RemoveAll(c.dir)))
}

// Brokers returns the addresses for clients, as host:port, in the order of the nodes' ids. A node
// keeps its address when it is restarted.
func (c *Cluster) Brokers() []string { return slices.Clone(c.brokers) }

// Leader returns the id of the node that leads a partition. If its leader is down, Leader waits for
// the next one. A node that is cut off counts as the leader until the others have replaced it.
func (c *Cluster) Leader(topic string, partition int) (id int) {
	c.test().Helper()
	c.do(func() (err error) {
		id, err = c.leader(topic, partition)
		return err
	})
	return id
}

// Kill ends a node at once, like kill -9. It tells nobody, so the others have to notice. Its files
// stay for [Cluster.Restart]. For a node that is down, Kill does nothing.
func (c *Cluster) Kill(id int) {
	c.test().Helper()
	c.do(func() error { return c.members[id-1].end(kill) }, id)
}

// Stop ends a node gracefully, like SIGTERM. It first hands its partitions to other nodes.
func (c *Cluster) Stop(id int) {
	c.test().Helper()
	c.do(func() error { return c.stop(id) }, id)
}

func (c *Cluster) stop(id int) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if !c.network.whole() { // a handover may never be answered
		return c.members[id-1].end(kill)
	}
	return c.members[id-1].end(func(n *node.Node) error { return n.Stop(ctx) })
}

// Restart starts a node with its files. A node that runs is first stopped gracefully.
//
// Restart returns when the node serves, and its replicas are in sync. While most nodes are down or
// there is a cut, it returns at once, and the node comes up when it can.
func (c *Cluster) Restart(id int) {
	c.test().Helper()
	c.do(func() error {
		if err := c.stop(id); err != nil {
			return err
		}
		c.members[id-1].start()
		return c.settle()
	}, id)
}

// Cut breaks the network between a node and some others, or all others if none is given. Their
// packets are lost without an error. Clients still reach every node. During a cut, [Cluster.Stop]
// and [Cluster.Restart] kill the node.
func (c *Cluster) Cut(id int, others ...int) {
	c.test().Helper()
	c.do(func() error {
		for _, m := range c.members {
			if m.id != id && (len(others) == 0 || slices.Contains(others, m.id)) {
				c.network.cut(pairOf(id, m.id))
			}
		}
		return nil
	}, append([]int{id}, others...)...)
}

// Heal ends all cuts, and waits like [Cluster.Restart].
func (c *Cluster) Heal() {
	c.test().Helper()
	c.do(func() error {
		c.network.heal()
		return c.settle()
	})
}

// do checks the ids that a method was given, runs its work, and reports a failure.
func (c *Cluster) do(work func() error, ids ...int) {
	c.test().Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	var err error
	if i := slices.IndexFunc(ids, func(id int) bool { return id < 1 || id > len(c.members) }); i >= 0 {
		err = fmt.Errorf("there is no node %d; the ids are 1 to %d", ids[i], len(c.members))
	} else if c.releasePorts == nil {
		err = errors.New("the cluster is closed")
	} else {
		err = work()
	}
	if err != nil {
		c.test().Fatal(named(err))
	}
}

// reporter is the part of testing.TB that the methods need.
type reporter interface {
	Helper()
	Fatal(...any)
}

type panics struct{}

func (panics) Helper()           {}
func (panics) Fatal(args ...any) { panic(args[0]) }

func (c *Cluster) test() reporter {
	if c.t == nil {
		return panics{}
	}
	return c.t
}
