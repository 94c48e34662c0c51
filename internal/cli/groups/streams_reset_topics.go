package groups

// This file chooses the topics that kafka-streams-application-reset deletes. Kafka's tool goes by
// names alone. But orders-v2-counts-changelog can be the store v2-counts of the application orders,
// or the store counts of orders-v2, whose group may have expired or be hidden. So the first of
// these rules decides about a topic:
//
//  1. It is left out if a group with a longer id could own it.
//  2. It is deleted if no longer id could own it.
//  3. It is deleted if the application's group is known to use it.
//  4. Otherwise the tool refuses. Leaving the topic out would make the reset keep old state.

import (
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/java"
)

// candidates returns the topics that look like the application's own, except those that the command
// line names as input.
func (r *streamsReset) candidates() []string {
	inputs := slices.Concat(r.names(r.input), r.names(r.intermediate))
	return slices.DeleteFunc(java.StringOrder(r.topics, 0), func(name string) bool {
		return slices.Contains(inputs, name) || !looksInternal(r.id, name)
	})
}

// inferTopics returns the topics to delete if the command line names none.
func (r *streamsReset) inferTopics() ([]string, error) {
	topics, err := r.spareOthers(r.candidates())
	if err != nil {
		return nil, err
	}
	doubtful := slices.DeleteFunc(slices.Clone(topics), func(name string) bool { return hasOneOwner(r.id, name) })
	if len(doubtful) == 0 {
		return topics, nil
	}
	used, err := r.usedTopics()
	if err != nil {
		return nil, err
	}
	doubtful = slices.DeleteFunc(doubtful, func(name string) bool { return used[name] })
	if len(doubtful) == 0 {
		return topics, nil
	}
	slices.Sort(doubtful)
	r.Env.Errorf("ERROR: These topics may belong to another application: %s. No offset was reset, and no topic was deleted.", javaList(doubtful))
	r.Env.Errorf("Repeat the command with --internal-topics, and name all topics of the application %s there.", r.id)
	if certain := slices.DeleteFunc(topics, func(name string) bool { return slices.Contains(doubtful, name) }); len(certain) > 0 {
		r.Env.Errorf("Add the doubtful ones that are its own to: --internal-topics %s", strings.Join(certain, ","))
	}
	return nil, tool.Exit(1)
}

// spareOthers applies rule 1, and prints the topics that it leaves out.
func (r *streamsReset) spareOthers(topics []string) ([]string, error) {
	if len(topics) == 0 {
		return nil, nil
	}
	groups, err := r.admin.ListGroups(nil, nil)
	if err == nil {
		err = r.admin.CheckCoordinators("__consumer_offsets")
	}
	if err != nil {
		return nil, client.ExecutionError(err)
	}
	return slices.DeleteFunc(topics, func(name string) bool {
		owner := r.id
		for _, g := range groups {
			rest, ok := strings.CutPrefix(name, g.Group+"-")
			if ok && len(g.Group) > len(owner) && mayFollowID(rest) {
				owner = g.Group
			}
		}
		if owner != r.id {
			r.Env.Printf("Leaving out %s, which may belong to the group %s. To delete it, name it in --internal-topics.\n", name, owner)
		}
		return owner != r.id
	}), nil
}

// isGenerated reports whether Kafka Streams has named a store or an operator by itself.
func isGenerated(name string) bool {
	word, _, _ := strings.Cut(name, "-")
	return word == "KSTREAM" || word == "KTABLE" || word == "COGROUPKSTREAM"
}

// mayFollowID reports whether the rest of a topic that looks internal still has the name of a store
// or an operator.
func mayFollowID(rest string) bool { return isGenerated(rest) || internalSuffix().MatchString(rest) }

// hasOneOwner applies rule 2 to a topic that looks internal. A longer id would take at least the
// next word.
func hasOneOwner(application, topic string) bool {
	name := strings.TrimPrefix(topic, application+"-")
	_, shorter, _ := strings.Cut(name, "-")
	return isGenerated(name) || !mayFollowID(shorter)
}

// usedTopics returns the topics for rule 3. A streams group has them in its topology. Other groups
// only show the topics that they read, and a store's changelog is named like its repartition topic.
func (r *streamsReset) usedTopics() (map[string]bool, error) {
	committed, err := r.admin.GroupOffsets(r.id, false)
	if err != nil {
		return nil, client.ExecutionError(err)
	}
	used := map[string]bool{}
	for k := range committed { // in any order
		if strings.HasSuffix(k.Topic, "-changelog") {
			continue // an input: Streams commits no offsets in its own changelogs
		}
		used[k.Topic] = true
		if store, ok := strings.CutSuffix(k.Topic, "-repartition"); ok {
			used[store+"-changelog"] = true
		}
	}
	if d := describeStreamsGroups(r.admin, false, r.id)[r.id]; d.Err == nil && d.Value.Topology != nil { // an error only leaves more doubt
		for _, s := range d.Value.Topology.Subtopologies {
			for _, t := range slices.Concat(s.RepartitionSourceTopics, s.StateChangelogTopics) {
				used[t.Topic] = !d.Value.isSource(t.Topic)
			}
		}
	}
	return used, nil
}
