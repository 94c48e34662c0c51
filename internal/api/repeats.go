package api

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A few bytes can name something whose description is large, such as a group. Kafka answers each
// repetition of such a name, so one request can ask for more memory than the machine has.

// answeredRepeats is the number of repetitions in a request that are answered, as in Kafka. Each
// can be as large as the node's largest group.
const answeredRepeats = 3

// repeats finds the entries of a request that need no answer of their own.
type repeats struct {
	found int
	seen  map[entry]bool
}

// entry is something that a request names. Fields that don't apply are zero.
type entry struct {
	name, topic string
	id          [16]byte
	number      int32
	keys        string // the configs that are asked for
}

func (r *repeats) is(e entry) bool {
	if r.seen == nil {
		r.seen = map[entry]bool{}
	}
	before := len(r.seen)
	r.seen[e] = true
	if len(r.seen) > before {
		return false
	}
	r.found++
	return r.found > answeredRepeats
}

func (r *repeats) names(list *[]string) {
	*list = slices.DeleteFunc(*list, func(name string) bool { return r.is(entry{name: name}) })
}

func (r *repeats) partitions(list *[]int32, of entry) {
	*list = slices.DeleteFunc(*list, func(p int32) bool {
		of.number = p
		return r.is(of)
	})
}

// dropRepeats removes most repeated entries from a request if each would cause much work.
func dropRepeats(req kmsg.Request) {
	var r repeats
	switch q := req.(type) {
	case *kmsg.MetadataRequest: // the handler answers each name once
		q.Topics = slices.DeleteFunc(q.Topics, func(t kmsg.MetadataRequestTopic) bool {
			return t.TopicID != [16]byte{} && r.is(entry{id: t.TopicID})
		})
	case *kmsg.DescribeGroupsRequest:
		r.names(&q.Groups)
	case *kmsg.ConsumerGroupDescribeRequest:
		r.names(&q.Groups)
	case *kmsg.ShareGroupDescribeRequest:
		r.names(&q.GroupIDs)
	case *kmsg.StreamsGroupDescribeRequest:
		r.names(&q.Groups)
	case *kmsg.DeleteGroupsRequest:
		r.names(&q.Groups)
	case *kmsg.DescribeTransactionsRequest:
		r.names(&q.TransactionalIDs)
	case *kmsg.OffsetFetchRequest:
		for i, t := range q.Topics {
			r.partitions(&q.Topics[i].Partitions, entry{topic: t.Topic})
		}
		q.Groups = slices.DeleteFunc(q.Groups, func(g kmsg.OffsetFetchRequestGroup) bool {
			for i, t := range g.Topics {
				r.partitions(&g.Topics[i].Partitions, entry{name: g.Group, topic: t.Topic, id: t.TopicID})
			}
			return g.Topics == nil && r.is(entry{name: g.Group})
		})
	case *kmsg.DescribeProducersRequest:
		for i, t := range q.Topics {
			r.partitions(&q.Topics[i].Partitions, entry{topic: t.Topic})
		}
	case *kmsg.DescribeConfigsRequest:
		q.Resources = slices.DeleteFunc(q.Resources, func(x kmsg.DescribeConfigsRequestResource) bool {
			return r.is(entry{name: x.ResourceName, number: int32(x.ResourceType), keys: fmt.Sprintf("%q", x.ConfigNames)})
		})
	case *kmsg.ListPartitionReassignmentsRequest:
		for i, t := range q.Topics {
			r.partitions(&q.Topics[i].Partitions, entry{topic: t.Topic})
		}
	}
}
