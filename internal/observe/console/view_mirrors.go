package console

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/mirror"
	"github.com/highwater/highwater/internal/record"
)

// recentPositions is how many records the page reads from the end of each partition of a flow's
// positions. Before compaction, there may be millions.
const recentPositions = 2000

const mostPositions = 20_000 // that the page keeps of one flow

// positionsTopic matches the topic in which a flow into this cluster saves its positions.
var positionsTopic = regexp.MustCompile(`^mm2-offsets\.(.+)\.internal$`)

type mirrorsPage struct {
	Flows []flowRow `json:"flows"`
	Notes []string  `json:"notes"`
}

type flowRow struct {
	Source     string     `json:"source"`
	Processes  []string   `json:"processes"`
	Partitions []savedRow `json:"partitions"`
}

// savedRow is the last saved position of a source partition.
type savedRow struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Next      int64  `json:"next"`
	Remaining *int64 `json:"remaining"` // Kafka's MirrorMaker doesn't save it
	Time      int64  `json:"time"`
}

// mirrors follows the positions of the flows into this cluster, for one stream.
type mirrors struct {
	read  map[kafka.TopicPartition]int64               // the next offset in each partition of positions
	saved map[string]map[kafka.TopicPartition]savedRow // by source
}

func mirrorsView(url.Values) (view, error) {
	m := &mirrors{map[kafka.TopicPartition]int64{}, map[string]map[kafka.TopicPartition]savedRow{}}
	return func(k *connection) (any, time.Duration, error) {
		leave, err := k.enterWhole()
		if err != nil {
			return nil, 0, err
		}
		defer leave()
		l, err := k.layout(nil)
		if err != nil {
			return nil, 0, err
		}
		var sources []string
		var keys []kafka.TopicPartition
		for _, key := range client.SortedPartitions(l.leaders) {
			if match := positionsTopic.FindStringSubmatch(key.Topic); match != nil {
				sources, keys = append(sources, match[1]), append(keys, key)
			}
		}
		page := &mirrorsPage{Flows: []flowRow{}, Notes: m.catchUp(l, keys)}
		for _, source := range slices.Compact(sources) {
			flow := flowRow{Source: source, Processes: []string{}, Partitions: []savedRow{}}
			groups, notes := askAll(l, func(id int32, link *kgo.Broker) ([]*clusterview.Group, error) {
				return k.ListGroups(id, link, source+"-mm2")
			})
			for _, g := range groups {
				rows, err := members(l, g)
				if err != nil {
					notes = append(notes, fmt.Sprintf("The processes of %s are unknown: %v", source, err))
				}
				for _, row := range rows {
					flow.Processes = append(flow.Processes, row.Host)
				}
			}
			for _, key := range client.SortedPartitions(m.saved[source]) {
				flow.Partitions = append(flow.Partitions, m.saved[source][key])
			}
			page.Flows, page.Notes = append(page.Flows, flow), append(page.Notes, notes...)
		}
		return page, pauseFor(len(l.leaders)), nil
	}, nil
}

// catchUp reads the new positions, and returns notes on what it could not read.
func (m *mirrors) catchUp(l *layout, keys []kafka.TopicPartition) []string {
	starts, spans := l.offsets(keys, earliest), map[kafka.TopicPartition]*span{}
	for key, end := range l.offsets(keys, latest) {
		spans[key] = &span{max(m.read[key], starts[key], end-recentPositions), end}
	}
	all := []string{}
	for round := 0; round < fetchRounds && len(spans) > 0 && len(all) == 0; round++ {
		notes, err := l.read(spans, func(key kafka.TopicPartition, b record.Batch, r *record.Record, _ fate) bool {
			m.read[key] = int64(r.Offset) + 1
			if !b.Control() {
				m.note(key.Topic, r)
			}
			return true
		})
		all = append(all, notes...)
		if err != nil {
			all = append(all, fmt.Sprintf("The positions are unknown. %v", err))
		}
	}
	return all
}

// note takes a record of a topic with positions. Whoever may write there chooses its bytes.
func (m *mirrors) note(topic string, r *record.Record) {
	if len(r.Key) > keyBytes {
		return
	}
	source, key, ok := mirror.ParseAnyPositionKey(r.Key)
	if !ok || topic != "mm2-offsets."+source+".internal" {
		return
	}
	saved := mirror.Record{Value: r.Value}
	for name, value := range r.Headers.All() {
		if string(name) == mirror.HeaderKey {
			saved.Extra = value
		}
	}
	p, err := mirror.ParsePosition(saved)
	if err != nil || p.Next < 0 {
		delete(m.saved[source], key)
		return
	}
	row := savedRow{Topic: key.Topic, Partition: key.Partition, Next: int64(p.Next), Time: r.Timestamp}
	if p.End >= 0 {
		row.Remaining = new(int64(max(p.End-p.Next, 0)))
	}
	if m.saved[source] == nil {
		m.saved[source] = map[kafka.TopicPartition]savedRow{}
	}
	if _, old := m.saved[source][key]; old || len(m.saved[source]) < mostPositions {
		m.saved[source][key] = row
	}
}
