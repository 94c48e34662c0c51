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
//  4. A disk that hangs is never busy.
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
	// maxBypasses within the time bypassMemory are a circle.
	maxBypasses  = 3
	bypassMemory = 10 * time.Minute
)

// reaches reports whether a load is about as high as another one, or higher.
func reaches(load, other int64) bool { return 3*load >= 2*other }

// bypass is a time in which a broker has let others take over the partitions of a slow directory.
type bypass struct {
	broker kafka.BrokerID
	load   int64     // when it began
	ended  time.Time // zero while it lasts
}

// trackBypasses remembers the bypasses in the cluster until bypassMemory after their end.
func (m *Machine) trackBypasses(now time.Time) {
	m.bypasses = slices.DeleteFunc(m.bypasses, func(b bypass) bool {
		if !b.ended.IsZero() {
			return now.Sub(b.ended) > bypassMemory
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
	bypassed := slices.IndexFunc(disks.Dirs, func(d Disk) bool { return d.Logs && d.Slow && d.HasBetterPeer })
	impaired := slices.ContainsFunc(disks.Dirs, func(d Disk) bool { return d.Logs && d.Impaired })
	switch {
	case lasting < 0 && bypassed >= 0:
		m.bypasses = append(m.bypasses, bypass{broker: broker, load: disks.Dirs[bypassed].Load})
	case lasting >= 0 && !impaired:
		m.bypasses[lasting].ended = now
	}
}

// whyBusy returns the reason why the leaders of a slow directory should stay, or "".
func (m *Machine) whyBusy(d *dir) string {
	loaded := d.worst.Load >= leastLoad && !m.stuck
	switch {
	case d.state.Hangs(loaded) || m.metadataLag(d) > 0:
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

// outdoneUnderLoad is the exception in rule 1. A disk that has only a metadata log gets no leaders,
// so it says nothing about a directory of partitions.
func (m *Machine) outdoneUnderLoad(own Disk) bool {
	better := func(o Disk) bool {
		return (o.Logs || !own.Logs) && o.CanReplace(own) && reaches(o.Load, own.Load)
	}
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
