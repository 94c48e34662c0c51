package maintain

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"text/tabwriter"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/cluster/balance"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

const aboutTop = `Ranks brokers, topics and partitions by traffic or size. Rates cover the last five minutes. Changes nothing.

  highwater top --bootstrap-server HOST:PORT
  highwater top --bootstrap-server HOST:PORT --by size --broker 2

IN is what producers write, and OUT what consumers read. A broker's TRAFFIC also counts replication.
The exit status is 0 if all brokers in service have answered, 1 if some have, and 2 if none has.
`

// ranking is the JSON of top, which is a public interface.
type ranking struct {
	HasTraffic bool           `json:"hasTraffic"`
	Brokers    []topBroker    `json:"brokers"`
	Topics     []topTopic     `json:"topics"`
	Partitions []topPartition `json:"partitions"`
}

// unknown stands for a figure that a broker hasn't reported.
const unknown = -1

// topLoad has bytes a second, and bytes.
type topLoad struct {
	In    int64 `json:"in"`
	Out   int64 `json:"out"`
	Bytes int64 `json:"bytes"`
}

type topBroker struct {
	ID       kafka.BrokerID `json:"id"`
	Rack     string         `json:"rack"`
	Live     bool           `json:"live"`
	Replicas int            `json:"replicas"`
	Leaders  int            `json:"leaders"`
	Traffic  int64          `json:"traffic"`
	Load     topLoad        `json:",embed"` // the rates are those of the partitions that it leads
}

type topTopic struct {
	Name       string  `json:"name"`
	Partitions int     `json:"partitions"`
	Load       topLoad `json:",embed"`
}

type topPartition struct {
	Topic     string           `json:"topic"`
	Partition int32            `json:"partition"`
	Leader    kafka.BrokerID   `json:"leader"`
	Replicas  []kafka.BrokerID `json:"replicas"`
	Load      topLoad          `json:",embed"`
}

// topQuery selects and orders. Without topics or brokers, it selects all.
type topQuery struct {
	topics  []string
	brokers []kafka.BrokerID
	bySize  bool
	limit   int // of topics and of partitions; 0 for none
}

// shownTop is the length of the tables without --limit or --verbose.
const shownTop = 10

// RunTop implements highwater top.
func RunTop(e *tool.Env) int { return runMaintenance(e, topCommand) }

func topCommand(m *maintenance) error {
	m.Is(tool.Reads | tool.NeedsNoArgs)
	q, err := m.parseTopQuery()
	if err != nil {
		return err
	}
	if err := m.connect(); err != nil {
		return err
	}
	v := &clusterview.View{} // no quorum is needed, and the brokers may disagree
	if err := (clusterview.Reader{Links: m.Links}).ReadBrokers(v); err != nil {
		return err
	}
	if !slices.ContainsFunc(v.Brokers, func(b safety.Broker) bool { return v.Reports[b.ID].Answered }) || client.Denied(v.Incomplete) {
		return v.Incomplete
	}
	if err := q.check(v); err != nil {
		return err
	}
	r := q.rank(v)
	topics, partitions := len(r.Topics), len(r.Partitions)
	if q.limit > 0 {
		r.Topics, r.Partitions = r.Topics[:min(topics, q.limit)], r.Partitions[:min(partitions, q.limit)]
	}
	m.Env.Result(r, func() { m.printRanking(r, topics, partitions) })
	return m.explainUnknown(v)
}

func (m *maintenance) parseTopQuery() (q topQuery, err error) {
	by := m.Value("by", "traffic|size", "What to rank by.").Default("traffic")
	topic := m.Value("topic", "name", "Count only this topic. Can be repeated.")
	broker := m.Value("broker", "id,…", "Count only these brokers, and the partitions of which they have a replica.")
	limit := m.Value("limit", "rows", fmt.Sprintf("How many topics and partitions to list. The default is %d, or all with --verbose or --json.", shownTop))
	m.JSONFlag("Print one JSON object.")
	if err := m.parseArgs(aboutTop); err != nil {
		return q, err
	}
	if len(m.Rest) > 0 {
		return q, fmt.Errorf("unexpected argument %q; use --by, --topic or --broker", m.Rest[0])
	}
	order, err := m.Get(by)
	if err != nil || (order != "traffic" && order != "size") {
		return q, errors.New("--by needs traffic or size")
	}
	rows, given, err := m.Int(limit)
	if err != nil || (given && rows < 1) {
		return q, errors.New("--limit needs one positive number, such as 30")
	}
	if !given && !m.Has(m.verbose) && !m.Env.WantsJSON() {
		rows = shownTop
	}
	q.topics, q.bySize, q.limit = m.All(topic), order == "size", rows
	q.brokers, err = nodeIDs(m.All(broker))
	return q, err
}

