package jolokia

// Kafka's meters have moving averages, which a timer updates every five seconds. Here, the requests
// update them, so that a node without readers does no work. Between two requests, the events count
// as evenly spread. An average without a recent request begins with the rate of one second, as
// Kafka's begins with that of its first five.

import (
	"maps"
	"math"
	"sync"
	"time"
)

const (
	firstSample = time.Second
	forgetAfter = 10 * time.Minute // a guess, above the usual intervals of collectors
)

type movingAverage struct {
	attribute string
	period    time.Duration
}

var movingAverages = [...]movingAverage{{"OneMinuteRate", time.Minute}, {"FiveMinuteRate", 5 * time.Minute}, {"FifteenMinuteRate", 15 * time.Minute}}

// rates holds the moving averages of the meters that were read recently.
type rates struct {
	mu     sync.Mutex
	byName map[string]*averages
}

type averages struct {
	count     int64
	at        time.Time
	known     bool
	perSecond [len(movingAverages)]float64
}

// addTo adds the rates to all meters. complete is false if some need another count, after
// firstSample. They are NaN for now.
func (r *rates) addTo(b *Beans, started time.Time) (complete bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byName == nil {
		r.byName = make(map[string]*averages)
	}
	now := time.Now()
	maps.DeleteFunc(r.byName, func(_ string, a *averages) bool { return now.Sub(a.at) > forgetAfter })
	complete = true
	for key, m := range b.byName {
		if m.unit == 0 {
			continue
		}
		count, a := m.attributes["Count"].(int64), r.byName[key]
		if a == nil || (count < a.count && m.counted.After(a.at)) { // the topic was created again
			a = &averages{count: count, at: m.counted}
			r.byName[key] = a
		}
		a.update(count, m.counted)
		complete = complete && a.known
		m.attributes["MeanRate"] = double(float64(count) / m.counted.Sub(started).Seconds() * m.unit.Seconds())
		for i, average := range movingAverages {
			m.attributes[average.attribute] = double(math.NaN())
			if a.known {
				m.attributes[average.attribute] = double(a.perSecond[i] * m.unit.Seconds())
			}
		}
	}
	return complete
}

func (a *averages) update(count int64, at time.Time) {
	passed := at.Sub(a.at)
	if passed < firstSample {
		return
	}
	rate := float64(count-a.count) / passed.Seconds()
	for i, average := range movingAverages {
		weight := 1.0
		if a.known {
			weight = -math.Expm1(-passed.Seconds() / average.period.Seconds())
		}
		a.perSecond[i] += weight * (rate - a.perSecond[i])
	}
	a.count, a.at, a.known = count, at, true
}
