package dirhealth

import "time"

// These values are guesses.
const (
	// The load is the average of the last one or two loadWindows.
	loadWindow = 1500 * time.Millisecond
	// stopped is how long a counter must stand still until its rate is 0.
	stopped = time.Second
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
	if elapsed <= 0 || l.last.at.Sub(l.moved) >= stopped {
		return 0
	}
	return int64(float64(l.last.bytes-l.from.bytes) / elapsed.Seconds())
}
