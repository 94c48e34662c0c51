package candidacy

// The logs of a directory that returns while the broker runs may have lost their unsynced tails, or
// be gone. The metadata then calls their replicas lost; see replica/revive.go. They follow on
// probation. Each is reported in its real directory only when the metadata trusts it no more than
// it would after a crash, or when it has caught up.

import (
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// probation is the state of a replica that the metadata calls lost.
type probation int8

const (
	none      probation = iota
	reported            // its directory may be reported, or has been, and the metadata lacks it
	recovered           // its log may lack the tail
	copied              // its log began empty
	leftISR             // like copied, and it was seen outside the ISR since
	leftELR             // like leftISR, and it was also seen outside the ELR
)

// unproven reports whether the replica is still on probation.
func (b probation) unproven() bool { return b != none && b != reported }

// passed reports whether the replica's directory may be reported.
func (b probation) passed(f Facts) bool {
	// The leader that has let it in may be gone before this broker hears of that.
	joined := (b == leftISR && f.Partition.InISR(f.ID)) || (b == leftELR && f.eligible())
	// The last member of an ISR stays in it after a crash too, and an only replica leads again.
	trustedAsAfterCrash := b == recovered && (!f.inELR() || len(f.Partition.Replicas) == 1)
	return !b.unproven() || joined || f.inSync() || trustedAsAfterCrash
}

// after returns the state after the replica was seen in a partition's metadata. One that is in sync
// has passed, even if it still lacks an old segment.
func (b probation) after(f Facts) probation {
	switch {
	case b.unproven() && f.inSync():
		return reported
	case b != copied && b != leftISR, f.Partition.InISR(f.ID):
		return b
	case f.inELR():
		return leftISR
	}
	return leftELR
}

// BeginProbation records that a replica has returned with its directory. empty is set if its log
// wasn't there.
func (l *Ledger) BeginProbation(key kafka.TopicIDPartition, empty bool) {
	state := recovered
	if empty {
		state = copied
	}
	l.put(key, record{state, l.records[key].lack})
}

// EndProbation ends a probation, because an operator has accepted the replica's log as it is.
func (l *Ledger) EndProbation(key kafka.TopicIDPartition) {
	l.put(key, record{none, l.records[key].lack})
}

// OnProbation reports whether a replica that has returned has yet to pass its probation.
func (l *Ledger) OnProbation(key kafka.TopicIDPartition) bool {
	return l.records[key].probation.unproven()
}

// HasUnprovenELR reports whether a replica of broker id is on probation, and still in the ELR.
func (l *Ledger) HasUnprovenELR(image *metadata.Image, id kafka.BrokerID) bool {
	for _, key := range l.keys(func(r record) bool { return r.probation.unproven() }) {
		if t := image.TopicByID(key.TopicID); t != nil {
			if p, _ := t.Partition(key.Partition); slices.Contains(p.ELR, id) {
				return true
			}
		}
	}
	return false
}
