package charts

import "hash/crc32"

const (
	// positionsPerSlot keeps the cost of measuring nearly constant. It is a guess.
	positionsPerSlot = 5000
	// maxDoublings makes an idle broker with few groups measure about every five minutes. It can't
	// stop, because its groups may read partitions of which it has no replica.
	maxDoublings = 5
)

// Pace decides when to measure the lag, which costs in proportion to the groups' partitions. The
// zero value is due at once.
type Pace struct {
	last, pause Slot
	doublings   int
	digest      int64 // of the last lags
}

// Wake ends the longer pauses of an idle broker.
func (p *Pace) Wake() { p.doublings = 0 }

// Due reports whether to measure now.
func (p *Pace) Due(now Slot) bool { return now < p.last || now >= p.last+p.pause<<p.doublings }

// Measured takes a result, and the number of committed offsets behind it.
func (p *Pace) Measured(now Slot, lags []Lag, positions int) {
	var digest int64
	for _, l := range lags {
		digest += (int64(crc32.ChecksumIEEE([]byte(l.Group))) + 1) * (l.Records + 1)
	}
	p.doublings = min(p.doublings+1, maxDoublings)
	if digest != p.digest {
		p.Wake()
	}
	p.last, p.pause, p.digest = now, Slot(1+positions/positionsPerSlot), digest
}
