package lag

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/insight/arrival"
	"github.com/highwater/highwater/internal/kafka"
)

var now = time.Unix(1_800_000_000, 0)

const s = time.Second

// facts has one member, whose next record has waited for age.
func facts(age, standing time.Duration) (*Facts, *Position) {
	f := &Facts{Name: "g", Members: 1, ObservedFor: time.Hour, Positions: []Position{{
		TopicPartition: kafka.TopicPartition{Topic: "t"}, Offset: 10, Owner: &Client{"app\n", "10.0.0.1", "m"}, Progress: Progress{UnchangedFor: standing, Rate: 1},
		Log: &Log{Backlog: arrival.Backlog{End: 100, Unread: age > 0, Age: age, Rate: 2}},
	}}}
	return f, &f.Positions[0]
}

type change func(*Facts, *Position)

// cycles makes three members join, and each time one leave: the same, or else an older one.
func cycles(every time.Duration, same bool) change {
	return func(f *Facts, _ *Position) {
		for i := range time.Duration(3) {
			at := now.Add((i - 2) * every)
			f.Events = append(f.Events, Event{at.Add(-every / 2), Joined, Client{MemberID: fmt.Sprint(i, true)}, ""},
				Event{at, Left, Client{"app", "h", fmt.Sprint(i, same)}, "poll\x1b timeout"})
		}
	}
}

func empty(f *Facts, p *Position) { f.Members, p.Owner = 0, nil }

func TestJudge(t *testing.T) {
	f := func(age, standing time.Duration, cause Cause, text string, changes ...change) {
		t.Helper()
		in, p := facts(age, standing)
		for _, c := range changes {
			c(in, p)
		}
		g := Judge(now, in, false)
		if got := fmt.Sprint(g.Records, " ", g.Trend, " ", g.Explanation); g.Cause != cause || !strings.Contains(got, text) {
			t.Errorf("%s: %s\nwant %s: %s", g.Cause, got, cause, text)
		}
	}
	outsider := func(f *Facts, _ *Position) { f.NonMember, f.CommitTimes = &Client{ID: "own"}, CommitTimes{now} }
	checkpoints := func(f *Facts, _ *Position) { f.CommitTimes = CommitTimes{now, now.Add(-300 * s), now.Add(-601 * s)} }
	throttled := func(_ *Facts, p *Position) { p.Throttled = true }
	open := func(age time.Duration) change {
		return func(_ *Facts, p *Position) {
			p.Log.Transaction, p.TransactionalID = &arrival.Transaction{Producer: 7, First: 11, Age: age}, "pay"
		}
	}
	f(0, time.Hour, None, "0 steady Nothing")
	f(0, time.Hour, None, "Nothing", empty)
	f(s, time.Hour, None, "90")
	f(31*s, 30*s, None, "")
	f(290*s, 290*s, None, "", checkpoints)
	f(s, s, None, "", throttled)
	f(s, s, None, "", cycles(10*s, false))
	f(0, time.Hour, None, "", open(30*s))
	f(s, s, None, "", empty, outsider, func(_ *Facts, p *Position) { p.RecentlyFetched = true })

	f(s, s, NoMembers, "growing Nobody reads t-0 from offset 10", empty)
	f(s, s, NoMembers, "", empty, outsider)
	f(s, s, NoMembers, "No member subscribes to t", func(_ *Facts, p *Position) { p.Owner, p.Unsubscribed = nil, true })
	f(s, s, Rebalancing, `client "app" at h with the reason "poll\x1b timeout"`, cycles(10*s, true))
	f(s, 30*s, Rebalancing, "3 times", empty, cycles(10*s, true))
	f(s, s, NoMembers, "Nobody reads", empty, cycles(10*s, true))
	f(0, time.Hour, None, "Nothing", empty, cycles(10*s, true))
	f(900*s, 900*s, Rebalancing, "", cycles(300*s, true))
	f(s, s, Rebalancing, `waited for client "app\n"`, func(f *Facts, p *Position) { f.RebalanceAge, f.AwaitedMember = 50*s, p.Owner })
	f(0, 50*s, Transaction, `"pay" of producer 7 has blocked t-0 at offset 11 for 50s`, open(50*s))
	f(50*s, 50*s, Stuck, "offset 10 of t-0 for 50s")
	f(500*s, 500*s, Stuck, "", checkpoints)
	f(50*s, 50*s, Throttled, "quota", throttled)
	f(0, 0, Offline, "no leader", func(_ *Facts, p *Position) { p.Log, p.Leaderless = nil, true })
	f(50*s, 50*s, Offline, "damaged", func(_ *Facts, p *Position) { p.Log.Damaged = true })
	f(20*s, s, Slow, "90 unknown")
	f(35*s, s, Slow, "growing")
	f(35*s, s, Slow, "catches up in 30s", func(_ *Facts, p *Position) { p.Progress.Rate = 5 })
	f(90*s, 90*s, Slow, "add consumers", func(f *Facts, _ *Position) {
		_, moving := facts(80*s, s)
		f.Positions = append(f.Positions, *moving)
	})

	f(0, 0, Unknown, "because broker 2", func(_ *Facts, p *Position) { p.Log, p.LogError = nil, "broker 2" })
	f(0, 0, Unknown, "not known yet", func(_ *Facts, p *Position) { p.Log.Unexamined = true })
	f(50*s, 50*s, Unknown, "just ended", func(_ *Facts, p *Position) { p.Log.Released = true })
	f(50*s, 50*s, Unknown, "just started", func(f *Facts, p *Position) { f.Events = []Event{{At: now, Client: *p.Owner}} })
	resumed := func(ago time.Duration) change {
		return func(f *Facts, p *Position) { f.Events = []Event{{At: now.Add(-ago), Client: *p.Owner}} }
	}
	f(2*time.Hour, 2*time.Hour, Unknown, "just started", resumed(30*s))
	f(2*time.Hour, 2*time.Hour, Stuck, "", resumed(41*s))
	f(2*time.Hour, s, Slow, "", resumed(30*s))
	f(0, 0, Unknown, "not committed yet", func(f *Facts, _ *Position) { f.Positions = nil })
	f(0, 0, Unknown, "beyond the end", func(_ *Facts, p *Position) { p.Offset = 101 })
	f(0, 0, Unknown, "10 to 14 of t-0 are only in tiered storage", empty, func(_ *Facts, p *Position) { p.Log.Doubtful = 5 })
	f(20*s, time.Hour, Unknown, "how long", func(_ *Facts, p *Position) { p.Log.AtLeast = true })
	f(90*s, s, Unknown, "moved back", func(_ *Facts, p *Position) { p.Progress.MovedBack = true })
	f(20*s, s, Slow, "the trend isn't known yet")
	f(90*s, s, Slow, "at least 1m30s", func(_ *Facts, p *Position) { p.Log.AtLeast = true })
	f(s, s, NoMembers, "its commit expires in 1h0m", empty, func(_ *Facts, p *Position) { p.CommitExpires = new(time.Hour) })

	uncommitted := func(start kafka.Offset) change {
		return func(f *Facts, _ *Position) {
			_, p := facts(0, 0)
			p.Partition, p.Log.Start = 1, start
			f.Uncommitted = []Position{*p}
		}
	}
	f(0, 0, Unknown, "no commit in t-1", uncommitted(0))
	f(0, 0, None, "Nothing", uncommitted(100))
	f(50*s, 50*s, Stuck, "max.poll.records", uncommitted(0))
	f(50*s, 50*s, Stuck, "share.record.lock.duration.ms", func(f *Facts, _ *Position) { f.Type = "share" })
	f(50*s, 50*s, Stuck, "log of the partition's consumer", empty, outsider, func(_ *Facts, p *Position) { p.RecentlyFetched, p.MayBeOtherNonMember = true, true })
	noCommits := func(f *Facts, _ *Position) { f.Positions = nil }
	f(0, 0, Unknown, "no commits and no members", empty, noCommits)
	f(0, 0, Rebalancing, "3 times", empty, noCommits, cycles(300*s, true))
	f(0, 0, Unknown, "not committed yet", noCommits, cycles(300*s, false))
	f(0, 0, Unknown, "no commit in t-1", uncommitted(0), cycles(300*s, true)) // a job that finds nothing new
	f(90*s, s, Slow, "add consumers, or", uncommitted(0))
	f(0, 0, Unknown, "try highwater share-groups", func(f *Facts, p *Position) { f.Type, p.Log = "share", nil })
	restarted := func(_ *Facts, p *Position) { p.Log.Transaction.AtLeast = true }
	f(0, time.Hour, Unknown, "how long a transaction", open(15*s), restarted)
	f(0, time.Hour, Transaction, "for at least 45s", open(45*s), restarted)
	f(50*s, time.Hour, Stuck, "for at least 50s", func(_ *Facts, p *Position) { p.Log.AtLeast = true })
	f(s, s, NoMembers, `left 3s ago with the reason "poll timeout"`, empty, func(f *Facts, _ *Position) {
		f.Events = []Event{{At: now.Add(-3 * s), Kind: Left, Reason: "poll timeout"}}
	})
}

