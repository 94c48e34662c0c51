//go:build system

package chaos

import (
	"context"
	"flag"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var lostSites = flag.Int("lost-sites", 2, "how often TestLostSite loses a site")

// siteDelay is the time from one site to another.
const siteDelay = 10 * time.Millisecond

// wan carries all connections between the sites 0 and 1, and the third voter in site 2. It runs in
// the bridge's namespace, because not every kernel can delay packets.
type wan struct {
	t       *testing.T
	linkCut atomic.Bool // between the sites 0 and 1
	dark    [3]atomic.Bool
}

func siteOf(node int) int { return (node - 1) / 2 }

// listen returns the address at which others reach a node's listener.
func (w *wan) listen(node int, _, addr string) string {
	l, err := net.Listen("tcp", "10.77.0.254:0")
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { l.Close() })
	go func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			from := int(in.RemoteAddr().(*net.TCPAddr).IP.To4()[3])
			if from == 254 { // a client
				from = node
			}
			go w.connect(in, addr, siteOf(from), siteOf(node))
		}
	}()
	return l.Addr().String()
}

func (w *wan) connect(in net.Conn, addr string, a, b int) {
	travel := func(sent time.Time) {
		for a != b && (time.Since(sent) < siteDelay || w.dark[a].Load() || w.dark[b].Load() || (a+b == 1 && w.linkCut.Load())) {
			pause(siteDelay)
		}
	}
	travel(time.Now())
	out, err := net.Dial("tcp", addr)
	if err != nil {
		in.Close()
		return
	}
	go carry(in, out, travel)
	carry(out, in, travel)
}

// carry passes on the bytes of a connection, and its end, each when travel has returned.
func carry(from, to net.Conn, travel func(sent time.Time)) {
	type piece struct {
		bytes []byte
		sent  time.Time
	}
	pieces := make(chan piece, 1000)
	defer close(pieces)
	go func() {
		defer to.Close()
		for p := range pieces {
			travel(p.sent)
			_, _ = to.Write(p.bytes) // the other direction notices the end
		}
	}()
	for buf := make([]byte, 64<<10); ; {
		n, err := from.Read(buf)
		pieces <- (piece{slices.Clone(buf[:n]), time.Now()})
		if err != nil {
			return
		}
	}
}

// awaitOutput repeats a tool until it prints a text.
func awaitOutput(t *testing.T, to peer.Node, line, want string) {
	t.Helper()
	words := append(strings.Fields(line), "--bootstrap-server", to.Addr())
	wait.For(t, line, func() error {
		if out, _ := peer.Tool(peer.Highwater, words[0], words[1:]...).CombinedOutput(); !strings.Contains(string(out), want) {
			return fmt.Errorf("no %q in:\n%s", want, out)
		}
		return nil
	})
}

// TestLostSite follows docs/operations/two-sites/set-up.md under load. In most rounds the link
// between the sites fails first, which lets the doomed site shrink its ISRs.
func TestLostSite(t *testing.T) {
	t.Parallel()
	if !inNetwork(t, 5) {
		return
	}
	w, rng := &wan{t: t}, random(t)
	l := layout{places: places(5), advertise: w.listen, properties: slices.Concat(shortSessions, []string{"min.insync.replicas=2"})}
	for i, roles := range []string{both, broker, both, broker, controller} {
		l.members = append(l.members, member{software: peer.Highwater, roles: roles, properties: []string{fmt.Sprint("broker.rack=site-", siteOf(i+1))}})
	}
	m := l.startServing(t)
	setRacks := func(through peer.Node, n int) {
		awaitOutput(t, through, fmt.Sprint("configs --alter --entity-type brokers --entity-default --add-config highwater.min.insync.racks=", n), "Completed")
	}
	for round := range *lostSites {
		site := round % 2
		lost := m.Nodes[2*site:][:2]
		left := except(m.Nodes, lost...)
		b := newLightBook(fmt.Sprint("round-", round))
		setRacks(left[0], 2)
		createReplicated(t, left[0].Addr(), b.topic, partitions, 4)
		m.topics = append(m.topics, b.topic)
		m.await(4)
		awaitOutput(t, left[0], fmt.Sprint("safe stop ", lost[0].ID(), lost[1].ID()), "highwater.min.insync.racks=2")

		ctx, stop := context.WithCancel(t.Context())
		running := &load{c: m.cluster, books: []*book{b}, stop: stop}
		running.wait.Go(func() {
			if err := fast.load(ctx, b, m.Addrs()); err != nil {
				b.fail(err)
			}
		})
		running.progress("with both sites")
		if kind := (round + 2) % 3; kind > 0 {
			w.linkCut.Store(true)
			pause(time.Duration((kind-1)*3000+rng.IntN(1500)) * time.Millisecond)
		}
		w.dark[site].Store(true)
		m.Kill(lost...)
		m.await(2)
		awaitOutput(t, left[0], "doctor", "--add-config highwater.min.insync.racks=1")
		for _, n := range left {
			if _, err := produce(n.Addr(), b.topic, 0, acksAll); err == nil {
				t.Fatal("one site alone has acknowledged a record")
			}
		}
		setRacks(left[0], 1)
		running.progress("with one site")
		running.end()

		w.linkCut.Store(false)
		w.dark[site].Store(false)
		m.Start(lost...)
		m.await(4)
	}
	if strings.Contains(metadataLog(t, m.members[4]), `"leaderRecoveryState":1`) {
		t.Error("there was an unclean election")
	}
}
