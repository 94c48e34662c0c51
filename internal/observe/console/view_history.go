package console

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/insight/charts"
	"github.com/highwater/highwater/internal/insight/timeline"
)

const (
	busiest = 5 // topics or groups in one chart
	// sampleDelay is the time that the brokers get to store a slot that has ended.
	sampleDelay = 500 * time.Millisecond
)

// historyPage has its times in milliseconds.
type historyPage struct {
	From    int64            `json:"from"` // the start of the first point
	Step    int64            `json:"step"`
	Until   int64            `json:"until"` // the end of the last point, which may be shorter
	Points  int              `json:"points"`
	Pause   int64            `json:"pause"` // until it is worth asking again
	Brokers []*brokerHistory `json:"brokers"`
	Topics  []joinedLines    `json:"topics"`
	Groups  []joinedLines    `json:"groups"`
	Events  []timeline.Event `json:"events"`
}

type brokerHistory struct {
	ID    int32        `json:"id"`
	Began int64        `json:"began,omitempty"`
	Lines charts.Lines `json:"lines,omitempty"`
	Error string       `json:"error,omitempty"` // why it has no history
	// Missing is the number of first points that lack its part then.
	Missing int `json:"missing,omitempty"`

	fenced bool
	link   *kgo.Broker
	report charts.Report
}

// joinedLines is what all brokers know of a topic or a group.
type joinedLines struct {
	Name  string       `json:"name"`
	Lines charts.Lines `json:"lines"`
	// Complete is the first point of a topic from which no broker's part is missing.
	Complete int `json:"complete"`
}

// historyView covers so many minutes. It reads a topic, a group, or else the brokers. busiest adds
// the busiest topics and groups.
func historyView(query url.Values) (view, error) {
	var p parameters
	minutes := p.number("minutes", cmp.Or(query.Get("minutes"), "60"))
	if longest := int64(charts.Span / time.Minute); p.err != nil || minutes < 1 || minutes > longest {
		return nil, refuse(http.StatusBadRequest, "minutes must be a number from 1 to %d", longest)
	}
	length := charts.Slot(minutes) * charts.Slot(time.Minute/charts.Step)
	return func(k *connection) (any, time.Duration, error) {
		brokers, err := k.historySources()
		if err != nil {
			return nil, 0, err
		}
		end := charts.SlotOf(time.Now().Add(-sampleDelay))
		q := queryUntil(end, length)
		q.Topics, q.Groups = query["topic"], query["group"]
		q.Broker = q.Topics == nil && q.Groups == nil
		if query.Has("busiest") {
			q.Topics, q.Groups = k.findBusiest(brokers, queryUntil(end, length))
		}
		k.askHistories(brokers, q)
		since := q.First.Start()
		if slices.ContainsFunc(brokers, func(b *brokerHistory) bool { return b.fenced }) {
			since = time.Time{} // it may have left earlier
		}
		changes, err := k.ReadTimeline(since)
		pause := max(time.Until((end + 1).Start().Add(sampleDelay)), pauseFor(len(changes.Events)*len(changes.Sources)))
		page := &historyPage{
			From: q.First.Start().UnixMilli(), Step: int64(q.Width) * charts.Step.Milliseconds(), Until: end.Start().UnixMilli(),
			Points: q.Points, Pause: pause.Milliseconds() + 1, Brokers: brokers,
		}
		page.countMissing(changes.Events)
		page.Events = slices.DeleteFunc(changes.Events, func(e timeline.Event) bool { return e.Time.Before(q.First.Start()) })
		page.Topics = page.join(q.Topics, func(r charts.Report) map[string]charts.Lines { return r.Topics }, true)
		page.Groups = page.join(q.Groups, func(r charts.Report) map[string]charts.Lines { return r.Groups }, false)
		return page, pause, err
	}, nil
}

// queryUntil aligns the points, so that a chart keeps its shape from one reading to the next.
func queryUntil(end, length charts.Slot) charts.Query {
	width := (length + charts.MaxPoints - 1) / charts.MaxPoints
	points := length / width
	return charts.Query{First: ((end+width-1)/width - points) * width, Width: width, Points: int(points)}
}