func TestSumsLeaveOutNoPartitionInSilence(t *testing.T) {
	in, p := facts(90*s, s)
	p.Partition = 1
	for _, topic := range []string{"t", "other"} {
		in.Uncommitted = append(in.Uncommitted, Position{TopicPartition: kafka.TopicPartition{Topic: topic}, Offset: kafka.NoOffset, Log: p.Log})
	}
	g := Judge(now, in, true)
	var got []string
	for _, topic := range g.Topics {
		for _, x := range topic.Partitions {
			got = append(got, fmt.Sprintln(topic.Name, topic.Partial, x.Partition, x.Offset, x.Cause))
		}
	}
	want := "other true 0 -1 unknown\nt true 0 -1 unknown\nt true 1 10 slow\n"
	if !g.Partial || g.Records != 90 || g.Cause != Slow || strings.Join(got, "") != want {
		t.Errorf("%+v", g)
	}
}

func TestExpires(t *testing.T) {
	f := func(r Retention, bytesPerSecond float64, want string) {
		t.Helper()
		if got := fmt.Sprint(r.Expires(now, now.Add(-10*s).UnixMilli(), 400, bytesPerSecond)); got != want {
			t.Errorf("%+v: %s, want %s", r, got, want)
		}
	}
	f(Retention{60 * s, -1}, 100, "50s")
	f(Retention{s, -1}, 100, "0s")
	f(Retention{60 * s, 1000}, 100, "6s")
	f(Retention{-1, 1000}, 0, "<nil>")
	f(Retention{-1, 400}, 0, "0s")
	f(Retention{1<<63 - 1, 1<<63 - 1}, 1, "<nil>")
}
