package upgrade

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/peer"
)

// TestPairs starts the primary west and the standby east that a release has left. Topic t has the
// numbers 1 to 2000, and group g stands at 400. The pair should go on copying, and change roles.
func TestPairs(t *testing.T) {
	for _, commit := range []string{"af207874", "418fc58d", "ce789e0d"} {
		t.Run(commit, func(t *testing.T) {
			east, west := startPair(t, fixture.Unpack(t, "highwater-"+commit+"-pair"))
			west.awaitHealth(t)
			west.expectPrimary(t, 2000)
			west.tool(t, "2001\n", "console-producer --topic t")

			east.awaitHealth(t)
			east.tool(t, "", "standby switch --yes")
			east.tool(t, "2002\n", "console-producer --topic t")
			east.expectPrimary(t, 2002)
		})
	}
}

// startPair starts both clusters on free ports.
func startPair(t *testing.T, dir string) (east, west *node) {
	ports, err := freeport.Find(4)
	if err != nil {
		t.Fatal(err)
	}
	var addresses []string
	for i, old := range []int{29721, 29722, 29731, 29732} {
		addresses = append(addresses, fmt.Sprint("127.0.0.1:", old), fmt.Sprint("127.0.0.1:", ports[i]))
	}
	moved := strings.NewReplacer(addresses...)
	open := func(name string, id, broker, controller int) *node {
		n := peer.Open(t, peer.Existing{Software: peer.Highwater, ID: id, Home: t.TempDir(), Broker: broker, Controller: controller})
		data := filepath.Join(dir, name)
		rewrite(t, data+".properties", n.Config(), func(old string) []byte { return []byte(moved.Replace(old) + "log.dirs=" + data + "\n") })
		// The metadata has the other cluster's address. The new one is just as long.
		log := filepath.Join(data, "__cluster_metadata-0", "00000000000000000000.log")
		rewrite(t, log, log, func(old string) []byte { return withChecksums([]byte(moved.Replace(old))) })
		return &node{Node: n}
	}
	east, west = open("east", 1, ports[0], ports[1]), open("west", 11, ports[2], ports[3])
	peer.Adopt(t, east, west).Start()
	return east, west
}

func rewrite(t *testing.T, from, to string, edit func(string) []byte) {
	t.Helper()
	old, err := os.ReadFile(from)
	if err == nil {
		err = os.WriteFile(to, edit(string(old)), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// withChecksums corrects the checksum of each batch in a segment; see
// docs/contributors/format/log.md.
func withChecksums(segment []byte) []byte {
	for rest := segment; len(rest) > 0; {
		size := 12 + binary.BigEndian.Uint32(rest[8:])
		binary.BigEndian.PutUint32(rest[17:], crc32.Checksum(rest[21:size], crc32.MakeTable(crc32.Castagnoli)))
		rest = rest[size:]
	}
	return segment
}

func (n *node) awaitHealth(t *testing.T) {
	t.Helper()
	wait.For(t, "doctor to find nothing", func() error {
		if out, err := peer.Tool(peer.Highwater, "doctor", "--bootstrap-server", n.Addr()).CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

// expectPrimary checks that the node itself serves the numbers from 1 to last, and the group.
func (n *node) expectPrimary(t *testing.T, last int) {
	t.Helper()
	if topic := n.tool(t, "", "topics --describe --topic t"); !strings.Contains(topic, fmt.Sprintf("Leader: %d\t", n.ID())) {
		t.Errorf("node %d doesn't lead:\n%s", n.ID(), topic)
	}
	n.expectNumbers(t, "t", 0, last)
	n.expectGroup(t)
}

// expectNumbers checks that a topic's committed records are the numbers from 1 to last.
func (n *node) expectNumbers(t *testing.T, topic string, firstOffset int64, last int) {
	t.Helper()
	records := n.read(t, topic, kgo.ReadCommitted())
	if len(records) != last {
		t.Errorf("%d records, want %d", len(records), last)
	}
	for i, r := range records {
		if r.Offset != firstOffset+int64(i) || string(r.Value) != fmt.Sprint(i+1) {
			t.Fatalf("record %d is %q, at offset %d", i, r.Value, r.Offset)
		}
	}
}

// expectGroup checks that group g stands at offset 400 of topic t.
func (n *node) expectGroup(t *testing.T) {
	t.Helper()
	if group := n.tool(t, "", "consumer-groups --describe --group g"); !regexp.MustCompile(`\bt +0 +400 `).MatchString(group) {
		t.Errorf("the group has moved:\n%s", group)
	}
}
