//go:build integration

package standby

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// Each producer writes numbers to the topic of its name. All consumers read the feed.
const (
	feed       = "franz-idempotent"
	partitions = 2
)

func clients(roles ...string) (names []string) {
	for _, library := range []string{"java", "rdkafka", "franz"} {
		for _, role := range roles {
			names = append(names, library+"-"+role)
		}
	}
	return names
}

var producers, consumers = clients("idempotent", "transactional"), clients("classic", "consumer")

// load collects what running clients report.
type load struct {
	t       *testing.T
	awaited []string // the clients whose progress counts

	mu     sync.Mutex
	values map[string][]string // acknowledged or read, by client
	errors []string
	fatal  error
	// rebalanced has the consumers that have given their partitions up without losing them.
	rebalanced []string
}

func newLoad(t *testing.T) *load { return &load{t: t, values: map[string][]string{}} }

func (l *load) say(client, event, detail string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch event {
	case "ok":
		l.values[client] = append(l.values[client], detail)
	case "error":
		l.errors = append(l.errors, client+": "+detail)
	case "rebalanced":
		l.rebalanced = append(l.rebalanced, client)
	case "fatal":
		l.fatal = errors.New(client + " has ended: " + detail)
	}
}

func (l *load) seen() (map[string][]string, []string, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.values), l.errors, l.fatal
}

func (l *load) hasRebalanced(client string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Contains(l.rebalanced, client)
}

// startLoad starts twelve clients that list both clusters. With impatient, they have the settings
// of docs/operations/standby/applications.md.
func startLoad(a, b *site, impatient bool) *load {
	t := a.t
	l := newLoad(t)
	l.awaited = slices.Concat(producers, consumers)
	for _, name := range producers {
		a.Create(name, partitions)
	}
	seeds := alternate(a, b)
	servers := "bootstrap.servers=" + strings.Join(seeds, ",")
	java, rdkafka := []string{servers}, []string{"clients/clients.py", servers}
	franz := []kgo.Opt{kgo.SeedBrokers(seeds...), kgo.MetadataMinAge(time.Second), kgo.ProducerBatchCompression(kgo.NoCompression())}
	if impatient {
		both := []string{"socket.connection.setup.timeout.ms=1000", "metadata.recovery.rebootstrap.trigger.ms=5000"}
		java = slices.Concat(java, both, []string{"request.timeout.ms=1500", "socket.connection.setup.timeout.max.ms=1000"})
		rdkafka = slices.Concat(rdkafka, both, []string{"socket.timeout.ms=1500", "reconnect.backoff.max.ms=1000"})
		franz = append(franz, kgo.RequestTimeoutOverhead(250*time.Millisecond), kgo.DialTimeout(250*time.Millisecond), kgo.MetadataMaxAge(time.Second),
			kgo.ProduceRequestTimeout(1500*time.Millisecond), kgo.FetchMaxWait(500*time.Millisecond),
			kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }))
	}
	l.launch(peer.Java("clients/Clients.java", java...))
	python, err := peer.Python()
	l.launch(exec.Command(python, rdkafka...), err)

	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	run := func(name string, job func(string, *kgo.Client), o ...kgo.Opt) {
		c := a.Client(slices.Concat(franz, o, []kgo.Opt{kgo.DefaultProduceTopic(name), kgo.WithContext(t.Context())})...)
		running.Go(func() {
			for t.Context().Err() == nil {
				job(name, c)
			}
		})
	}
	reads := []kgo.Opt{kgo.ConsumeTopics(feed), kgo.AutoCommitInterval(500 * time.Millisecond)}
	run(feed, l.produce())
	run("franz-transactional", l.transact(), kgo.TransactionalID("franz"))
	run("franz-classic", l.consume, append(reads, kgo.ConsumerGroup("franz-classic"))...)
	run("franz-consumer", l.consume, append(reads, kgo.ConsumerGroup("franz-consumer"), kgo.ServerSideBalancer())...)
	l.awaitProgress()
	return l
}

