//go:build integration

package manual

import (
	"path/filepath"
	"testing"

	"github.com/highwater/highwater/test/peer"
)

const regionsGuide = "docs/operations/mirror/two-regions.md"

// anyCopiedOffset lets a group continue before or after a transaction marker of the copy.
var anyCopiedOffset = Vary(`-0 [1-4]\b`)

// regions is two clusters of one node, and a MirrorMaker that runs all flows between them.
type regions struct {
	*peer.Cluster
	t            *testing.T
	sh           *Shell
	east, mirror peer.Node
}

// newRegions starts the clusters, and writes the guide's mm2.properties.
func newRegions(t *testing.T) *regions {
	start := func(id int, clusterID string) peer.Node {
		return peer.Started(t, peer.Options{Software: peer.Highwater, ID: id, ClusterID: clusterID,
			Properties: []string{"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"}})
	}
	east, west := start(1, "AAAAAAAAAAAAAAAAAAAAAg"), start(2, "AAAAAAAAAAAAAAAAAAAAAw")
	r := &regions{Cluster: peer.Adopt(t), t: t, sh: NewShell(t), east: east}
	for _, host := range []string{"-2:9092", "-1:9092"} {
		r.sh.Map("east"+host, east.Addr())
		r.sh.Map("west"+host, west.Addr())
	}
	r.sh.Must(t, writeCommand("mm2.properties", Block(t, regionsGuide, "clusters =")))
	r.mirror = r.Open(peer.Existing{Software: peer.Highwater, ID: 3, Home: t.TempDir(),
		Command: []string{filepath.Join(r.sh.Dir, "highwater"), "mirror-maker", filepath.Join(r.sh.Dir, "mm2.properties")}})
	return r
}

// startMirror adapts the file to small clusters, adds more lines, and starts MirrorMaker.
func (r *regions) startMirror(more string) {
	const quickly = `highwater.http.listener = http://:0
refresh.groups.interval.seconds = 1
refresh.topics.interval.seconds = 1
emit.checkpoints.interval.seconds = 1
`
	r.sh.Must(r.t, writeCommand("more", Block(r.t, regionsGuide, "factor = 1")+quickly+more)+"cat more >> mm2.properties")
	r.Start(r.mirror)
}

// awaitCopying waits for a page's status in which both flows run.
func (r *regions) awaitCopying(page *Page) {
	r.t.Helper()
	page.Await("mirror status", VaryColumns("REMAINING"), Shows(`(?m)(^\S+ +[2-9] +\d+ +\S+ +127.0.0.1\n){2}`))
}

func TestMirrorGuides(t *testing.T) {
	t.Parallel()
	r := newRegions(t)
	page := r.sh.Open(t, regionsGuide)
	page.Once("--create")
	page.Once("--create")
	page.Once("config check")
	r.startMirror("")
	page.Once("console-producer")
	r.awaitCopying(page)
	page.Await("--topic east.orders", Shows("Hello"))
	repeatUntilOK(t, r.sh, "highwater get-offsets --bootstrap-server east-1:9092 --topic west.orders | grep :0:0")
	page.Once("--group billing", Shows("Hello"))
	page.Done()

	page = r.sh.Open(t, "docs/move/mirror-takeover.md")
	r.awaitCopying(page)
	page.Done()

	page = r.sh.Open(t, "docs/operations/mirror/switch.md", anyCopiedOffset)
	page.Once("--from east")
	page.Once("console-producer")
	page.Once("console-consumer", Shows("Again"))
	r.sh.Must(t, "highwater mirror switch mm2.properties --from west --to east --group billing --yes | grep 'will read 0 records twice'")

	repeatUntilOK(t, r.sh, "highwater get-offsets --bootstrap-server west-1:9092 --topic east.checkpoints.internal | grep ':0:[1-9]'")
	repeatUntilOK(t, r.sh, "highwater consumer-groups --bootstrap-server west-1:9092 --delete --group billing") // as without the drill
	r.Kill(r.east)
	page.Once("--source-lost", Shows("east.orders-0"), Vary(` \d( records?)?\b`)) // depends on the last checkpoint
	page.Done()
}

func TestMirrorRunbooks(t *testing.T) {
	t.Parallel()
	r := newRegions(t)
	const write = " | highwater console-producer --bootstrap-server east-1:9092 --topic orders --sync"
	const read = "highwater console-consumer --bootstrap-server west-1:9092 --topic east.orders --from-beginning --isolation-level read_committed"
	r.sh.Must(t, "highwater topics --bootstrap-server west-1:9092 --create --topic orders && seq 0 9"+write)
	r.startMirror("")
	r.sh.Must(t, read+" --max-messages 10")

	// Each record's value is its offset. Ten records are deleted before they are copied.
	r.Stop(r.mirror)
	r.sh.Must(t, "seq 10 29"+write)
	behind := r.sh.Open(t, "docs/runbooks/mirror-behind.md")
	behind.Await("mirror status", Status(1), VaryColumns("PARTITIONS", "REMAINING"))
	r.sh.Must(t, `echo '{"version":1,"partitions":[{"topic":"orders","partition":0,"offset":20}]}' > delete.json
		highwater delete-records --bootstrap-server east-1:9092 --offset-json-file delete.json`)
	r.Start(r.mirror)
	behind.Done()
	repeatUntilOK(t, r.sh, "highwater mirror status mm2.properties")

	awaitLogOf(t, r.mirror, "gap in the")
	r.sh.Must(t, writeCommand("mirrorMaker.out", r.mirror.Output()+"\n"))
	page := r.sh.Open(t, "docs/runbooks/mirror-gap.md")
	page.Once("grep")
	repeatUntilOK(t, r.sh, "highwater mirror status mm2.properties")
	page.Done()

	r.sh.Must(t, read+" --max-messages 20")
	r.Stop(r.mirror)
	r.sh.Must(t, "seq 30 51"+write)
	page = r.sh.Open(t, "docs/operations/mirror/position.md")
	page.Once("console-producer")
	r.Start(r.mirror)
	r.awaitCopying(page)
	page.Done()
	r.sh.Must(t, read+" --max-messages 21 | grep -x 51")
}

func TestMirrorWithSameNames(t *testing.T) {
	t.Parallel()
	const path = "docs/operations/mirror/same-names.md"
	r := newRegions(t)
	r.sh.Must(t, `echo Hello | highwater console-producer --bootstrap-server east-1:9092 --topic orders --sync &&
		highwater console-consumer --bootstrap-server east-1:9092 --topic orders --group billing --from-beginning --max-messages 1`)
	r.startMirror(Block(t, path, "IdentityReplicationPolicy"))
	repeatUntilOK(t, r.sh, "highwater get-offsets --bootstrap-server west-1:9092 --topic orders | grep ':0:[2-9]'")
	page := r.sh.Open(t, path, anyCopiedOffset)
	page.Once("mirror switch")
	page.Done()
}
