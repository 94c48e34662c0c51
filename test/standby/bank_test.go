//go:build integration

package standby

import (
	"flag"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var rounds = flag.Int("rounds", 1, "how many switches, and how many promotions, TestBank makes")

// TestBank moves money with a chain of two exactly-once Streams applications, while a share group
// reads the transfers. None of them is restarted.
func TestBank(t *testing.T) {
	t.Parallel()
	runBank(t, *rounds)
}

func TestBankWithOldTransactions(t *testing.T) {
	onlyInCampaign(t)
	runBank(t, 1, oldTransactions...)
}

// TestMissedSwitch pauses the applications during a switch. When they go on, the only brokers that
// they know can't reach the new primary.
func TestMissedSwitch(t *testing.T) {
	onlyInCampaign(t)
	r, java, _ := startBank(t)
	must.Succeed(t, java.Signal(syscall.SIGSTOP))
	r.switchOver()
	for _, l := range r.links[r.primary] {
		l.down.Store(true)
	}
	must.Succeed(t, java.Signal(syscall.SIGCONT))
	r.awaitProgress() // these records may be from before the switch
	r.awaitProgress()
}

func bankOptions(formatArgs ...string) peer.Options {
	return peer.Options{FormatArgs: formatArgs, Properties: []string{
		"default.replication.factor=2", "share.coordinator.state.topic.num.partitions=4", "group.streams.initial.rebalance.delay.ms=0",
		"group.streams.min.heartbeat.interval.ms=500", "group.streams.heartbeat.interval.ms=500",
		"group.share.min.heartbeat.interval.ms=500", "group.share.heartbeat.interval.ms=500",
	}}
}

func startBank(t *testing.T, formatArgs ...string) (r *regions, java *os.Process, stopTransfers func()) {
	r = newRegions(t, bankOptions(formatArgs...))
	java, stopTransfers = r.openBank("bootstrap.servers=" + r.servers())
	return r, java, stopTransfers
}

// openBank starts the applications with some properties, and their input.
func (r *regions) openBank(properties ...string) (java *os.Process, stopTransfers func()) {
	for _, topic := range []string{"transfers", "debits", "credits"} {
		r.primary.Create(topic, partitions)
	}
	r.primary.Run("configs --alter --group audit --add-config share.auto.offset.reset=earliest", 0)
	r.awaited = []string{"audit"}
	r.watch("credits")
	// Streams deletes what it has read from a repartition topic. A promotion must bring that back.
	bank, err := peer.Java("clients/Bank.java", append(properties, "state.dir="+r.t.TempDir(), "repartition.purge.interval.ms=100",
		"transaction.timeout.ms=60000")...) // as with Kafka, Streams shuts down if a commit comes later
	r.launch(bank, err)
	stopTransfers = r.feed("transfers", func(n int) *kgo.Record {
		from := fmt.Sprint("payer", n%7)
		return kgo.KeyStringRecord(from, fmt.Sprintf("%d %s payee%d %d", n, from, n%5, 1+n%97))
	})
	r.awaitProgress()
	return bank.Process, stopTransfers
}

func runBank(t *testing.T, rounds int, formatArgs ...string) {
	r, _, stop := startBank(t, formatArgs...)
	for i := range rounds {
		if i > 0 {
			r.purgeByHand()
		}
		r.switchOver()
		t.Logf("switch %d: the applications went on after %s", i+1, r.awaitProgress())
		r.losePrimary(r.progress)
		r.promote()
		t.Logf("promotion %d: the applications went on after %s", i+1, r.awaitProgress())
		r.rejoin()
	}
	stop()
	r.checkBank()
}

// purgeByHand deletes what Streams has read from its repartition topic, until a switch is safe.
// Streams may not do so for ten minutes after a promotion, and the old primary has deleted more.
func (r *regions) purgeByHand() {
	admin := kadm.NewClient(r.primary.Client())
	wait.For(r.t, "a safe switch", func() error {
		read, err := admin.FetchOffsets(r.t.Context(), "credit")
		if err != nil {
			return err
		}
		read.KeepFunc(func(o kadm.OffsetResponse) bool { return strings.HasSuffix(o.Topic, "-repartition") && o.At >= 0 })
		if _, err := admin.DeleteRecords(r.t.Context(), read.Offsets()); err != nil {
			return err
		}
		_, err = peer.Check(r.standby.Command("standby switch --dry-run"), 0)
		return err
	})
}

func (r *regions) checkBank() {
	transfers := r.primary.Values("transfers")
	debited := r.checkLedger("debits", transfers, 1, -1)
	credited := r.checkLedger("credits", transfers, 2, +1)
	if debited+credited != 0 {
		r.t.Errorf("the total has changed by %d", debited+credited)
	}
	r.t.Logf("%d transfers have moved %d; the share group got %d of them again", len(transfers), credited, r.awaitAll("audit", transfers))
}

// checkLedger checks that a topic has each transfer once, and that each balance follows from the
// one before. It returns the sum of the last balances.
func (r *regions) checkLedger(topic string, transfers []string, accountField, sign int) (total int) {
	var balances map[string]int
	wait.For(r.t, topic, func() error {
		var booked []string
		balances = map[string]int{}
		for _, entry := range r.primary.Values(topic) {
			fields := strings.Fields(entry)
			amount, _ := strconv.Atoi(fields[3]) // a wrong one is no transfer
			account := fields[accountField]
			balances[account] += sign * amount
			if fields[len(fields)-1] != strconv.Itoa(balances[account]) {
				return wait.Final(fmt.Errorf("the balance in %q should be %d", entry, balances[account]))
			}
			booked = append(booked, strings.Join(fields[:4], " "))
		}
		return compare(booked, transfers).exactlyOnce()
	})
	for _, balance := range balances {
		total += balance
	}
	return total
}
