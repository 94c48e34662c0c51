package liveness

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

type ids = []kafka.BrokerID

const silence = 1250 * time.Millisecond

// behavior is what another node does.
type behavior int

const (
	healthy behavior = iota // it sends and answers every 500 ms, like an idle node
	stalled                 // it only answers pings
	frozen
	exited // its connections are closed, and pings are refused
)

// world is one Machine among scripted nodes. Broker 1 leads, brokers 2 and 3 follow it, and broker
// 4 has no partitions. 9 is the active controller. Each broker's epoch is its id plus 100.
type world struct {
	t *testing.T
	*Machine
	clients    Clients
	now, began time.Time
	brokers    []Broker
	others     map[kafka.BrokerID]behavior
	reports    map[kafka.BrokerID]report
	unanswered []Event
	drive      drive

	pings     int
	sent      report
	suspects  []Suspect
	followers Followers
	said      []string
}

func newWorld(t *testing.T, id kafka.BrokerID, edit ...func(brokers []Broker)) *world {
	now := time.Unix(1_700_000_000, 0)
	w := &world{t: t, Machine: New(id, kafka.UUID{}, now), now: now, began: now, others: map[kafka.BrokerID]behavior{}, reports: map[kafka.BrokerID]report{}}
	for i, leaders := range []ids{{1}, {1}, {1}, nil} {
		w.brokers = append(w.brokers, Broker{ID: kafka.BrokerID(i + 1), Epoch: kafka.BrokerEpoch(i + 101), Silence: silence, Leaders: leaders})
	}
	for _, e := range edit {
		e(w.brokers)
	}
	w.SetBrokers(now, w.brokers)
	w.SetController(now, 9, id == 9)
	w.run(5 * time.Second)
	return w
}

// likeKafka takes the silence from brokers.
func likeKafka(which ...int) func([]Broker) {
	return func(brokers []Broker) {
		for _, id := range which {
			brokers[id-1].Silence = 0
		}
	}
}

func connection(id kafka.BrokerID, k Kind) string { return fmt.Sprint(id, "/", k) }

func (w *world) request(id kafka.BrokerID, k Kind) {
	w.Step(w.now, Event{Kind: k, Node: id, Epoch: 100 + kafka.BrokerEpoch(id), Conn: connection(id, k), Report: w.reports[id].encode()})
}

// traffic is what healthy nodes send twice a second.
func (w *world) traffic() {
	for _, l := range w.links {
		if w.others[l.ID] != healthy {
			continue
		}
		if l.governed {
			w.request(l.ID, MetadataFetch)
			w.request(l.ID, Heartbeat)
		}
		if l.follower {
			w.request(l.ID, ReplicaFetch)
		}
		if l.leader {
			w.Step(w.now, Event{Kind: LeaderAnswered, Node: l.ID})
		}
		if l.backer {
			w.Step(w.now, Event{Kind: MetadataAnswered, Node: l.ID, Sent: w.now.Add(-500 * time.Millisecond)})
		}
	}
}

func (w *world) run(d time.Duration) {
	for end := w.now.Add(d); w.now.Before(end); {
		w.now = w.now.Add(10 * time.Millisecond)
		if w.now.Sub(w.began)%(500*time.Millisecond) == 0 {
			w.traffic()
		}
		w.unanswered = slices.DeleteFunc(w.unanswered, func(e Event) bool {
			switch w.others[e.Node] {
			case healthy, stalled:
				e.Kind = PingAnswered
			case exited:
				e.Kind = PingRefused
			case frozen:
				e.Kind = PingUnclear
				if w.now.Sub(e.Sent) < PingTimeout {
					return false
				}
			}
			w.Step(w.now, e)
			return true
		})
		samples := w.drive.turn(w)
		if !w.now.Before(w.Deadline()) {
			w.drive.ticks++
			w.Step(w.now, Event{Kind: Tick, Samples: samples, Clients: w.clients})
		}
		w.take(w.Ready())
	}
}

func (w *world) take(r Ready) {
	w.drive.take(w, r)
	for _, id := range r.Ping {
		w.pings, w.unanswered = w.pings+1, append(w.unanswered, Event{Node: id, Sent: w.now})
	}
	if r.Report != nil {
		w.sent = decodeReport(r.Report)
	}
	if r.Suspects != nil {
		w.suspects = r.Suspects.Brokers
	}
	if r.Followers != nil {
		w.followers = *r.Followers
	}
	for _, v := range r.Verdicts {
		w.said = append(w.said, v.Kind.String())
	}
}

func (w *world) set(b behavior, nodes ...kafka.BrokerID) {
	for _, id := range nodes {
		w.others[id] = b
		if b != exited {
			continue
		}
		for _, k := range []Kind{Heartbeat, MetadataFetch, ReplicaFetch} {
			w.Step(w.now, Event{Kind: Closed, Conn: connection(id, k)})
		}
		if l := w.link(id); l.leader || l.backer {
			w.Step(w.now, Event{Kind: Disconnected, Node: id})
		}
	}
}

// partition is the one that broker 1 leads.
type partition struct {
	*world
	remain int
}

func (partition) MaximalISR() ids { return ids{1, 2, 3} }
func (p partition) SafeISR() int  { return p.remain }

func (p partition) FetchedAt(id kafka.BrokerID) time.Time { return p.link(id).fetched }

// witness lets brokers report on broker 1.
func (w *world) witness(f finding, brokers ...kafka.BrokerID) {
	for _, id := range brokers {
		w.reports[id] = report{w.reports[id].number + 1, []accusation{{1, 101, f}}}
		w.request(id, Heartbeat)
	}
}

// expect runs for a while, and compares the verdicts of that time.
func (w *world) expect(d time.Duration, want string) {
	w.t.Helper()
	w.run(d)
	if got := strings.Join(w.said, " "); got != want {
		w.t.Errorf("after %v: verdicts %q, want %q", w.now.Sub(w.began), got, want)
	}
	w.said = nil
}

// finds runs for a while, and compares the report on broker 1.
func (w *world) finds(d time.Duration, want finding) {
	w.t.Helper()
	w.run(d)
	if w.sent.on(&w.brokers[0]) != want {
		w.t.Errorf("after %v: report %v, want finding %d", w.now.Sub(w.began), w.sent.missed, want)
	}
}
