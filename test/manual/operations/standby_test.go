//go:build integration

package operations

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/test/manual"
	"github.com/highwater/highwater/test/peer"
)

// pair has two clusters of one node. East has three records in orders, and billing has read one.
// The default servers name west.
type pair struct {
	*cluster
	east, west peer.Node
}

func newPair(t *testing.T, source peer.Options) *pair {
	t.Parallel()
	start := func(o peer.Options, id int, cluster string) peer.Node {
		o.Software, o.ID, o.ClusterID = cmp.Or(o.Software, peer.Highwater), id, cluster
		o.Properties = []string{"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"}
		return peer.Started(t, o)
	}
	p := &pair{east: start(source, 1, clusterID), west: start(peer.Options{}, 11, "Zp4hN7sLQe2uWb9xKd6TgA")}
	p.cluster = &cluster{t: t, sh: manual.NewShell(t), nodes: peer.Adopt(t, p.east, p.west)}
	p.sh.Map("east:9092", p.east.Addr())
	p.sh.Map("west:9092", p.west.Addr())
	p.sh.Map("/var/lib/highwater/data", p.east.Data())
	p.sh.Map("Continue? [y/N] y\n", "Continue? [y/N] ")
	p.sh.Prelude = `export HIGHWATER_BOOTSTRAP_SERVER=west:9092; exec <<<y`
	p.await("highwater topics --bootstrap-server east:9092 --create --if-not-exists --topic orders --partitions 1")
	p.produce("east", "a b c")
	p.commit("east", 1)
	return p
}

func (p *pair) produce(site, values string) {
	p.run(fmt.Sprintf(`printf '%%s\n' %s | highwater console-producer --bootstrap-server %s:9092 --topic orders --sync`, values, site))
}

func (p *pair) commit(site string, offset int) {
	p.await(fmt.Sprintf("highwater consumer-groups --bootstrap-server %s:9092 --group billing --topic orders --reset-offsets --to-offset %d --execute | grep NEW-OFFSET", site, offset))
}

// awaitCopy waits until a standby has no problems, and everything that its source has now.
func (p *pair) awaitCopy(site string) {
	p.await(fmt.Sprintf(`waited=$(($(date +%%s%%3N) - %d)) && status=$(highwater standby status --bootstrap-server %s:9092) &&
		[[ $status =~ "in the last "([0-9]+) ]] && ((BASH_REMATCH[1] < waited && BASH_REMATCH[1] < 1000))`, time.Now().UnixMilli(), site))
}

func (p *pair) follow() {
	p.run("highwater standby follow --source east:9092")
	p.awaitCopy("west")
}

func (p *pair) guide(name string) *manual.Page {
	return p.page("operations/standby/"+name, anyLag, anyHolder, vary(`epoch-\d+`))
}

var (
	anyLag    = vary(`\d+ ms`)
	anyHolder = vary(`(UTC|known\))\.( The copy of \S+ holds that time back\.)?$`)
	refused   = shows("connection refused")
	filled    = shows("took in the last")
)

func TestStandbySwitch(t *testing.T) {
	p := newPair(t, peer.Options{})
	p.section("operations/standby/set-up", "Steps", anyLag).Once("follow")
	p.section("operations/standby/set-up", "Check the result", anyLag).Await("status", filled)
	tools := p.section("operations/standby/applications", "Admin tools")
	tools.Once("echo")
	tools.Await("get-offsets", shows("orders:0:3"))

	page := p.guide("watch")
	page.Await("status", filled)
	page.Await("status")

	page = p.guide("switch")
	p.awaitCopy("west")
	page.Once("switch")
	p.awaitCopy("east")
	page.Await("status")
	page.Await("consumer-groups", shows("orders"))
	p.run("highwater standby switch --bootstrap-server east:9092 --yes")
	p.awaitCopy("west")

	page = p.page("runbooks/standby", anyLag)
	p.nodes.Kill(p.east)
	page.Await("status", fails, refused)
	p.nodes.Start(p.east)
	p.awaitCopy("west")

	page = p.guide("detach")
	page.Once("detach")
	page.Await("status", shows("not part of a pair"))
}