func (k *connection) historySources() (brokers []*brokerHistory, _ error) {
	c, err := k.Admin.DescribeCluster(true)
	if err != nil {
		return nil, fmt.Errorf("list the brokers: %w", err)
	}
	for _, n := range c.Brokers {
		b := &brokerHistory{ID: n.NodeID}
		if n.IsFenced {
			b.Error, b.fenced = "it is down or fenced", true
		} else if b.link, err = k.LinkTo(client.JoinAddress(n.Host, n.Port)); err != nil {
			return nil, err
		}
		brokers = append(brokers, b)
	}
	slices.SortFunc(brokers, func(a, b *brokerHistory) int { return cmp.Compare(a.ID, b.ID) })
	return list(brokers), nil
}

// findBusiest ranks by the sums of all brokers. A choice by each broker would leave out parts.
func (k *connection) findBusiest(brokers []*brokerHistory, q charts.Query) (topics, groups []string) {
	q.Loads = true
	k.askHistories(brokers, q)
	topicLoads, groupLoads := map[string]float32{}, map[string]float32{}
	for _, b := range brokers {
		for name, load := range b.report.TopicLoads {
			topicLoads[name] += load
		}
		for name, load := range b.report.GroupLoads {
			groupLoads[name] += load
		}
	}
	return heaviest(topicLoads), heaviest(groupLoads)
}

// heaviest sorts its choice by name, so that lines rarely change their color.
func heaviest(loads map[string]float32) []string {
	names := slices.Sorted(maps.Keys(loads))
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(loads[b], loads[a]) })
	names = names[:min(len(names), busiest)]
	slices.Sort(names)
	return names
}

// askHistories asks the brokers that have not failed yet.
func (k *connection) askHistories(brokers []*brokerHistory, q charts.Query) {
	var wg sync.WaitGroup
	for _, b := range brokers {
		if b.Error != "" {
			continue
		}
		wg.Go(func() {
			if r, err := k.askHistory(b.link, q); err != nil {
				*b = brokerHistory{ID: b.ID, Error: err.Error()}
			} else {
				b.report, b.Began, b.Lines = *r, r.Began.Start().UnixMilli(), r.Broker
			}
		})
	}
	wg.Wait()
}

func (k *connection) askHistory(link *kgo.Broker, q charts.Query) (*charts.Report, error) {
	r, err := calls.History.Ask(k.Over(link), q)
	if err == nil && r == nil {
		err = errors.New("it serves no console, and so keeps none")
	}
	return r, err
}

// countMissing takes a broker without a history to have served clients until it was last fenced.
func (p *historyPage) countMissing(events []timeline.Event) {
	for _, b := range p.Brokers {
		if b.Error == "" {
			continue
		}
		b.Missing = p.Points
		for _, e := range events {
			if b.fenced && e.Action == timeline.Fence && e.Name == fmt.Sprint(b.ID) {
				b.Missing = int(min(max(e.Time.UnixMilli()-p.From+p.Step, 0)/p.Step, int64(p.Points)))
			}
		}
	}
}

// join combines the brokers' lines. The parts of a topic add up. A group has one coordinator at a
// time, but two may know the same point.
func (p *historyPage) join(names []string, of func(charts.Report) map[string]charts.Lines, addUp bool) (all []joinedLines) {
	for _, name := range names {
		j := joinedLines{Name: name, Lines: charts.Lines{}}
		for _, b := range p.Brokers {
			for metric, points := range of(b.report)[name] {
				if len(points) == p.Points {
					j.add(metric, points, addUp)
				}
			}
			if addUp {
				j.Complete = max(j.Complete, b.Missing)
			}
		}
		j.forgetIncompleteZeros()
		if len(j.Lines) > 0 {
			all = append(all, j)
		}
	}
	return list(all)
}

// forgetIncompleteZeros keeps the idle brokers from speaking for the one that is missing.
func (j *joinedLines) forgetIncompleteZeros() {
	for _, line := range j.Lines {
		for i, v := range line[:j.Complete] {
			if v == 0 {
				line[i] = charts.Unknown
			}
		}
	}
}

func (j *joinedLines) add(metric charts.Metric, points []float32, addUp bool) {
	if j.Lines[metric] == nil {
		j.Lines[metric] = slices.Repeat([]float32{charts.Unknown}, len(points))
	}
	line, firstKnown := j.Lines[metric], len(points)
	for i, v := range points {
		if v == charts.Unknown {
			continue
		}
		firstKnown = min(firstKnown, i)
		if addUp {
			line[i] = max(line[i], 0) + v
		} else {
			line[i] = max(line[i], v)
		}
	}
	if addUp {
		j.Complete = max(j.Complete, firstKnown)
	}
}
