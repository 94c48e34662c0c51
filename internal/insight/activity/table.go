package activity

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// Table has the clients of a node. The zero value is ready to use.
//
//  1. A client, and each thing that it uses, is forgotten Retention after its last request.
//  2. Above maxTableBytes, the least busy clients are dropped.
//  3. One client can't take more than maxClientBytes.
//
// Reports say when the last two rules have lost something.
type Table struct {
	entries []*entry
	byKey   map[Key]*entry
	size    int           // the sum of the entries' sizes
	fullEnd time.Duration // until then, clients may be missing because of rule 2
	log     logBudget
}

// Retention is how long a client shows after its last request.
const Retention = time.Hour

const (
	maxTableBytes  = 16_000_000
	maxClientBytes = 1_000_000 // about 5,000 topics
	entryBytes     = 580       // with its share of entries and byKey; TestMillionClients checks it
)

type entry struct {
	Sender
	counts  [counters]counter
	latest  latest
	uses    uses
	fullEnd time.Duration // until then, uses may be missing because of rule 3

	unlogged      *Notice
	noticed       bool // it has had a Notice that it is served
	noticeRefused bool // it has had a Notice that it is refused
}

func (e *entry) size() int {
	n := entryBytes + e.uses.size() + textBytes(e.User) + textBytes(e.ClientID) + textBytes(e.Software) + textBytes(e.SoftwareVersion)
	if e.unlogged != nil {
		n += noticeBytes + textBytes(e.unlogged.Text)
	}
	return n
}

// Take moves a tally into the table, and empties it.
func (t *Table) Take(now time.Duration, from *Tally) {
	t.change(now, &from.Sender, func(e *entry) {
		for i, n := range from.counts {
			e.counts[i].add(from.latest.request, n)
		}
		e.latest.merge(from.latest)
		for i := range from.uses.list {
			e.addUse(&from.uses.list[i])
		}
	})
	from.counts, from.latest = counts{}, latest{request: from.latest.request}
	from.uses.reset()
}

func (e *entry) addUse(from *use) {
	u := e.uses.find(&from.subject)
	if u == nil {
		if e.uses.size() >= maxClientBytes {
			e.fullEnd = from.last + Retention
			return
		}
		u = e.uses.add(subject{strings.Clone(from.name), from.kind, from.version})
	}
	u.bytes.add(from.last, from.bytes.total)
	u.last = max(u.last, from.last)
}

// change applies f to a client's entry, which it creates if necessary.
func (t *Table) change(now time.Duration, s *Sender, f func(*entry)) {
	key := s.Key.Short()
	e := t.byKey[key]
	if e == nil {
		e = &entry{Sender: Sender{Key: key}}
		t.insert(e)
	}
	t.size -= e.size()
	e.Listener, e.Broker = s.Listener, e.Broker || s.Broker
	if s.Software != "" { // some clients name it on only one of their connections
		e.Software, e.SoftwareVersion = Shorten(s.Software), Shorten(s.SoftwareVersion)
	}
	f(e)
	t.size += e.size()
	if t.size > maxTableBytes {
		t.dropLeastBusy(now)
	}
}

func (t *Table) insert(e *entry) {
	if t.byKey == nil {
		t.byKey = map[Key]*entry{}
	}
	t.entries, t.byKey[e.Key] = append(t.entries, e), e
	t.size += e.size()
}

// dropLeastBusy frees a quarter of the table at once. That spreads the cost of sorting, and gives
// a new client time to show that it is busy.
func (t *Table) dropLeastBusy(now time.Duration) {
	type ranked struct {
		load float64
		last time.Duration
		*entry
	}
	all := make([]ranked, len(t.entries))
	for i, e := range t.entries {
		bytes := e.counts[bytesIn].perSecond(now) + e.counts[bytesOut].perSecond(now)
		all[i] = ranked{load(bytes, e.counts[requests].perSecond(now)), e.latest.request, e}
	}
	slices.SortFunc(all, func(a, b ranked) int { return cmp.Or(cmp.Compare(b.load, a.load), cmp.Compare(b.last, a.last)) })
	t.entries, t.byKey, t.size, t.fullEnd = nil, make(map[Key]*entry, len(all)), 0, now+Retention
	for _, r := range all {
		if t.size < maxTableBytes/4*3 {
			t.insert(r.entry)
		}
	}
}

// requestCost is the number of bytes that take about as much CPU as one request. It is a guess.
const requestCost = 10_000

// load says how busy a client is.
func load(bytes, requests float64) float64 { return bytes + requestCost*requests }

// Expire applies Retention. A client stays until its Notice has been taken.
func (t *Table) Expire(now time.Duration) {
	for _, e := range t.entries {
		t.size -= e.uses.size()
		e.uses.expire(now - Retention)
		t.size += e.uses.size()
	}
	gone := func(e *entry) bool { return e.latest.request < now-Retention && e.unlogged == nil }
	if kept := slices.DeleteFunc(t.entries, gone); len(kept) < len(t.entries) {
		t.entries, t.byKey, t.size = nil, nil, 0 // a map never shrinks
		for _, e := range kept {
			t.insert(e)
		}
	}
}

// Len returns the number of clients.
func (t *Table) Len() int { return len(t.entries) }
