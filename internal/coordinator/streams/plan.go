package streams

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/java"
	"github.com/highwater/highwater/internal/kerr"
)

// Plan is a topology applied to the cluster's topics. It is immutable.
type Plan struct {
	// Problem says why the application can't run yet, or is nil.
	Problem *Status
	// Create contains the internal topics that are missing.
	Create []kmsg.CreateTopicsRequestTopic

	topology   *Topology
	tasks      map[string]int32 // by subtopology
	partitions map[string]int32 // that each internal topic must have
}

// MaxTasks bounds the work of Assign. The records for so many tasks would take 4 MiB.
const MaxTasks = 1 << 20

// Ready reports whether all topics exist and fit together.
func (p *Plan) Ready() bool { return p.Problem == nil }

// CheckTasks rejects tasks that a ready plan doesn't have.
func (p *Plan) CheckTasks(reported []kmsg.TaskIDs) error {
	if !p.Ready() {
		return nil
	}
	for _, x := range reported {
		n, ok := p.tasks[x.SubtopologyID]
		if !ok {
			return kerr.InvalidRequest.With("Subtopology %s does not exist in the topology.", x.SubtopologyID)
		}
		for _, task := range x.Partitions {
			if task < 0 || task >= n {
				return kerr.InvalidRequest.With("Task %d for subtopology %s is invalid. Number of tasks for this subtopology: %d", task, x.SubtopologyID, n)
			}
		}
	}
	return nil
}

// planner builds a Plan.
type planner struct {
	*Plan
	subtopologies []*subtopology
	existing      func(topic string) int32
	// fixed contains the repartition topics, and whether the application sets their partitions.
	fixed map[string]bool
	// waiting contains the subtopologies that have no input with a size yet, and their sinks from
	// the first one without a size on. readers contains the subtopologies that wait for a topic.
	// Without them, each round of sizeRepartitionTopics would look at all topics again.
	waiting map[*subtopology][]string
	readers map[string][]*subtopology
}

// Plan decides how many tasks and partitions the application needs. existing returns the number of
// partitions of a topic, or 0 if there is no such topic. An error means that the topology can never
// run.
func (t *Topology) Plan(existing func(topic string) int32) (*Plan, error) {
	if err := t.check(); err != nil {
		return nil, err
	}
	p := &planner{Plan: &Plan{topology: t, tasks: map[string]int32{}, partitions: map[string]int32{}}, existing: existing, fixed: map[string]bool{}}
	for i := range t.Record.Subtopologies {
		p.subtopologies = append(p.subtopologies, &t.Record.Subtopologies[i])
	}
	// Partition counts can depend on the order. With another order than Kafka's, we could reject
	// the topics that Kafka has created for the same application.
	p.subtopologies = java.HashOrder(p.subtopologies, 0, func(s *subtopology) int32 { return java.Hash(s.SubtopologyID) })

	p.Problem = p.findSources()
	if p.Problem != nil {
		return p.Plan, nil
	}
	if err := p.sizeRepartitionTopics(); err != nil {
		return nil, err
	}
	p.Problem = p.copartition()
	if p.Problem != nil {
		return p.Plan, nil
	}
	if err := p.countTasks(); err != nil {
		return nil, err
	}
	p.Problem = p.findInternalTopics()
	return p.Plan, nil
}

// size returns the number of partitions that a topic has or will have.
func (p *planner) size(topic string) int32 { return cmp.Or(p.existing(topic), p.partitions[topic]) }

func (p *planner) largest(topics []string) (n int32) {
	for _, name := range topics {
		n = max(n, p.size(name))
	}
	return n
}

func (p *planner) uneven(topics []string) bool {
	return slices.ContainsFunc(topics, func(name string) bool { return p.size(name) != p.size(topics[0]) })
}

func (p *planner) findSources() *Status {
	var missing []string
	for _, s := range p.subtopologies {
		for _, name := range s.SourceTopics {
			if p.existing(name) == 0 {
				missing = append(missing, name)
			}
		}
	}
	if missing == nil {
		return nil
	}
	slices.Sort(missing)
	return NewStatus(MissingSourceTopics, "Source topics %s are missing.", Summary(slices.Compact(missing), "additional topics"))
}

// sizeRepartitionTopics gives each repartition topic without a fixed size as many partitions as the
// largest input of the subtopology that writes it.
func (p *planner) sizeRepartitionTopics() error {
	for _, s := range p.subtopologies {
		for _, x := range s.RepartitionSourceTopics {
			p.partitions[x.Name] = cmp.Or(x.Partitions, p.partitions[x.Name])
			p.fixed[x.Name] = p.partitions[x.Name] != 0
		}
	}
	p.waiting, p.readers = map[*subtopology][]string{}, map[string][]*subtopology{}
	for _, s := range p.subtopologies {
		if p.largestInput(s) == 0 {
			p.waiting[s] = s.RepartitionSinkTopics
			for _, x := range s.RepartitionSourceTopics {
				p.readers[x.Name] = append(p.readers[x.Name], s)
			}
		}
	}
	for open := p.subtopologies; len(open) > 0; {
		var left []*subtopology
		for _, s := range open {
			if !p.sizeSinks(s) {
				left = append(left, s)
			}
		}
		if len(left) == len(open) {
			return invalid("Failed to compute number of partitions for all repartition topics. There may be loops in the topology that cannot be resolved.")
		}
		open = left
	}
	for name := range p.fixed { // any order yields the same result
		if p.partitions[name] == 0 {
			return invalid("Failed to compute number of partitions for all repartition topics, because a repartition source topic is never used as a sink topic.")
		}
	}
	return nil
}