func TestStandbyPromotion(t *testing.T) {
	p := newPair(t, peer.Options{})
	p.follow()
	p.nodes.Kill(p.east)
	page := p.guide("promote")
	page.Await("status", fails, refused)
	page.Once("promote")
	page.Await("--verbose")
	page.Await("status", fails)
	p.produce("west", "x y")
	p.run("highwater rewind-groups --group billing | grep 'already taken all groups back'")

	// East gets records of its own, because its operator ignores the page's warning.
	p.nodes.Kill(p.west)
	p.nodes.Start(p.east)
	page = p.guide("waiting")
	page.Await("status", fails, refused)
	page.Once("promote")
	page.Await("get-offsets", shows("orders:0:3"))
	p.produce("east", "d e")
	p.nodes.Start(p.west)

	page = p.guide("rejoin")
	page.Await("status", fails, shows("is fenced.* is primary"))
	page.Once("rejoin", shows("diverged"))
	page.Await("status", filled)

	p.run("highwater recover-records --bootstrap-server east:9092 /var/lib/highwater/data 2>&1 | grep 'name only the primary'")
	page = p.page("fix/recover-records", anyLag, anyHolder, vary(`epoch-\d+`))
	page.Once("mkdir")
	page.Once("tar")
	page.Await("--print", shows(`(?s)"d".*"e"`))
	page.Once("--write")
	page.Await("console-consumer", shows(`orders-0@4\s+e`))
	page.Once("--to-topic")
	p.expectOrders("a b c x y d e")
}

func TestRewindGroups(t *testing.T) {
	p := newPair(t, peer.Options{})
	p.follow()
	p.nodes.Kill(p.east)
	p.await("highwater standby promote --leave-out orders")
	p.commit("west", 3)
	page := p.page("fix/rewind-groups", anyLag, anyHolder, vary(`epoch-\d+`))
	page.Once("rewind-groups", shows("Moved billing"))
	page.Await("--describe", shows(`orders +0 +1 `))
	page.Once("--before", fails)
}

func (p *pair) expectOrders(want string) {
	p.t.Helper()
	got := p.run(fmt.Sprint("highwater console-consumer --topic orders --partition 0 --offset earliest --isolation-level read_committed 2>/dev/null --max-messages ", len(strings.Fields(want))))
	if strings.Join(strings.Fields(got), " ") != want {
		p.t.Errorf("orders has %q, want %q", got, want)
	}
}

// TestRecoverTransactions commits a transaction of which the standby has only the first record.
func TestRecoverTransactions(t *testing.T) {
	p := newPair(t, peer.Options{})
	producer, err := kgo.NewClient(kgo.SeedBrokers(p.east.Addr()), kgo.DisableClientMetrics(), kgo.DefaultProduceTopic("orders"),
		kgo.TransactionalID("t"), kgo.TransactionTimeout(10*time.Minute))
	p.check(err)
	defer producer.Close()
	write := func(value string) error { return producer.ProduceSync(t.Context(), kgo.StringRecord(value)).FirstErr() }
	p.check(cmp.Or(producer.BeginTransaction(), write("copied")))
	p.follow()
	p.nodes.Stop(p.west)
	p.check(cmp.Or(write("late"), producer.EndTransaction(t.Context(), kgo.TryCommit)))
	p.check(cmp.Or(producer.BeginTransaction(), write("aborted"), producer.EndTransaction(t.Context(), kgo.TryAbort)))
	p.check(cmp.Or(producer.BeginTransaction(), write("open")))
	p.nodes.Kill(p.east)
	p.nodes.Start(p.west)
	p.await("highwater standby promote")
	p.nodes.Start(p.east)
	p.await("highwater standby rejoin --bootstrap-server east:9092")
	p.run("highwater recover-records --write --topic orders --to-topic orders /var/lib/highwater/data " + p.west.Data())
	p.produce("west", "end")
	p.expectOrders("a b c copied late end")
}

func TestStandbyOfKafka(t *testing.T) {
	if testing.Short() {
		t.Skip("starts Kafka")
	}
	p := newPair(t, peer.Options{Software: peer.Kafka})
	page := p.guide("kafka")
	page.Once("follow")
	p.awaitCopy("west")
	page.Await("status", filled)
	page.Once("promote")
	page.Await("consumer-groups", shows(`orders +0 +1 `))
}
