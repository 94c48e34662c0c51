package mirrorloop

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/highwatertest"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/mirror"
	"github.com/highwater/highwater/internal/testkit/must"
)

// TestSameSource has one node for both clusters. Each copy has the records a, b and c, and a source
// with other ones stands for a restored one.
func TestSameSource(t *testing.T) {
	node, ctx := highwatertest.Start(t), t.Context()
	file, err := config.ParseProperties(fmt.Appendf(nil, "clusters=A,B\nA.bootstrap.servers=%s\nB.bootstrap.servers=%[1]s,%[1]s\nA->B.enabled=true", node.Brokers()[0]))
	must.Succeed(t, err)
	conf, report := mirror.Load("mm2.properties", file, Checker{})
	if conf == nil {
		t.Fatal(report.Findings)
	}
	flow, err := newFlow(conf.Flow("A", "B"), slog.New(slog.DiscardHandler))
	must.Succeed(t, err)
	defer flow.close()
	now := time.Now()
	create := func(topic, values string) (last mirror.Entry) {
		_, err := kadm.NewClient(flow.target.Client).CreateTopic(ctx, 1, 1, nil, topic)
		must.Succeed(t, err)
		for _, v := range []byte(values) {
			r := &kgo.Record{Topic: topic, Value: []byte{v}, Timestamp: now}
			must.Succeed(t, flow.writer.ProduceSync(ctx, r).FirstErr())
			last = entryOf(r)
		}
		return last
	}
	f := func(topic, values string, lastKnown, want bool) {
		t.Helper()
		tp := kafka.TopicPartition{Topic: topic}
		create(topic, values)
		last := create("A."+topic, "abc")
		source, target, err := flow.lookAtBoth(ctx, []kafka.TopicPartition{tp}).of(tp)
		must.Succeed(t, err)
		target.Stable, target.End = 0, 0 // as it was before the copy began
		cursor, err := flow.Resume(mirror.Start{Saved: mirror.NoPosition, Source: source, Target: target, Writes: new(mirror.Writes)})
		must.Succeed(t, err)
		for offset := range kafka.Offset(3) {
			cursor.Copied(offset, offset, source.Epoch, -1)
		}
		if lastKnown {
			cursor.SetLastCopied(last)
		}
		p := &partition{TopicPartition: tp, Cursor: cursor}
		s := &session{copier: newCopier(flow, nil), partitions: map[kafka.TopicPartition]*partition{tp: p}}
		s.consumer, err = flow.connect("A", flow.reader.conf)
		must.Succeed(t, err)
		must.Succeed(t, s.consumer.Ping(ctx))
		if !s.sameSource(ctx, []*chunk{{partition: p}}) {
			t.Errorf("%s: the source is checked although no connection has ended", topic)
		}
		s.consumer.Close()
		if got := s.sameSource(ctx, []*chunk{{partition: p}}); got != want {
			t.Errorf("%s: got %v after a connection has ended", topic, got)
		}
		if cursor.Copy.Complete != 0 {
			t.Errorf("%s: the check has changed the ledger, so the next session would not warn", topic)
		}
	}
	f("same-record", "abcd", true, true)
	f("other-record", "abxd", true, false)
	f("same-tail", "abcd", false, true)
	f("other-tail", "axcd", false, false)
}