func (q topQuery) check(v *clusterview.View) error {
	for _, id := range q.brokers {
		if _, registered := v.Broker(id); !registered {
			return fmt.Errorf("--broker: node %d is not a broker of this cluster", id)
		}
	}
	return checkTopicsExist("--topic", q.topics, v)
}

func (q topQuery) selects(id kafka.BrokerID) bool {
	return len(q.brokers) == 0 || slices.Contains(q.brokers, id)
}

func (q topQuery) rank(v *clusterview.View) *ranking {
	r := &ranking{HasTraffic: v.HasTraffic}
	var selected []safety.Partition
	for _, p := range v.Partitions { // sorted by topic
		if (len(q.topics) > 0 && !slices.Contains(q.topics, p.ID.Topic)) || !slices.ContainsFunc(p.Replicas, q.selects) {
			continue
		}
		load := partitionLoad(v, p)
		if len(r.Topics) == 0 || r.Topics[len(r.Topics)-1].Name != p.ID.Topic {
			r.Topics = append(r.Topics, topTopic{Name: p.ID.Topic})
		}
		t := &r.Topics[len(r.Topics)-1]
		t.Partitions++
		t.Load = topLoad{addKnown(t.Load.In, load.In), addKnown(t.Load.Out, load.Out), addKnown(t.Load.Bytes, load.Bytes)}
		r.Partitions = append(r.Partitions, topPartition{p.ID.Topic, p.ID.Partition, p.Leader, p.Replicas, load})
		selected = append(selected, p)
	}
	r.Brokers = slices.DeleteFunc(brokerLoads(v, selected), func(b topBroker) bool { return !q.selects(b.ID) })
	slices.SortFunc(r.Brokers, func(a, b topBroker) int {
		return cmp.Or(q.order(cmp.Compare(b.Traffic, a.Traffic), a.Load, b.Load), cmp.Compare(a.ID, b.ID))
	})
	byLoad := func(a, b topLoad) int { return q.order(cmp.Compare(b.In+b.Out, a.In+a.Out), a, b) }
	slices.SortFunc(r.Topics, func(a, b topTopic) int { return cmp.Or(byLoad(a.Load, b.Load), cmp.Compare(a.Name, b.Name)) })
	slices.SortFunc(r.Partitions, func(a, b topPartition) int {
		return cmp.Or(byLoad(a.Load, b.Load), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return r
}

// order lets the other measure break ties. So without traffic, the size decides.
func (q topQuery) order(byTraffic int, a, b topLoad) int {
	bySize := cmp.Compare(b.Bytes, a.Bytes)
	if q.bySize {
		return cmp.Or(bySize, byTraffic)
	}
	return cmp.Or(byTraffic, bySize)
}

func addKnown(a, b int64) int64 {
	if a == unknown || b == unknown {
		return unknown
	}
	return a + b
}

// partitionLoad has the size of the largest replica.
func partitionLoad(v *clusterview.View, p safety.Partition) topLoad {
	load := topLoad{unknown, unknown, unknown}
	if v.HasTraffic {
		load.In, load.Out = p.In, p.Out
	}
	for _, id := range p.Replicas {
		if r := v.Reports[id]; r != nil {
			if size, stored := r.Sizes[p.ID]; stored {
				load.Bytes = max(load.Bytes, size)
			}
		}
	}
	return load
}

func brokerLoads(v *clusterview.View, partitions []safety.Partition) []topBroker {
	brokers, byID := make([]topBroker, len(v.Brokers)), map[kafka.BrokerID]*topBroker{}
	for i, b := range v.Brokers {
		brokers[i], byID[b.ID] = topBroker{ID: b.ID, Rack: b.Rack, Live: b.Live}, &brokers[i]
	}
	for _, p := range partitions {
		for _, id := range p.Replicas {
			b := byID[id]
			if b == nil { // it was unregistered
				continue
			}
			b.Replicas++
			b.Load.Bytes += v.Size(p.ID, id)
			b.Traffic += balance.Traffic(p.In, p.Out, len(p.Replicas), id == p.Leader)
			if id == p.Leader {
				b.Leaders++
				b.Load.In, b.Load.Out = b.Load.In+p.In, b.Load.Out+p.Out
			}
		}
	}
	for i := range brokers {
		b := &brokers[i]
		answered := v.Reports[b.ID].Answered
		if !answered {
			b.Load.Bytes = unknown
		}
		if !answered || !v.HasTraffic {
			b.Traffic, b.Load.In, b.Load.Out = unknown, unknown, unknown
		}
	}
	return brokers
}

func figure(bytes int64) string {
	if bytes == unknown {
		return "unknown"
	}
	return clusterview.SizeText(bytes)
}

func (l topLoad) columns() string {
	return figure(l.In) + "\t" + figure(l.Out) + "\t" + figure(l.Bytes)
}

// printRanking gets the numbers of topics and partitions before the limit.
func (m *maintenance) printRanking(r *ranking, topics, partitions int) {
	w := tabwriter.NewWriter(m.Env.Stdout, 0, 0, 2, ' ', 0)
	more := func(n int) {
		if n > 0 {
			fmt.Fprintf(w, "and %d more (--limit lists more)\n", n)
		}
	}
	fmt.Fprintln(w, "BROKER\tRACK\tREPLICAS\tLEADERS\tTRAFFIC/S\tIN/S\tOUT/S\tSIZE")
	for _, b := range r.Brokers {
		name := fmt.Sprint(b.ID)
		if !b.Live {
			name += " (down)"
		}
		fmt.Fprintf(w, "%s\t%s\t%d\t%d\t%s\t%s\n", name, tool.Printable(cmp.Or(b.Rack, "-")), b.Replicas, b.Leaders, figure(b.Traffic), b.Load.columns())
	}
	fmt.Fprintln(w, "\nTOPIC\tPARTITIONS\tIN/S\tOUT/S\tSIZE")
	for _, t := range r.Topics {
		fmt.Fprintf(w, "%s\t%d\t%s\n", t.Name, t.Partitions, t.Load.columns())
	}
	more(topics - len(r.Topics))
	fmt.Fprintln(w, "\nPARTITION\tLEADER\tREPLICAS\tIN/S\tOUT/S\tSIZE")
	for _, p := range r.Partitions {
		leader := "none"
		if p.Leader != kafka.NoBroker {
			leader = fmt.Sprint(p.Leader)
		}
		fmt.Fprintf(w, "%s-%d\t%s\t%s\t%s\n", p.Topic, p.Partition, leader, tool.JoinInts(p.Replicas, ","), p.Load.columns())
	}
	more(partitions - len(r.Partitions))
	_ = w.Flush() // the tool's end reports a broken output
}

// explainUnknown says why figures are missing. It fails if a broker in service hasn't answered.
func (m *maintenance) explainUnknown(v *clusterview.View) (err error) {
	var unable []kafka.BrokerID
	for _, id := range v.WithoutTraffic() {
		if v.Reports[id].Err == nil {
			unable = append(unable, id)
		}
	}
	if len(unable) > 0 {
		m.Env.Printf("Traffic is unknown, so the ranking goes by size. Like Kafka, %s %s report it.\n",
			namedNodes("broker", unable), tool.Plural("doesn't", "don't", len(unable)))
	}
	for _, b := range v.Brokers {
		if r := v.Reports[b.ID]; r.Err != nil {
			m.Env.FailLine("Figures are missing, because broker %d doesn't answer at %s: %v", b.ID, r.Addr, r.Err)
			err = tool.Exit(1)
		}
	}
	return err
}
