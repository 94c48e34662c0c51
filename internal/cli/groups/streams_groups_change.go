package groups

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// inputPartitions returns the partitions of source topics for which a group has offsets.
func (g *streamsGroups) inputPartitions(id string) (keys []kafka.TopicPartition, err error) {
	d, err := g.describeGroup(id)
	if err != nil {
		return nil, client.RuntimeError(client.ExecutionError(err))
	}
	committed, err := g.current(id)
	if err != nil {
		return nil, client.RuntimeError(client.ExecutionError(err))
	}
	for k := range committed {
		if d.isSource(k.Topic) {
			keys = append(keys, k)
		}
	}
	client.SortPartitions(keys)
	return keys, nil
}

func (g *streamsGroups) deleteInputOffsets() error {
	if !g.Has(g.allTopics) {
		return g.deleteGroupOffsets()
	}
	id := g.All(g.group)[0]
	keys, err := g.inputPartitions(id)
	if err == nil {
		g.deletePartitionOffsets(id, keys, map[kafka.TopicPartition]error{})
	}
	return err
}

func (g *streamsGroups) resetOffsets(ids []string) error {
	g.expectReset()
	var plans []resetPlan
	for _, id := range ids {
		offsets, err := g.resetGroup(id)
		if err != nil {
			return err
		}
		plans = append(plans, resetPlan{group: id, offsets: offsets})
	}
	if g.Has(g.export) {
		g.printPlans(plans)
		return nil
	}
	const row = "\n%-30s %-30s %-10v %-15v"
	if len(plans) > 0 {
		g.Env.Printf(row, "GROUP", "TOPIC", "PARTITION", "NEW-OFFSET")
	}
	for _, p := range plans {
		for _, k := range p.keys() {
			g.Env.Printf(row, p.group, k.Topic, k.Partition, p.offsets[k])
		}
	}
	g.Env.Println("")
	return nil
}

// resetGroup returns a group's new offsets. With --execute it sets them and deletes the chosen
// internal topics. Unlike Kafka's tool, it keeps these topics if it has refused the reset.
func (g *streamsGroups) resetGroup(id string) (map[kafka.TopicPartition]int64, error) {
	d, err := g.describeGroup(id)
	if err != nil && client.JavaCode(err) != kerr.GroupIDNotFound.Code {
		return nil, client.RuntimeError(client.ExecutionError(err))
	}
	if d != nil && d.State != "Empty" && d.State != "Dead" {
		g.fail(fmt.Sprintf("Assignments can only be reset if the group '%s' is inactive, but the current state is %s.", id, d.State))
		return nil, nil
	}
	offsets, err := g.newInputOffsets(id)
	if err != nil || offsets == nil || !g.Has(g.execute) {
		return offsets, err
	}
	if len(offsets) > 0 {
		if err := g.admin.AlterGroupOffsets(id, offsets); err != nil {
			return nil, err
		}
	}
	if d == nil {
		return offsets, nil
	}
	topics := g.All(g.internalTopic)
	if g.Has(g.allInternalTopics) {
		topics = g.internalTopics(d)
	}
	if err := g.admin.DeleteTopics(topics); client.JavaCode(err) == kerr.UnknownTopicOrPartition.Code {
		g.fail("Deleting internal topics for group '" + id + "' failed because the topics do not exist.")
	} else if err != nil {
		g.fail("Deleting internal topics for group '" + id + "' failed due to " + client.JavaLine(err))
	}
	return offsets, nil
}

// newInputOffsets returns nil after it has printed why there are no new offsets.
func (g *streamsGroups) newInputOffsets(id string) (map[kafka.TopicPartition]int64, error) {
	choose := g.partitionsToReset
	if g.Has(g.allTopics) {
		choose = g.inputPartitions
	}
	keys, err := choose(id)
	if err != nil {
		return nil, err
	}
	if err := g.checkPartitions(keys); err != nil {
		return nil, err
	}
	committed, err := g.current(id)
	if err != nil {
		return nil, client.RuntimeError(client.ExecutionError(err))
	}
	for _, k := range keys {
		if _, ok := committed[k]; !ok {
			g.fail("One or more topics are not part of the group '" + id + "'.")
			return nil, nil
		}
	}
	return g.scenarioOffsets(id, keys)
}

// internalSuffix matches the ends of the names that Kafka Streams gives to its own topics.
var internalSuffix = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`(-(changelog|repartition|subscription-(registration|response)-topic)|.-KTABLE-FK-JOIN-SUBSCRIPTION-(REGISTRATION|RESPONSE)-\d+-topic)$`)
})

// looksInternal reports whether Kafka Streams could have given this name to an application's topic.
func looksInternal(application, topic string) bool {
	return strings.HasPrefix(topic, application+"-") && internalSuffix().MatchString(topic)
}

// internalTopics returns the topics that belong only to a group. A store may use another topic as
// its changelog, so both the topology and the name must say so.
func (g *streamsGroups) internalTopics(d *streamsDescription) (names []string) {
	for _, s := range d.Topology.Subtopologies {
		for _, t := range slices.Concat(s.RepartitionSourceTopics, s.StateChangelogTopics) {
			switch {
			case d.isSource(t.Topic) || slices.Contains(names, t.Topic):
			case looksInternal(d.Group, t.Topic):
				names = append(names, t.Topic)
			default:
				g.Env.Warnf("\nError: The internal topic '%s' is not inferred as internal and thus will not be deleted with the group '%s'.\n", t.Topic, d.Group)
			}
		}
	}
	return names
}

func (g *streamsGroups) deleteGroups(ids []string) error {
	states, err := g.states()
	if err != nil {
		return err
	}
	doomed := map[string][]string{}
	gone := g.deleteEach("streams", ids, func(id string) (err error) {
		doomed[id], err = g.checkDeletion(id, states[id])
		return err
	})
	var cleaned, failures []string
	for _, id := range gone {
		if len(doomed[id]) == 0 {
			continue
		}
		if err := g.admin.DeleteTopics(doomed[id]); err != nil {
			failures = append(failures, fmt.Sprintf("* Internal topics of the streams group '%s' could not be deleted due to: %s", id, client.JavaLine(err)))
		}
		cleaned = append(cleaned, id)
	}
	if failures != nil {
		g.Env.Failf("Deletion of some associated internal topics failed:\n%s\n", strings.Join(failures, "\n"))
	} else if cleaned != nil {
		g.Env.Printf("Deletion of associated internal topics of the streams groups ('%s') was successful.\n", strings.Join(cleaned, "', '"))
	}
	return nil
}

// checkDeletion accepts an empty streams group, and returns the topics to delete with it.
func (g *streamsGroups) checkDeletion(id, state string) (topics []string, err error) {
	switch {
	case state == "": // DeleteGroups would delete a group of any type
		return nil, client.IllegalArgument("Group '" + id + "' does not exist or is not a streams group.")
	case state != "Empty":
		return nil, client.Exception("GroupNotEmptyException", "Streams group '"+id+"' is not EMPTY.")
	case g.Has(g.allInternalTopics):
		d, err := g.describeGroup(id)
		if err != nil {
			return nil, err
		}
		topics = g.internalTopics(d)
	}
	return topics, nil
}
