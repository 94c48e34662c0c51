package liveness

// This file tells a busy disk from a broken one. Both keep clients waiting. But the load of a busy
// one follows its leaders, so moving them only makes the next disk slow.
//
//  1. A slow disk that moves many bytes is busy, unless another broker's disk is far faster under
//     about the same load. An idle disk proves nothing.
//  2. It is also busy if another broker's disk was lately bypassed at about that load, and became
//     well. The trouble has then moved here.
//  3. The load may be unknown, or consist of small calls. So after a few such bypasses on different
//     brokers, every slow disk counts as busy for a while.
//  4. A disk that hangs is never busy. Reads don't excuse hanging writes, because a frozen file
//     system can still be read.
//
// A busy directory is described as impaired, so that the others send their loads and nothing moves
// to it. But it isn't described as slow, so no controller bypasses it.

import (
	"slices"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

// These values are guesses.
const (
	// leastLoad is the fewest bytes per second that can saturate a healthy volume.
	leastLoad = 2 << 20
	// The load is the average of the last one or two loadWindows.
	loadWindow = 1500 * time.Millisecond
	// longestBusyWait is how long a loaded disk that still writes may end no call of clients.
	longestBusyWait = 10 * time.Second
	// maxBypasses within the time relapse are a circle.
	maxBypasses = 3
)

// loadMeter turns a counter of bytes into a rate.
type loadMeter struct {
	from, middle, last reading
	moved              time.Time // when the counter last changed
}

type reading struct {
	at    time.Time
	bytes uint64
}

func (l *loadMeter) add(now time.Time, bytes uint64) {
	sameCounter := l.last.bytes > 0 && bytes >= l.last.bytes
	if bytes != l.last.bytes {
		l.moved = now
	}
	l.last = reading{now, bytes}
	switch {
	case !sameCounter:
		l.restart()
	case now.Sub(l.middle.at) >= loadWindow:
		l.from, l.middle = l.middle, l.last
	}
}

// restart forgets the load before the last reading.
func (l *loadMeter) restart() { l.from, l.middle = l.last, l.last }

// rate returns bytes per second. It is 0 for a disk that has stopped.
func (l *loadMeter) rate() int64 {
	elapsed := l.last.at.Sub(l.from.at)
	if elapsed <= 0 || l.last.at.Sub(l.moved) >= round {
		return 0
	}
	return int64(float64(l.last.bytes-l.from.bytes) / elapsed.Seconds())
}

// reaches reports whether a load is about as high as another one, or higher.
func reaches(load, other int64) bool { return 3*load >= 2*other }

// bypass is a time in which a broker has let others take over from a slow directory.
type bypass struct {
	broker kafka.BrokerID
	load   int64     // when it began
	ended  time.Time // zero while it lasts
}

// trackBypasses remembers the bypasses in the cluster until the time relapse after their end.
func (m *Machine) trackBypasses(now time.Time) {
	m.bypasses = slices.DeleteFunc(m.bypasses, func(b bypass) bool {
		if !b.ended.IsZero() {
			return now.Sub(b.ended) > relapse
		}
		l := m.link(b.broker)
		return b.broker != m.self.ID && (l == nil || l.Fenced) // it has stopped, and not recovered
	})
	m.trackBypass(now, m.self.ID, m.own.Disks)
	for _, l := range m.links {
		m.trackBypass(now, l.ID, l.disks.Disks)
	}
}

func (m *Machine) trackBypass(now time.Time, broker kafka.BrokerID, disks Disks) {
	lasting := slices.IndexFunc(m.bypasses, func(b bypass) bool { return b.broker == broker && b.ended.IsZero() })
	bypassed := slices.IndexFunc(disks.Dirs, func(d Disk) bool { return d.Slow && d.HasBetterPeer })
	switch {
	case lasting < 0 && bypassed >= 0:
		m.bypasses = append(m.bypasses, bypass{broker: broker, load: disks.Dirs[bypassed].Load})
	case lasting >= 0 && !disks.impaired():
		m.bypasses[lasting].ended = now
	}
}

// whyBusy returns the reason why the leaders of a slow directory should stay, or "".
func (m *Machine) whyBusy(d *dir) string {
	loaded := d.worst.Load >= leastLoad && !m.stuck
	stillWrites := loaded && d.written.rate() > 0
	writesHang := d.hung >= longestBusyWait || d.hung >= round && !stillWrites
	readsHang := d.reads.lag() >= stuckAfter
	switch {
	case writesHang || readsHang || m.metadataLag(d) > 0:
		return ""
	case loaded && !m.outdoneUnderLoad(d.worst):
		return "no other disk is far faster under such a load"
	case loaded && m.loadHasMovedHere(d.worst.Load):
		return "such a load has also made another broker's disk slow"
	case m.bypassesCircle():
		return "moving leaders has not helped"
	}
	return ""
}

// outdoneUnderLoad is the exception in rule 1.
func (m *Machine) outdoneUnderLoad(own Disk) bool {
	better := func(o Disk) bool { return o.CanReplace(own) && reaches(o.Load, own.Load) }
	return slices.ContainsFunc(m.links, func(l *link) bool { return slices.ContainsFunc(l.disks.Dirs, better) })
}

// loadHasMovedHere is rule 2.
func (m *Machine) loadHasMovedHere(load int64) bool {
	return slices.ContainsFunc(m.bypasses, func(b bypass) bool {
		return b.broker != m.self.ID && !b.ended.IsZero() && b.load >= leastLoad && reaches(load, b.load)
	})
}

// bypassesCircle is rule 3. One disk that fails again and again is no circle.
func (m *Machine) bypassesCircle() bool {
	var brokers []kafka.BrokerID
	for _, b := range m.bypasses {
		if !b.ended.IsZero() {
			brokers = append(brokers, b.broker)
		}
	}
	return len(brokers) >= maxBypasses && slices.Min(brokers) != slices.Max(brokers)
}
