package standby

import (
	"hash/crc32"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
)

// A source that starts from older files lacks records and topics, and its standby has their last
// copy. Its metadata offset shows that only until it has grown back. But its brokers have then
// registered at offsets where the standby has seen other processes.

// Process is a broker's registration. Its epoch is a metadata offset.
type Process struct {
	Epoch kafka.BrokerEpoch
	ID    uint32
}

// Processes returns the registrations of a cluster.
func Processes(img *metadata.Image) (all []Process) {
	for b := range img.Brokers() {
		all = append(all, Process{b.Epoch, crc32.ChecksumIEEE(b.Incarnation[:])})
	}
	return all
}

// Course says how metadata relates to an earlier mark.
type Course int8

// The courses, from good to bad.
const (
	Continues Course = iota
	Behind           // the broker may just be late
	Forked
)

// CourseOf compares the metadata at an offset with a mark.
func CourseOf(offset kafka.Offset, processes []Process, m pair.Mark) Course {
	if offset < m.Offset {
		return Behind
	}
	for _, p := range processes {
		if kafka.Offset(p.Epoch) < m.Offset && !slices.Contains(m.Processes, p.ID) {
			return Forked
		}
	}
	return Continues
}

// Mark returns the point of an answer in the history that a standby follows.
func (a *Answer) Mark(s pair.State) pair.Mark {
	m := pair.Mark{Since: s.Source.Since, Offset: a.Newest}
	for _, p := range a.Processes {
		m.Processes = append(m.Processes, p.ID)
	}
	return m
}

// Confirms reports whether a peer's answer lets the primary with this metadata serve.
func (a *Answer) Confirms(img *metadata.Image, s pair.State) bool {
	switch {
	case a.State.Pair != s.Pair:
		return false
	case a.State.Role != pair.Standby:
		return true
	}
	return !a.State.Halted && CourseOf(img.Provenance().Offset, Processes(img), a.Followed) == Continues
}

// forgetSource makes a standby accept any history of its source.
func forgetSource(s *pair.State) {
	s.Synced, s.Halted, s.Source = 0, false, pair.Mark{Since: s.Version + 1}
}

// wentBack reports whether a standby's source may have less than the copy.
func (v *View) wentBack() bool {
	otherHistory := v.Peer != nil && v.Peer.Course != Continues
	return v.State.Role == pair.Standby && (v.State.Halted || otherHistory)
}

const (
	wentBackAdvice = "The source's metadata is older than the copy, so nothing is copied. If it was started from older files, run highwater standby promote here. To give up what only this cluster has, repeat follow with --force."
	standbyIsNewer = "This primary has older metadata than its standby has copied. Run highwater standby promote on the standby, and then rejoin here."
	leftAdvice     = "The source is no longer in this pair: it was detached or formatted. This cluster may have the last copy. Run highwater standby detach here to serve it."
)
