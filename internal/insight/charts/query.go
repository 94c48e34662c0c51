package charts

import (
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// The limits of a Query.
const (
	MaxPoints = 360
	MaxNames  = 10
)

// Query asks a broker for lines of so many Points. Each point covers Width slots.
type Query struct {
	First  Slot `json:"first"`
	Width  Slot `json:"width"`
	Points int  `json:"points"`

	Broker bool     `json:"broker,omitempty"`
	Loads  bool     `json:"loads,omitempty"`
	Topics []string `json:"topics,omitempty"`
	Groups []string `json:"groups,omitempty"`
}

// Valid reports whether q is within the limits, and covers at most one Span.
func (q Query) Valid() bool {
	bounded := q.First >= 0 && q.First < 1<<40 && q.Width > 0 && q.Width <= slots && q.Points > 0 && q.Points <= MaxPoints
	return bounded && q.Width*Slot(q.Points) <= slots && len(q.Topics) <= MaxNames && len(q.Groups) <= MaxNames
}

// Lines has points for each metric. A point is the mean of a rate, and the maximum of the others.
type Lines map[Metric][]float32

// Report is the answer to a Query. It lacks what the user may not see.
type Report struct {
	Began  Slot             `json:"began"`
	Broker Lines            `json:"broker,omitempty"`
	Topics map[string]Lines `json:"topics,omitempty"`
	Groups map[string]Lines `json:"groups,omitempty"`
	// The loads rank all topics and groups within the query's time. Those of brokers add up.
	TopicLoads map[string]float32 `json:"topicLoads,omitempty"`
	GroupLoads map[string]float32 `json:"groupLoads,omitempty"`
}

// Access says what a user may describe.
type Access struct {
	Cluster      bool
	Topic, Group func(name string) bool
	AllTopics    func() bool
}

// seesGroup also needs the group's topics, because they can't be taken out of its sums.
func (a Access) seesGroup(s *series) bool {
	if !a.Group(s.name) || slices.ContainsFunc(s.sources, func(topic string) bool { return !a.Topic(topic) }) {
		return false
	}
	return s.sourceBytes <= maxSourceBytes || (a.Cluster && a.AllTopics())
}

// source returns the value of a metric in a slot.
type source func(metric int, s Slot) float32

// Read answers a valid query.
func (h *History) Read(q Query, a Access) Report {
	r := Report{Began: h.broker.first, Topics: map[string]Lines{}, Groups: map[string]Lines{}}
	if q.Broker && a.Cluster {
		r.Broker = h.lines(q, brokerMetrics, func(metric int, s Slot) float32 { return h.broker.at(metric, s, Unknown) })
	}
	for _, name := range q.Topics {
		if a.Topic(name) {
			r.Topics[name] = h.lines(q, topicMetrics, h.topic(name))
		}
	}
	for _, name := range q.Groups {
		if row := h.groups.find(name); row != nil && a.seesGroup(row) {
			r.Groups[name] = h.lines(q, groupMetrics, h.group(row))
		}
	}
	if q.Loads {
		r.TopicLoads, r.GroupLoads = h.loads(q, a)
	}
	return r
}

func (h *History) loads(q Query, a Access) (topics, groups map[string]float32) {
	topics, groups = map[string]float32{}, map[string]float32{}
	whole := Query{First: q.First, Width: q.Width * Slot(q.Points), Points: 1}
	for _, row := range h.topics.rows {
		if !kafka.IsInternalTopic(row.name) && a.Topic(row.name) {
			l := h.lines(whole, topicMetrics, h.topic(row.name))
			if load := l[BytesIn][0] + l[BytesOut][0]; load > 0 {
				topics[row.name] = load
			}
		}
	}
	for _, row := range h.groups.rows {
		if a.seesGroup(row) {
			if load := h.lines(whole, groupMetrics, h.group(row))[LagRecords][0]; load != Unknown {
				groups[row.name] = load
			}
		}
	}
	return topics, groups
}

// topic takes a slot without a value for idle, unless the value may have been dropped.
func (h *History) topic(name string) source {
	row := h.topics.find(name)
	if row == nil {
		row = &series{complete: h.topics.complete}
	}
	return func(metric int, s Slot) float32 {
		if s < row.complete {
			return Unknown
		}
		return row.at(metric, s, 0)
	}
}

func (h *History) group(row *series) source {
	return func(metric int, s Slot) float32 {
		if row.end == h.lagEnd {
			s = min(s, row.end-1) // the last value holds
		}
		return row.at(metric, s, Unknown)
	}
}

func (h *History) lines(q Query, metrics []Metric, value source) Lines {
	lines := Lines{}
	oldest := max(h.broker.first, h.broker.end-slots)
	for i, m := range metrics {
		points := make([]float32, q.Points)
		for p := range points {
			first := q.First + Slot(p)*q.Width
			var sum, known, highest float32 = 0, 0, Unknown
			for s := max(first, oldest); s < min(first+q.Width, h.broker.end); s++ {
				if v := value(i, s); v != Unknown {
					sum, known, highest = sum+v, known+1, max(highest, v)
				}
			}
			points[p] = highest
			if known > 0 && m.isRate() {
				points[p] = sum / known
			}
		}
		lines[m] = points
	}
	return lines
}
