//go:build integration

package unfriendly

import (
	"flag"
	"log"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
	"github.com/highwater/highwater/test/rig"
)

var (
	duration = flag.Duration("duration", 0, "for how long the faults go on; 0 skips the tests")
	seed     = flag.Uint64("seed", 1, "chooses the faults")
)

func TestMain(m *testing.M) {
	flag.DurationVar(&wait.Patience, "patience", wait.Patience, "how long a wait may take")
	flag.Parse()
	if *duration > 0 {
		if err := rig.IsolateMounts(); err != nil {
			log.Fatal(err)
		}
	}
	m.Run()
}

const compactedTopic = "prices"

const (
	hintsKey          = "highwater.failover.client.hints.enable"
	hintsListenersKey = "highwater.failover.client.hints.listeners"
	slowRequestKey    = "highwater.slow.request.ms"
)

// libraries are those of peer.MemberCommand.
var libraries = []string{"java", "kafka-python-0.11", "sarama", "sarama-0.10", "kafka-python-0.10", "kcat"}

// world is everything that takes part in a test. Only the test's goroutine changes it.
type world struct {
	t        *testing.T
	random   *rand.Rand
	began    time.Time
	checking time.Duration  // the time that has passed in checks, without faults
	counts   map[string]int // what has happened, for the summary

	releases  *peer.Installation // its Path has the operator's tools
	authority *tlstest.Pair
	sites     []*site  // the primary, and then its standby
	seeds     []string // the applications' bootstrap servers
	s3        *peer.S3 // nil unless the topics are tiered
	backup    *backup
	down      peer.Node // the process that the test keeps down, or nil
	upgraded  bool      // all nodes have this release

	ledger  *ledger
	apps    []*application // those that run
	stalled []*stalledConn
	// Writers hold quiet for reading during each step, so its owner sees logs that stand still.
	quiet sync.RWMutex
}

func TestStandby(t *testing.T) {
	w := newWorld(t, 1)
	w.sites = []*site{w.startSite("east", 1, 3), w.startSite("west", 11, 3)}
	w.standby().await("standby follow --yes --source "+w.primary().nodeAddrs[0], "is the standby")
	w.live()
}

func TestTiered(t *testing.T) {
	w := newWorld(t, 2)
	w.s3 = peer.StartS3(t, "")
	w.sites = []*site{w.startSite("east", 1, 3, w.s3.Properties(3)...)}
	w.live()
}

func newWorld(t *testing.T, stream uint64) *world {
	if *duration == 0 {
		t.Skip("make unfriendly runs it")
	}
	t.Parallel()
	return &world{
		t: t, random: rand.New(rand.NewPCG(*seed, stream)), began: time.Now(), counts: map[string]int{},
		releases: peer.InstallLastRelease(t), authority: tlstest.Authority(t, "authority"), ledger: newLedger(),
	}
}

func (w *world) primary() *site { return w.sites[0] }

// standby returns nil if there is none.
func (w *world) standby() *site {
	if len(w.sites) == 1 {
		return nil
	}
	return w.sites[1]
}

// live is the story. Its numbers are shares of the duration.
func (w *world) live() {
	defer w.summarize()
	defer w.closeStalled(0)
	w.seeds = appAddrs(w.sites...)
	w.grantAccess()
	w.backup = w.startBackup()
	keptByOlder, keptByNewer := w.idempotentApp("archive"), w.idempotentApp("journal")
	w.start(w.idempotentApp("orders"), w.transactionalApp("payments"), w.compactedApp(compactedTopic), w.idleApp("reports"), keptByOlder, keptByNewer)
	w.start(w.libraryApps(libraries)...)
	w.sufferUntil(0.12)
	w.deleteTopic(keptByOlder)

	w.upgrade(0.32)
	w.undelete(keptByOlder)
	w.sufferUntil(0.6)
	w.checkWithRestore()
	w.checkStandby()
	w.alterDefaults("--add-config " + hintsKey + "=true," + hintsListenersKey + "=APPS," + slowRequestKey + "=10000")
	w.sufferUntil(0.72)
	w.deleteTopic(keptByNewer)

	w.downgrade(0.92)
	w.undelete(keptByNewer)
	w.sufferUntil(1)
	w.checkWithRestore()
	w.checkStandby()
}

// upgrade follows docs/operations/maintenance/upgrade.md: the standby goes first.
func (w *world) upgrade(until float64) {
	w.releases.Install(w.releases.Newer)
	standbyFirst := slices.Clone(w.sites)
	slices.Reverse(standbyFirst)
	w.install(w.releases.Newer, standbyFirst, until)
	w.upgraded = true
	w.backup.restart()
}

// downgrade follows "Go back" in docs/operations/maintenance/upgrade.md.
func (w *world) downgrade(until float64) {
	w.upgraded = false
	w.install(w.releases.Older, w.sites, until)
	w.releases.Install(w.releases.Older)
	w.backup.restart()
}

// install gives a binary to one node after another. The faults go on between the nodes.
func (w *world) install(binary string, sites []*site, until float64) {
	from, done := w.elapsed(), 0
	for _, s := range sites {
		for _, i := range w.random.Perm(len(s.Nodes)) {
			s.replace(s.Nodes[i], binary)
			w.awaitProgress()
			done++
			for w.elapsed() < from+(until-from)*float64(done)/float64(len(sites)*len(s.Nodes)) {
				w.suffer()
			}
		}
	}
}

// elapsed returns the share of the duration that has passed.
func (w *world) elapsed() float64 {
	return float64(time.Since(w.began)-w.checking) / float64(*duration)
}

// sufferUntil has at least one round of faults.
func (w *world) sufferUntil(share float64) {
	for w.suffer(); w.elapsed() < share; {
		w.suffer()
	}
}

func (w *world) switchRoles() {
	w.awaitProgress()
	w.standby().await("doctor")
	w.standby().await("standby switch --dry-run")
	w.standby().run("standby switch --yes", "is the primary")
	slices.Reverse(w.sites)
	w.note("switched", "to", w.primary().name, "with progress after", w.awaitProgress())
}

func (w *world) alterDefaults(change string) {
	w.primary().await("configs --alter --entity-type brokers --entity-default " + change)
}

// deleteTopic ends an application, and deletes its topic, which the cluster keeps.
func (w *world) deleteTopic(a *application) {
	w.retire(a)
	w.alterDefaults("--add-config highwater.deleted.topics.retention.ms=86400000")
	w.primary().run("topics --delete --topic " + a.name)
	w.primary().await("undelete --list", a.name)
	w.ledger.setDeleted(a.name, true)
	w.note("deleted topic", a.name)
}

func (w *world) undelete(a *application) {
	w.primary().await("undelete --dry-run --topic " + a.name)
	w.primary().run("undelete --yes --topic "+a.name, "Restored")
	w.ledger.setDeleted(a.name, false)
	w.note("undeleted topic", a.name)
	w.start(a)
}

// note logs and counts an event.
func (w *world) note(event string, details ...any) {
	w.t.Helper()
	w.counts[event]++
	w.t.Log(append([]any{time.Now().UTC().Format(time.TimeOnly), event}, details...)...)
}
