//go:build integration

package takeover

import (
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/test/peer"
)

func TestMain(m *testing.M) {
	code := m.Run()
	if j, err := jvm(); err == nil {
		j.Close()
	}
	os.Exit(code)
}

// quiet disables the cleaner and retention, to prevent a node from changing the data while the
// tests compare it.
var quiet = append([]string{"log.cleaner.enable=false"}, noRetention...)

var noRetention = []string{"log.retention.check.interval.ms=3600000", "log.initial.task.delay.ms=3600000"}

// alone allows a single node to create Kafka's internal topics.
var alone = []string{"transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1", "offsets.topic.replication.factor=1"}

// trimmedWhole is a topic whose log start offset is in a segment that has no records left. Kafka
// then can't find any record by timestamp, although there is one in the next segment. Highwater
// finds it. The tests therefore write nothing to this topic.
const trimmedWhole = "trimmed-all"

// served lists the sections of admin.json that Highwater supports.
var served = []string{"cluster", "quorum", "topics", "features"}

// kept lists the sections that only Kafka supports. Highwater must preserve their data.
var kept = []string{"quotas", "scram", "acls"}

// kafkas describes a directory written by Kafka.
type kafkas struct {
	name, expect string
	version      string // of the Kafka that takes back the directory; empty means the default
	// own is set if expect comes from a release of Kafka that returns a different epoch for the
	// newest timestamp. See ignoreNewestEpoch.
	own   bool
	clean bool // Kafka was stopped cleanly
	shell bool // expect contains a folder metadata-shell
}

var fromKafka = []kafkas{
	{"single-4.4", "single-4.4.expect", "", false, true, true},
	{"single-4.4-unclean", "single-4.4-unclean.expect", "", false, false, false},
	{"single-4.4-torn", "single-4.4-torn.expect", "", false, false, false},
	{"jbod-4.4", "jbod-4.4.expect", "", false, true, false},
	{"3.9.2-single", "3.9.2-single.expect/4.4", "", false, true, false},
	{"3.3.2-single", "3.3.2-single.expect/own", "3.3.2", true, true, false},
	{"3.9.2-migrated", "3.9.2-migrated.expect/own", "3.9.2", false, true, false},
}

// complaints returns the complaints of Kafka's dump-log about the directory as Kafka left it. After
// a kill it returns nothing, because a kill leaves indexes that are partly zeros, and dump-log
// stops at those.
func (k kafkas) complaints(t *testing.T, d *directory) map[string]bool {
	t.Helper()
	if !k.clean {
		return nil
	}
	return d.complaints(t)
}

// comparable removes the parts of the answers where the Kafka release that takes back the directory
// differs from Highwater.
func (k kafkas) comparable(all ...*answers) {
	if k.own {
		ignoreNewestEpoch(all...)
	}
	if strings.HasPrefix(k.version, "3.") {
		ignoreTimes("v0-", all...)
	}
}

// TestTakeOver makes Highwater take over each of Kafka's directories and then hands it back to
// Kafka. It does so twice: after a clean stop and after a kill. Each directory belongs to a single
// node, except for the migrated cluster, which has a separate controller.
func TestTakeOver(t *testing.T) {
	for _, c := range fromKafka {
		t.Run(c.name, func(t *testing.T) {
			if testing.Short() && slices.Contains([]string{"single-4.4-unclean", "3.9.2-single"}, c.name) {
				t.Skip("-short: the torn and the migrated directory are the harder cases")
			}
			t.Parallel()
			d := unpack(t, c.name, false)
			r := rand.New(rand.NewPCG(1, 2))
			want := expected(t, c.expect)
			properties := slices.Concat(quiet, alone)
			wrong := c.complaints(t, d)

			// Highwater should find everything that Kafka found.
			n := d.start(t, peer.Highwater, "", properties...)
			found := d.ask(t, n)
			sameRecords(t, want, found)
			if c.own {
				ignoreNewestEpoch(want, found)
			}
			sameOffsets(t, want, found, true)
			sameAdmin(t, want, found, served...)
			sameConfigs(t, want, found, "TOPIC", "BROKER")
			if !c.own { // an old release describes groups differently
				keepsGroups(t, want, found)
			}
			// Highwater writes and stops cleanly.
			written := load(t, n, r, "first", true, trimmedWhole)
			state := d.ask(t, n)
			extended(t, found, state, written)
			d.stop(t)
			d.noComplaints(t, c.clean)
			d.sound(t, wrong)
			if c.shell {
				d.homes[1].keepsImage(t, c.expect)
			}

			// Kafka should find everything that Highwater left and then writes.
			n = d.start(t, peer.Kafka, c.version, properties...)
			back := d.ask(t, n)
			sameRecords(t, state, back)
			c.comparable(state, back)
			sameOffsets(t, state, back, false)
			sameAdmin(t, state, back, served...)
			sameConfigs(t, state, back, "TOPIC", "BROKER")
			sameConfigs(t, want, back, "GROUP", "CLIENT_METRICS")
			sameAdmin(t, want, back, kept...)
			keepsGroups(t, want, back)
			written = load(t, n, r, "second", true, trimmedWhole)
			state = d.ask(t, n)
			extended(t, back, state, written)
			d.stop(t)
			d.noComplaints(t, true)

			// Highwater starts again and is killed this time.
			n = d.start(t, peer.Highwater, "", properties...)
			found = d.ask(t, n)
			sameRecords(t, state, found)
			c.comparable(state, found)
			sameOffsets(t, state, found, false)
			sameAdmin(t, state, found, served...)
			sameConfigs(t, state, found, "TOPIC", "BROKER")
			// Don't delete records here. As in Kafka, a new log start offset survives a kill only
			// if it was checkpointed.
			written = load(t, n, r, "third", false, trimmedWhole)
			state = d.ask(t, n)
			extended(t, found, state, written)
			d.kill(t)
			d.noComplaints(t, true)

			// Kafka recovers the directory.
			n = d.start(t, peer.Kafka, c.version, properties...)
			back = d.ask(t, n)
			sameRecords(t, state, back)
			c.comparable(state, back)
			sameOffsets(t, state, back, false)
			sameAdmin(t, state, back, served...)
			sameConfigs(t, want, back, "GROUP", "CLIENT_METRICS")
			sameAdmin(t, want, back, kept...)
			keepsGroups(t, want, back)
			d.stop(t)
			d.noComplaints(t, false)

			// Highwater takes over again.
			n = d.start(t, peer.Highwater, "", properties...)
			found = d.ask(t, n)
			sameRecords(t, state, found)
			d.stop(t)
			d.noComplaints(t, true)
			d.sound(t, wrong)
			d.readByShell(t, found)
		})
	}
}

// ignoreTimes removes the offsets found by timestamp for topics whose message.format.version is
// below 0.10. Kafka 3 respects that setting and finds nothing. Kafka 4 and Highwater find the later
// records in format 2.
func ignoreTimes(topics string, all ...*answers) {
	for _, a := range all {
		for name, o := range a.offsets {
			if strings.HasPrefix(name, topics) {
				o.AtOrAfter = nil
				a.offsets[name] = o
			}
		}
	}
}

// ignoreNewestEpoch removes the epoch from the results for maxTimestamp. Before about 3.4, Kafka
// returned the partition's current epoch there.
func ignoreNewestEpoch(all ...*answers) {
	for _, a := range all {
		for name, o := range a.offsets {
			if s, ok := o.MaxTimestamp.([]any); ok {
				o.MaxTimestamp = s[:2]
				a.offsets[name] = o
			}
		}
	}
}