// sizeSinks reports false if it needs the size of an input first.
func (p *planner) sizeSinks(s *subtopology) bool {
	if sinks, waits := p.waiting[s]; waits {
		for len(sinks) > 0 && p.partitions[sinks[0]] != 0 { // another subtopology writes it too
			sinks = sinks[1:]
			p.waiting[s] = sinks
		}
		return len(sinks) == 0
	}
	n := p.largestInput(s)
	for _, name := range s.RepartitionSinkTopics {
		if p.partitions[name] == 0 {
			p.partitions[name] = n
			for _, reader := range p.readers[name] {
				delete(p.waiting, reader)
			}
		}
	}
	return true
}

func (p *planner) largestInput(s *subtopology) int32 {
	n := p.largest(s.SourceTopics)
	for _, x := range s.RepartitionSourceTopics {
		n = max(n, p.partitions[x.Name])
	}
	return n
}

// copartition gives the topics of each join the same size.
func (p *planner) copartition() *Status {
	// One fixed topic of each size is enough to find out whether they agree.
	fixed := slices.DeleteFunc(slices.Sorted(maps.Keys(p.fixed)), func(name string) bool { return !p.fixed[name] })
	fixed = slices.CompactFunc(fixed, func(a, b string) bool { return p.size(a) == p.size(b) })
	for _, s := range p.subtopologies {
		for _, g := range s.CopartitionGroups {
			var sources, repartitioned []string
			for _, i := range g.SourceTopics {
				sources = append(sources, s.SourceTopics[i])
			}
			for _, i := range g.RepartitionSourceTopics {
				repartitioned = append(repartitioned, s.RepartitionSourceTopics[i].Name)
			}
			if problem := p.align(sources, repartitioned, fixed); problem != nil {
				return problem
			}
		}
	}
	return nil
}

// align sizes the repartition topics of one join. Its sources decide. If it has none, the fixed
// topics decide, which in Kafka are those of the whole topology. Otherwise the largest topic does.
func (p *planner) align(sources, repartitioned, fixed []string) *Status {
	deciding, shown := sources, sources
	if len(sources) == 0 && len(repartitioned) > 0 {
		deciding, shown = fixed, repartitioned
	}
	if p.uneven(deciding) {
		var sizes []string
		for _, name := range slices.Compact(slices.Sorted(slices.Values(shown))) {
			sizes = append(sizes, fmt.Sprintf("%s=%d", name, p.size(name)))
		}
		return NewStatus(IncorrectlyPartitionedTopics, "Following topics do not have the same number of partitions: [{%s}]", strings.Join(sizes, ", "))
	}
	n := cmp.Or(p.largest(deciding), p.largest(repartitioned))
	for _, name := range repartitioned {
		if !p.fixed[name] {
			p.partitions[name] = n
		} else if p.size(name) != n {
			return NewStatus(IncorrectlyPartitionedTopics, "Number of partitions [%d] of repartition topic [%s] doesn't match number of partitions [%d] of the source topic.", p.size(name), name, n)
		}
	}
	return nil
}

// countTasks gives each subtopology a task for each partition of its largest input, and each
// changelog a partition for each task.
func (p *planner) countTasks() error {
	var total int64
	for _, s := range p.subtopologies {
		n := p.largest(inputs(s))
		if n == 0 {
			return invalid("No source topics found for subtopology %s", s.SubtopologyID)
		}
		total += int64(n)
		if total > MaxTasks {
			return invalid("The topology has more than %d tasks.", MaxTasks)
		}
		p.tasks[s.SubtopologyID] = n
		for _, x := range s.StateChangelogTopics {
			p.partitions[x.Name] = n
		}
	}
	return nil
}

// findInternalTopics checks the internal topics that exist, and lists the others in Create.
func (p *planner) findInternalTopics() *Status {
	var names []string
	missing := map[string]*internalTopic{}
	for _, s := range p.subtopologies {
		for _, x := range slices.Concat(s.RepartitionSourceTopics, s.StateChangelogTopics) {
			switch has, want := p.existing(x.Name), p.partitions[x.Name]; {
			case has == 0 && missing[x.Name] == nil:
				names, missing[x.Name] = append(names, x.Name), &x
			case has != 0 && has != want:
				return NewStatus(IncorrectlyPartitionedTopics, "Existing topic %s has different number of partitions: expected %d, found %d", x.Name, want, has)
			}
		}
	}
	if names == nil {
		return nil
	}
	names = java.StringOrder(names, 0)
	for _, name := range names {
		t := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: p.partitions[name], ReplicationFactor: cmp.Or(missing[name].ReplicationFactor, -1)}
		for _, c := range missing[name].TopicConfigs {
			t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: c.Key, Value: &c.Value})
		}
		p.Create = append(p.Create, t)
	}
	return NewStatus(MissingInternalTopics, "Internal topics are missing: %s", Summary(names, "additional topics"))
}
