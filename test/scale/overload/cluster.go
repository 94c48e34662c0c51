package overload

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
	"github.com/highwater/highwater/test/rig"
)

// host is the hardware of a node. Without a model, the node gets the machine's own.
type host struct {
	volume    *rig.Volume // holds the log directory, but not the metadata log
	secondDir bool        // a further log directory, which is not on the volume
	link      *rig.Link   // other brokers connect across it
	group     *rig.Group
	// processors is the number that a node in a group sees. 0 means 2, which Go and Java would
	// choose if a small quota were there at the start.
	processors int
}

// node is a process on its host.
type node struct {
	peer.Node
	host
}

func (n node) logDir() string {
	if n.volume != nil {
		return n.volume.Path + "/data"
	}
	return n.Data()
}

func (n node) partitionDir(topic string, partition int) string {
	return fmt.Sprintf("%s/%s-%d", n.logDir(), topic, partition)
}

func (n node) metadataLog() string { return n.Home() + "/metadata/__cluster_metadata-0" }

// noScrub is for logs with invalid holes, and for counts of one request's reads.
const noScrub = "highwater.scrub.interval.ms=0"

// allUnsynced lets no write wait for an fsync.
const allUnsynced = "highwater.unsynced.topics=.*"

// cluster starts a broker on each host, with IDs from 1. The first three are also controllers, or
// only the first in a smaller cluster.
func (b *Bed) cluster(hosts []host, properties ...string) (nodes []node) {
	o := b.side
	o.Home, o.Unformatted = b.dir, true
	o.Properties = append([]string{"log.retention.ms=-1"}, properties...)
	for _, h := range hosts {
		place := peer.Place{Host: "127.0.0.1"}
		if h.group != nil {
			n := cmp.Or(h.processors, 2)
			place.Exec = append(h.group.Exec(), "env", fmt.Sprint("GOMAXPROCS=", n), fmt.Sprint("KAFKA_OPTS=-XX:ActiveProcessorCount=", n))
		}
		o.Places = append(o.Places, place)
	}
	var err error
	b.nodes, err = peer.CreateCluster(len(hosts), o)
	b.check(err)
	controllers := b.nodes[:1]
	if len(hosts) >= 3 {
		controllers = b.nodes[:3]
	}
	for i, n := range b.nodes {
		b.closers = append(b.closers, n.Kill)
		nodes = append(nodes, node{n, hosts[i]})
		b.format(nodes[i], controllers)
	}
	b.start(nodes...)
	return nodes
}

// format completes a node's configuration, and formats its directories.
func (b *Bed) format(n node, controllers []peer.Node) {
	var voters []string
	for _, c := range controllers {
		voters = append(voters, fmt.Sprintf("%d@%s", c.ID(), c.Controller()))
	}
	roles, dirs, listeners := "broker", n.logDir(), "PLAINTEXT://"+n.Addr()
	if slices.Contains(controllers, n.Node) {
		roles += ",controller"
		listeners += ",CONTROLLER://" + n.Controller()
	}
	if n.secondDir {
		dirs += "," + n.Data()
	}
	near, far := "127.0.0.1", "127.0.0.1"
	if n.link != nil {
		near, far = n.link.Near, n.link.Far
	}
	ports, err := freeport.Find(1)
	b.check(err)
	usual, err := os.ReadFile(n.Config())
	b.check(err)
	b.writeFile(n.Config(), append(usual, strings.Join([]string{
		"process.roles=" + roles,
		"controller.quorum.voters=" + strings.Join(voters, ","),
		"log.dirs=" + dirs,
		"metadata.log.dir=" + filepath.Dir(n.metadataLog()),
		fmt.Sprintf("listeners=%s,BROKER://%s:%d", listeners, near, ports[0]),
		fmt.Sprintf("advertised.listeners=PLAINTEXT://%s,BROKER://%s:%d", n.Addr(), far, ports[0]),
		"listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,BROKER:PLAINTEXT",
		"inter.broker.listener.name=BROKER\n",
	}, "\n")...))
	b.tool("storage", "format", "-t", peer.DefaultClusterID, "-c", n.Config())
}

// tool runs one of Highwater's tools. For Kafka, that saves the start of a JVM.
func (b *Bed) tool(name string, args ...string) string {
	c := peer.Tool(peer.Highwater, name, args...)
	if b.side.Binary != "" {
		c = exec.Command(b.side.Binary, append([]string{name}, args...)...)
	}
	out, err := c.CombinedOutput()
	if err != nil {
		b.failf("%s: %w: %s", name, err, out)
	}
	return string(out)
}

func (b *Bed) writeFile(name string, content []byte) { b.check(os.WriteFile(name, content, 0o644)) }

func (b *Bed) start(nodes ...node) {
	var all sync.WaitGroup
	for _, n := range nodes {
		all.Go(func() {
			_, err := n.Start()
			b.check(err)
		})
	}
	all.Wait()
	b.check(nil)
}

// quorumState is the content of a controller's file quorum-state.
type quorumState struct{ LeaderID, LeaderEpoch int }

// quorum returns the newest state of three controllers.
func (b *Bed) quorum(nodes []node) (newest quorumState) {
	for _, n := range nodes[:3] {
		text, err := os.ReadFile(n.metadataLog() + "/quorum-state")
		b.check(err)
		var state quorumState
		b.check(json.Unmarshal(text, &state))
		if state.LeaderEpoch > newest.LeaderEpoch {
			newest = state
		}
	}
	return newest
}

// Changes counts a cluster's reactions.
type Changes struct{ Leaders, ISRs, QuorumEpochs int }

func (c Changes) since(before Changes) Changes {
	return Changes{c.Leaders - before.Leaders, c.ISRs - before.ISRs, c.QuorumEpochs - before.QuorumEpochs}
}

// changes counts the changes of the quorum and of some topics so far. It reads the last node's
// metadata log, because polling would miss a replica that leaves an ISR and returns at once.
func (b *Bed) changes(nodes []node, topics ...*topic) Changes {
	c := Changes{QuorumEpochs: b.quorum(nodes).LeaderEpoch}
	segments, err := filepath.Glob(nodes[len(nodes)-1].metadataLog() + "/*.log")
	b.check(err)
	dump := b.tool("dump-log", "--cluster-metadata-decoder", "--files", strings.Join(segments, ","))
	for _, t := range topics {
		id := base64.RawURLEncoding.EncodeToString(t.state.Load().TopicID[:])
		if !strings.Contains(dump, id) {
			b.failf("the metadata log lacks topic %s", t.name)
		}
		for line := range strings.Lines(dump) {
			if strings.Contains(line, "PARTITION_CHANGE_RECORD") && strings.Contains(line, id) {
				c.Leaders += strings.Count(line, `"leader":`)
				c.ISRs += strings.Count(line, `"isr":`)
			}
		}
	}
	return c
}
