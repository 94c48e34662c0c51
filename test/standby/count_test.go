//go:build integration

package standby

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// committed returns a topic's values below the last stable offsets, in each partition's order.
// Unlike read, it writes nothing that an application could stumble over.
func (s *site) committed(topic string) (values []string) {
	s.t.Helper()
	c := s.client(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(), kgo.FetchMaxWait(100*time.Millisecond))
	defer c.Close()
	req := &kmsg.ListOffsetsRequest{ReplicaID: -1, IsolationLevel: 1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: topic}}}
	for n := range int32(partitions) {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: n, CurrentLeaderEpoch: -1, Timestamp: -1})
	}
	ctx, ends := s.patient(), map[int32]int64{}
	resp, err := req.RequestWith(ctx, c)
	must.Succeed(s.t, err)
	for _, p := range resp.Topics[0].Partitions {
		if p.ErrorCode != 0 {
			s.t.Fatalf("ListOffsets of %s: error %d", topic, p.ErrorCode)
		} else if p.Offset > 0 {
			ends[p.Partition] = p.Offset
		}
	}
	for len(ends) > 0 {
		f := c.PollFetches(ctx)
		must.Succeed(s.t, f.Err())
		f.EachRecord(func(r *kgo.Record) {
			if !r.Attrs.IsControl() {
				values = append(values, string(r.Value))
			}
			if r.Offset+1 >= ends[r.Partition] {
				delete(ends, r.Partition)
			}
		})
	}
	return values
}

// difference says how an application's output differs from its input.
type difference struct{ missing, repeated, unknown []string }

func compare(output, input []string) (d difference) {
	counts := map[string]int{}
	for _, v := range output {
		counts[v]++
	}
	for _, v := range input {
		if counts[v] == 0 {
			d.missing = append(d.missing, v)
		} else if counts[v] > 1 {
			d.repeated = append(d.repeated, v)
		}
		delete(counts, v)
	}
	for v := range counts {
		d.unknown = append(d.unknown, v)
	}
	return d
}

func (d difference) atLeastOnce() error {
	if d.missing != nil {
		return fmt.Errorf("%d are missing: %q", len(d.missing), d.missing)
	}
	return nil
}

func (d difference) exactlyOnce() error {
	if d.repeated != nil || d.unknown != nil {
		return wait.Final(fmt.Errorf("repeated: %q; not in the input: %q", d.repeated, d.unknown))
	}
	return d.atLeastOnce()
}

// awaitAll waits until a client has got all values. It returns how many it got more than once.
func (l *load) awaitAll(client string, values []string) int {
	l.t.Helper()
	var d difference
	wait.For(l.t, client, func() error {
		got, _, _ := l.seen()
		d = compare(got[client], values)
		return d.atLeastOnce()
	})
	return len(d.repeated)
}
