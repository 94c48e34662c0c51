package jolokia

import (
	"maps"
	"time"
)

// AddFunc receives an attribute of an MBean. The value is an int64, a float64 or a string.
type AddFunc func(bean, attribute string, value any)

// Stream is like Beans for a reader that wants all attributes, one by one. It keeps only the rates
// of meters from one reading to the next. It is not for concurrent use.
type Stream struct {
	add     AddFunc
	started time.Time
	meters  map[string]*averages
}

// Begin begins a reading. started is when the counts of meters were 0.
func (s *Stream) Begin(started time.Time, add AddFunc) {
	s.started, s.add = started, add
	if s.meters == nil {
		s.meters = make(map[string]*averages)
	}
	now := time.Now()
	maps.DeleteFunc(s.meters, func(_ string, a *averages) bool { return now.Sub(a.at) > forgetAfter })
}

// Wants returns true.
func (s *Stream) Wants(domain, typ, name string) bool { return true }

// Add passes on an attribute.
func (s *Stream) Add(name, attribute string, value any) { s.add(name, attribute, value) }

// AddMeter passes on the attributes of a meter. Its averages are the mean rate until there is a
// second count, so that a reading never waits.
func (s *Stream) AddMeter(name string, count int64, events string, unit time.Duration) {
	now, a := time.Now(), s.meters[name]
	if a == nil || count < a.count { // the topic was created again
		a = &averages{count: count, at: now}
		s.meters[name] = a
	}
	a.update(count, now)
	rate := float64(count) / now.Sub(s.started).Seconds()
	s.add(name, "Count", count)
	s.add(name, "EventType", events)
	s.add(name, "RateUnit", unitName(unit))
	s.add(name, "MeanRate", rate*unit.Seconds())
	for i, average := range movingAverages {
		if a.known {
			rate = a.perSecond[i]
		}
		s.add(name, average.attribute, rate*unit.Seconds())
	}
}
