package controllerloop

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/schema"
)

func TestISRLines(t *testing.T) {
	d := metadatatest.NewDelta(t)
	metadatatest.Replay(t, d, metadatatest.Topic(1, "t"), metadatatest.Partition(1, 0, 1, 2, 3), metadatatest.Partition(1, 1, 2, 3), metadatatest.Partition(1, 2, 1))
	image, _ := d.Apply()
	var records []controller.Record
	for partition, isr := range [][]int32{{1, 2}, {2, 1}, nil} {
		c := schema.NewPartitionChangeRecord()
		c.TopicID, c.PartitionID, c.ISR = metadatatest.TopicID(1), int32(partition), isr
		records = append(records, controller.Record{Message: c})
	}
	var got []string
	for _, l := range isrLines(image, records) {
		got = append(got, fmt.Sprintf("%s %d %d %v", l.message, l.broker, l.partitions, l.first))
	}
	want := []string{
		"replicas have left the ISR 3 2 [first t-0 oldLeader 1 oldIsr [1 2 3] isr [1 2]]",
		"replicas have joined the ISR 1 1 [first t-1 oldLeader 2 oldIsr [2 3] isr [2 1]]",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

func TestRefusalsAndTimeoutsAreLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lines strings.Builder
		log := &metadataLog{epoch: 1}
		l := startLogging(t, log, slog.New(slog.NewTextHandler(&lines, nil)), func(o *controller.Options) { o.SessionTimeout = 9 * time.Second })
		defer l.Close()
		l.Lead(Leadership{Epoch: 1, Local: true, Image: metadata.Empty()})
		epoch := startBroker(t, l, log)
		for range 3 {
			ask(l, &kmsg.AlterPartitionRequest{Version: 3, BrokerID: 1, BrokerEpoch: epoch - 1, Topics: make([]kmsg.AlterPartitionRequestTopic, 1)}, time.Minute)
		}
		time.Sleep(12 * time.Second)
		synctest.Wait()
		for _, want := range []string{`"refused to change an ISR" leader=1 error="STALE_BROKER_EPOCH`, `session has timed out" broker=1 timeout=9s`} {
			if n := strings.Count(lines.String(), want); n != 1 {
				t.Errorf("%d lines with %s in:\n%s", n, want, lines.String())
			}
		}
	})
}
