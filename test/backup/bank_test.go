//go:build integration

package backup

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var bankPoints = flag.Int("points", 1, "how many points of each source TestBank restores")

// TestBank moves money with a chain of two exactly-once Streams applications, while a backup runs.
// Each point is restored into a new cluster, where they go on without their local state.
func TestBank(t *testing.T) {
	t.Parallel()
	for _, software := range []peer.Software{peer.Highwater, peer.Kafka} {
		for _, protocol := range []string{"2", "1"} {
			t.Run(fmt.Sprint(software, "-v", protocol), func(t *testing.T) {
				if testing.Short() && (software != peer.Highwater || protocol != "2") {
					t.Skip("make backup runs it")
				}
				store := newStore(t)
				for _, point := range backUpBank(t, store, peer.Options{Software: software, FormatArgs: []string{"--feature", "transaction.version=" + protocol}}) {
					t.Run("point", func(t *testing.T) {
						t.Parallel()
						restoreBank(t, store, point)
					})
				}
			})
		}
	}
}

var quickGroups = []string{
	"group.initial.rebalance.delay.ms=0", "group.streams.initial.rebalance.delay.ms=0",
	"group.streams.min.heartbeat.interval.ms=500", "group.streams.heartbeat.interval.ms=500",
}

// bankPoint is a point, and the number of credits that were committed before it began.
type bankPoint struct {
	id      string
	credits int
}

func backUpBank(t *testing.T, store string, o peer.Options) (points []bankPoint) {
	o.Properties = quickGroups
	s := startSite(t, 1, o)
	defer s.Kill()
	for _, topic := range []string{"transfers", "debits", "credits"} {
		s.create(topic, 3)
	}
	defer launch(t, s.Command("backup run --interval 500ms"+store)).end(os.Kill)
	defer s.startBank().end(os.Kill)
	defer s.feedTransfers("old")()
	credits := 0
	for range *bankPoints {
		before := credits
		wait.Until(t, "more credits", func() bool { credits = len(s.Values("credits")); return credits > before })
		next := len(pointsOf(t, store)) + 1 // the one before it may have begun already
		wait.Until(t, "two more points", func() bool { return len(pointsOf(t, store)) > next })
		points = append(points, bankPoint{pointsOf(t, store)[next], credits})
	}
	return points
}

func restoreBank(t *testing.T, store string, point bankPoint) {
	s := startSite(t, 1, peer.Options{Properties: quickGroups})
	if out := s.Run("backup restore --yes --point "+point.id+store, 0); strings.Contains(out, "torn") || strings.Contains(out, "behind") {
		t.Error(out)
	}
	transfers, debits, credits := s.Values("transfers"), s.ledger("debits"), s.ledger("credits")
	t.Logf("the point has %d transfers, %d debits and %d credits", len(transfers), len(debits.transfers), len(credits.transfers))
	must.Succeed(t, errors.Join(debits.booksOnly(transfers), credits.booksOnly(debits.transfers)))
	if len(credits.transfers) < point.credits {
		t.Fatalf("%d credits were committed before it", point.credits)
	}

	s.feedTransfers("new")()
	transfers = s.Values("transfers")
	bank := s.startBank()
	wait.For(t, "all transfers", func() error {
		if out := bank.output(); strings.Contains(out, " fatal ") || strings.Contains(out, `Exception in thread "main"`) {
			return wait.Final(errors.New("an application has failed"))
		}
		credits, debits = s.ledger("credits"), s.ledger("debits")
		if min(len(credits.transfers), len(debits.transfers)) < len(transfers) {
			return fmt.Errorf("%d transfers have %d debits and %d credits", len(transfers), len(debits.transfers), len(credits.transfers))
		}
		return nil
	})
	must.Succeed(t, errors.Join(debits.booksOnly(transfers), credits.booksOnly(transfers)))
	if debits.total+credits.total != 0 {
		t.Errorf("the total has changed by %d", debits.total+credits.total)
	}
}

func (s *site) startBank() *process {
	// Streams deletes what it has read from a repartition topic. A point must have the rest.
	bank, err := peer.Java("../standby/clients/Bank.java", "bootstrap.servers="+s.Servers(), "state.dir="+s.t.TempDir(),
		"repartition.purge.interval.ms=100", "transaction.timeout.ms=60000")
	must.Succeed(s.t, err)
	return launch(s.t, bank)
}

// feedTransfers writes 100 transfers a second until stop, at least one for each pair of accounts.
func (s *site) feedTransfers(series string) (stop func()) {
	const payers, payees = 7, 5
	c := s.Client(kgo.DefaultProduceTopic("transfers"))
	var feeding sync.WaitGroup
	var stopped atomic.Bool
	feeding.Go(func() {
		pace := time.Tick(10 * time.Millisecond)
		for n := 0; n < payers*payees || !stopped.Load(); n++ {
			<-pace
			from := fmt.Sprint("payer", n%payers)
			r := kgo.KeyStringRecord(from, fmt.Sprintf("%s%d %s payee%d %d", series, n, from, n%payees, 1+n%97))
			r.Partition = int32(n % payers % 3)
			if err := c.ProduceSync(s.Patient(), r).FirstErr(); err != nil {
				s.t.Error(err)
				return
			}
		}
	})
	return func() {
		stopped.Store(true)
		feeding.Wait()
	}
}

// ledger is the content of debits or credits.
type ledger struct {
	topic     string
	transfers []string
	total     int // of the accounts' last balances
}

// ledger checks that each balance follows from the one before.
func (s *site) ledger(topic string) ledger {
	l, balances := ledger{topic: topic}, map[string]int{}
	for _, r := range s.Committed(topic) {
		account, fields := string(r.Key), strings.Fields(string(r.Value))
		amount, err := strconv.Atoi(fields[3])
		must.Succeed(s.t, err)
		if topic == "debits" {
			amount = -amount
		}
		balances[account] += amount
		if fields[len(fields)-1] != strconv.Itoa(balances[account]) {
			s.t.Fatalf("in %s, the balance in %q should be %d", topic, r.Value, balances[account])
		}
		l.transfers, l.total = append(l.transfers, strings.Join(fields[:4], " ")), l.total+amount
	}
	return l
}

// booksOnly checks that the ledger has no transfer twice, and none that isn't in its input.
func (l ledger) booksOnly(input []string) error {
	unbooked := map[string]bool{}
	for _, transfer := range input {
		unbooked[transfer] = true
	}
	for _, transfer := range l.transfers {
		switch free, known := unbooked[transfer]; {
		case !known:
			return fmt.Errorf("%s has %q, but its input doesn't", l.topic, transfer)
		case !free:
			return fmt.Errorf("%s has %q twice", l.topic, transfer)
		}
		unbooked[transfer] = false
	}
	return nil
}