func (l *load) launch(c *exec.Cmd, err error) (kill func()) {
	must.Succeed(l.t, err)
	out, err := c.StdoutPipe()
	must.Succeed(l.t, err)
	var log bytes.Buffer
	c.Stderr = &log
	must.Succeed(l.t, c.Start())
	kill = func() { _, _ = c.Process.Kill(), c.Wait() }
	l.t.Cleanup(func() {
		kill()
		if l.t.Failed() {
			l.t.Logf("%s ends with:\n%s", c.Path, log.Bytes()[max(0, log.Len()-3000):])
		}
	})
	go func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			if w := strings.SplitN(lines.Text(), " ", 3); len(w) == 3 {
				l.say(w[0], w[1], w[2])
			}
		}
	}()
	return kill
}

// numbers returns a source of twenty records a second.
func numbers() func() *kgo.Record {
	n, tick := 0, time.Tick(50*time.Millisecond)
	return func() *kgo.Record {
		<-tick
		n++
		return kgo.KeyStringRecord(fmt.Sprint(n), fmt.Sprintf("<%d>", n))
	}
}

func (l *load) result(name string, r *kgo.Record, err error) {
	if err != nil {
		l.say(name, "error", err.Error())
	} else {
		l.say(name, "ok", string(r.Value))
	}
}

func (l *load) produce() func(string, *kgo.Client) {
	next := numbers()
	return func(name string, c *kgo.Client) {
		c.Produce(l.t.Context(), next(), func(r *kgo.Record, err error) { l.result(name, r, err) })
	}
}

func (l *load) transact() func(string, *kgo.Client) {
	next, ctx := numbers(), l.t.Context()
	return func(name string, c *kgo.Client) {
		end := func(how kgo.TransactionEndTry) error {
			for {
				if err := c.EndTransaction(ctx, how); err == nil || ctx.Err() != nil || (errors.As(err, new(*kerr.Error)) && !kerr.IsRetriable(err)) {
					return err
				}
				next() // the outcome is unknown
			}
		}
		var sent []*kgo.Record
		err := c.BeginTransaction()
		for i := range 3 {
			sent = append(sent, next())
			if err == nil {
				err = c.ProduceSync(ctx, sent[i]).FirstErr()
			}
		}
		if err == nil {
			err = end(kgo.TryCommit)
		}
		if err != nil {
			l.result(name, nil, errors.Join(err, end(kgo.TryAbort)))
			return
		}
		for _, r := range sent {
			l.result(name, r, nil)
		}
	}
}

func (l *load) consume(name string, c *kgo.Client) {
	f := c.PollFetches(l.t.Context())
	f.EachError(func(_ string, _ int32, err error) { l.result(name, nil, err) })
	f.EachRecord(func(r *kgo.Record) { l.result(name, r, nil) })
}

// awaitProgress waits until each client has gone on, and returns how long the slowest took.
func (l *load) awaitProgress() string {
	l.t.Helper()
	before, _, _ := l.seen()
	var last []string
	took := wait.For(l.t, "progress of all clients", func() error {
		now, errs, fatal := l.seen()
		stuck := slices.DeleteFunc(slices.Clone(l.awaited), func(c string) bool { return len(now[c]) >= len(before[c])+6 })
		if fatal != nil {
			return wait.Final(fatal)
		} else if len(stuck) > 0 {
			last = stuck
			return fmt.Errorf("%v are stuck; the last errors: %q", stuck, errs[max(0, len(errs)-6):])
		}
		return nil
	})
	return fmt.Sprint(took.Round(100*time.Millisecond), last)
}

// verify checks that nothing is doubled, that each acknowledged value is committed or excused, and
// that the consumers read the whole feed.
func (l *load) verify(primary *site, excused func(producer, value string) bool) {
	l.t.Helper()
	acknowledged, _, _ := l.seen()
	for _, name := range producers {
		log := primary.read(name, partitions)
		for _, v := range acknowledged[name] {
			if n := log[v]; n > 1 || (n == 0 && !excused(name, v)) {
				l.t.Errorf("%s has %s %d times", name, v, n)
			}
		}
	}
	log := primary.read(feed, partitions)
	wait.For(l.t, "the consumers", func() error {
		read, _, _ := l.seen()
		for _, name := range consumers {
			missing := maps.Clone(log)
			for _, v := range read[name] {
				delete(missing, v)
			}
			if len(missing) > 0 {
				return fmt.Errorf("%s has not read %v", name, missing)
			}
		}
		return nil
	})
}
