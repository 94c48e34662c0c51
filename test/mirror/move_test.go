//go:build integration

package mirror

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var roundTrips = flag.Int("round-trips", 1, "how often TestMoves moves the consumers to the other cluster and back")

// TestMoves moves two groups to B and back with highwater mirror switch, under load. They must get
// every record, and no more records twice than the tool has announced.
func TestMoves(t *testing.T) {
	t.Parallel()
	t.Run("consumers", func(t *testing.T) {
		t.Parallel()
		inBothModes(t, func(t *testing.T, m mode) { moves(newBed(t, m, 1, "sync.group.offsets.enabled=false"), false) })
	})
	t.Run("producers too", func(t *testing.T) {
		t.Parallel()
		inBothModes(t, func(t *testing.T, m mode) { moves(newBed(t, m, 1, "B->A.enabled=true"), true) })
	})
}

func moves(b *bed, producersToo bool) {
	t := b.t
	b.a.createTopic(orders, partitions)
	links := []*link{b.link(b.a, orders, b.b, "A."+orders)}
	if producersToo {
		b.b.createTopic(orders, partitions)
		links = append(links, b.link(b.b, orders, b.a, "B."+orders))
	}
	// On each cluster, the applications read the originals and the copies that it has.
	var originals []*side
	topics := map[*cluster][]*side{}
	for _, l := range links {
		original := newSide(l.source.cluster, orders, true)
		originals = append(originals, original)
		topics[original.cluster] = append(topics[original.cluster], original)
		topics[l.copy.cluster] = append(topics[l.copy.cluster], l.copy)
	}
	apps := []*application{
		{group: "classic", read: map[string]int{}},
		{group: "consumer", read: map[string]int{}, options: []kgo.Opt{kgo.ServerSideBalancer(), kgo.Balancers(kgo.StickyBalancer())}},
	}
	b.startMirror()
	stopLoad, busy := b.a.load(), links[0]
	var took []time.Duration
	var announced map[string]int
	allAnnounced, allTwice := 0, 0
	for stay, here, there := 0, b.a, b.b; ; stay, here, there = stay+1, there, here {
		busy.awaitProgress()
		var stops []func() int
		for _, app := range apps {
			stops = append(stops, app.consume(stay, here, topics[here]))
		}
		final := stay == 2**roundTrips
		if final {
			stopLoad()
		}
		var written []entry
		for _, original := range originals {
			for _, entries := range original.now() {
				written = append(written, entries...)
			}
		}
		for _, l := range links {
			l.awaitCopy()
		}
		for _, app := range apps {
			app.awaitEnd(topics[here])
		}
		if producersToo && !final {
			stopLoad()
			stopLoad, busy = there.load(), links[(stay+1)%2]
		}
		for i, app := range apps {
			twice := stops[i]()
			// The tool counts offsets, and some of those are markers or aborted records.
			if a := announced[app.group]; twice > a || a > twice+lagMax*partitions*len(links) {
				t.Errorf("after move %d, %s has read %d records again, but %d were announced", stay, app.group, twice, a)
			}
			allAnnounced, allTwice = allAnnounced+announced[app.group], allTwice+twice
			for _, e := range written {
				if _, ok := app.read[e.content]; !ok {
					t.Fatalf("after move %d, %s has skipped offset %d (%s)", stay, app.group, e.offset, e.content)
				}
			}
		}
		if final {
			break
		}
		busy.awaitProgress() // the groups are behind when they move
		begin := time.Now()
		announced = b.switchGroups(here, there, apps)
		took = append(took, time.Since(begin))
	}
	for _, l := range links {
		l.verify()
	}
	t.Logf("%d moves of %d groups; %d records read twice, %d announced; a switch took: %s", len(took), len(apps), allTwice, allAnnounced, spread(took))
}

// switchGroups runs highwater mirror switch, and returns how many records each group will read
// twice according to it.
func (b *bed) switchGroups(from, to *cluster, apps []*application) map[string]int {
	b.t.Helper()
	args := []string{"switch", b.file(), "--from", from.alias, "--to", to.alias, "--yes", "--json"}
	for _, app := range apps {
		args = append(args, "--group", app.group)
	}
	command := peer.Tool(peer.Highwater, "mirror", args...)
	var stderr strings.Builder
	command.Stderr = &stderr
	out, err := command.Output()
	var report struct {
		Groups []struct {
			Group     string
			ReadTwice int
		}
	}
	if err != nil || json.Unmarshal(out, &report) != nil || len(report.Groups) != len(apps) {
		b.t.Fatalf("mirror %s: %v\n%s%s", strings.Join(args, " "), err, out, stderr.String())
	}
	twice := map[string]int{}
	for _, g := range report.Groups {
		twice[g.Group] = g.ReadTwice
	}
	return twice
}

// application is a group with one member, which commits exactly what it has read.
type application struct {
	group   string
	options []kgo.Opt
	read    map[string]int // for each record's content, the last stay in which it was read
}

// consume reads topics on a cluster until stop is called. Only then may others use a.read. stop
// returns the number of records that the group had already read in an earlier stay.
func (a *application) consume(stay int, c *cluster, topics []*side) (stop func() (twice int)) {
	t := c.t
	t.Helper()
	var names []string
	for _, s := range topics {
		s.now() // waits until the topic exists
		names = append(names, s.topic)
	}
	client, err := c.NewClient(slices.Concat(a.options, []kgo.Opt{kgo.ConsumerGroup(a.group), kgo.ConsumeTopics(names...), kgo.DisableAutoCommit(),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchMaxWait(200 * time.Millisecond)})...)
	must.Succeed(t, err)
	leave := sync.OnceFunc(client.Close)
	t.Cleanup(leave)
	twice := 0
	stopPolls := repeat(t, 20*time.Millisecond, func() {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		client.PollRecords(ctx, 25).EachRecord(func(r *kgo.Record) {
			if before, ok := a.read[content(r)]; ok && before < stay {
				twice++
			}
			a.read[content(r)] = stay
		})
		client.CommitUncommittedOffsets(t.Context()) // if it fails, a later one makes up for it
	})
	return func() int {
		t.Helper()
		stopPolls()
		wait.For(t, "the last commit of "+a.group, func() error { return client.CommitUncommittedOffsets(t.Context()) })
		leave()
		return twice
	}
}

// awaitEnd waits until the group is past all records that the topics have now.
func (a *application) awaitEnd(topics []*side) {
	for _, s := range topics {
		t, log := s.cluster.t, s.now()
		t.Helper()
		wait.For(t, a.group+" to read "+s.topic, func() error {
			offsets, err := s.cluster.admin.FetchOffsets(t.Context(), a.group)
			for p, entries := range log {
				if o, _ := offsets.Lookup(s.topic, p); err == nil && below(entries, o.At) < len(entries) {
					return fmt.Errorf("it is at offset %d of partition %d", o.At, p)
				}
			}
			return err
		})
	}
}
