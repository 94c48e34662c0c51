package fetchloop

import (
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/wire"
)

// jobs collects background work until a test runs it.
type jobs []func(time.Time)

func (j *jobs) add(work func(), done func(time.Time)) {
	*j = append(*j, func(now time.Time) { work(); done(now) })
}

func (j *jobs) run(now time.Time) {
	for _, job := range *j {
		job(now)
	}
	*j = nil
}

// truncating is a Copier with two partitions. The first must be truncated from offset 2 to 1.
type truncating struct {
	*Copier
	t             *testing.T
	now           time.Time
	later         jobs
	first, second *replica.Replica
}

func newTruncating(t *testing.T) *truncating {
	f := newFollower(t, newLeader(t), nil)
	f.loop.Stop() // only c fetches
	c := &truncating{t: t, now: time.Now(), first: f.follow(0), second: f.follow(1)}
	c.Copier = NewCopier(&f.loop.opts, 1, nil, c.later.add)
	c.Update(c.now, c.first, true)
	c.Update(c.now, c.second, true)
	c.next()
	c.answer(records(0, append(batch(t, 0, 0, "a"), batch(t, 1, 0, "b")...)), records(1, nil))
	c.next()
	c.answer(wire.FetchPartitionResponse{DivergingEpoch: 0, DivergingEndOffset: 1})
	return c
}

func records(partition int32, batches []byte) wire.FetchPartitionResponse {
	return wire.FetchPartitionResponse{Partition: partition, Records: batches, DivergingEpoch: -1, DivergingEndOffset: -1}
}

func (c *truncating) next() *wire.FetchRequest {
	c.RetryDelayed(c.now)
	return c.Request(c.now)
}

func (c *truncating) answer(partitions ...wire.FetchPartitionResponse) {
	resp := &wire.FetchResponse{SessionID: 1}
	for _, q := range partitions {
		*resp.Add("", metadatatest.TopicID(1), q.Partition) = q
	}
	if err := c.Answered(c.now, resp, nil); err != nil {
		c.t.Fatal(err)
	}
}

// wantFetch checks that the next request names only one partition, at an offset.
func (c *truncating) wantFetch(partition int32, offset kafka.Offset) *wire.FetchRequest {
	c.t.Helper()
	req := c.next()
	if len(req.Topics) != 1 || len(req.Topics[0].Partitions) != 1 {
		c.t.Fatalf("asks for %+v", req.Topics)
	}
	if p := req.Topics[0].Partitions[0]; p.Partition != partition || p.FetchOffset != offset {
		c.t.Fatalf("asks for %+v, want partition %d at %d", p, partition, offset)
	}
	return req
}

func TestTruncationDelaysNoOtherPartition(t *testing.T) {
	c := newTruncating(t)
	if req := c.next(); len(req.Topics) != 0 || len(req.Forgotten) != 1 || req.MaxWaitMs != waitWhileTruncatingMs {
		t.Errorf("during the truncation: %+v", req)
	}
	c.answer(records(1, batch(t, 0, 0, "c")))
	c.now = c.now.Add(5 * time.Hour) // no backoff ends the wait
	c.wantFetch(1, 1)
	c.answer()
	c.later.run(c.now)
	if req := c.wantFetch(0, 1); req.MaxWaitMs != int32(c.opts.MaxWait.Milliseconds()) {
		t.Errorf("after the truncation, the leader may wait for %d ms", req.MaxWaitMs)
	}
}

// A change of num.replica.fetchers brings a partition back before its truncation has run.
func TestUpdateDuringTruncation(t *testing.T) {
	c := newTruncating(t)
	c.Update(c.now, c.first, true)
	c.wantFetch(0, 2)
	c.later.run(c.now)
	c.wantFetch(0, 1)
}

func TestRemovalDuringTruncation(t *testing.T) {
	c := newTruncating(t)
	c.Update(c.now, c.first, false)
	c.next()
	c.answer()
	c.later.run(c.now)
	if req := c.next(); len(req.Topics) != 0 || len(req.Forgotten) != 0 || c.Paused() {
		t.Errorf("%+v, paused: %v", req, c.Paused())
	}
}
