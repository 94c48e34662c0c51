package controllerloop

// This file logs the changes of ISRs. One decision can change thousands, so a line counts the
// partitions of a broker, and describes the first.

import (
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
)

const (
	leftISR   = "replicas have left the ISR"
	joinedISR = "replicas have joined the ISR"
)

// isrLine is about the replicas of one broker.
type isrLine struct {
	message    string
	broker     kafka.BrokerID
	partitions int
	first      []any // attributes
}

// isrLines needs the image from before the records.
func isrLines(before *metadata.Image, records []controller.Record) (lines []isrLine) {
	var topic *metadata.Topic // its records tend to be adjacent
	for _, r := range records {
		change, ok := r.Message.(*schema.PartitionChangeRecord)
		if !ok || change.ISR == nil {
			continue
		}
		if topic == nil || topic.ID != change.TopicID {
			topic = before.TopicByID(change.TopicID)
		}
		if topic == nil { // the same records create it
			continue
		}
		old, _ := topic.Partition(change.PartitionID)
		count := func(message string, broker kafka.BrokerID) {
			i := slices.IndexFunc(lines, func(l isrLine) bool { return l.message == message && l.broker == broker })
			if i < 0 {
				first := kafka.TopicPartition{Topic: topic.Name, Partition: change.PartitionID}
				i, lines = len(lines), append(lines, isrLine{message, broker, 0, []any{"first", first, "oldLeader", old.Leader, "oldIsr", old.ISR, "isr", change.ISR}})
			}
			lines[i].partitions++
		}
		for _, id := range old.ISR {
			if !slices.Contains(change.ISR, int32(id)) {
				count(leftISR, id)
			}
		}
		for _, id := range change.ISR {
			if !slices.Contains(old.ISR, kafka.BrokerID(id)) {
				count(joinedISR, kafka.BrokerID(id))
			}
		}
	}
	return lines
}

func (d *Decider) logISRs(lines []isrLine) {
	for _, l := range lines {
		d.log.Info(l.message, append([]any{"broker", l.broker, "partitions", l.partitions}, l.first...)...)
	}
}

// refusalPause limits the lines about refusals, because a leader may ask again after every fetch.
const refusalPause = 10 * time.Second

// logRefusedISR names the first change that a response to AlterPartition refuses.
func (d *Decider) logRefusedISR(now time.Time, req kmsg.Request, resp *kmsg.AlterPartitionResponse) {
	asked, ok := req.(*kmsg.AlterPartitionRequest)
	if !ok || now.Sub(d.refusalLogged) < refusalPause {
		return
	}
	log := func(code int16, about ...any) {
		d.refusalLogged = now
		d.log.Info("refused to change an ISR", append([]any{"leader", asked.BrokerID, "error", kerr.ForCode(code)}, about...)...)
	}
	if resp.ErrorCode != 0 {
		log(resp.ErrorCode)
		return
	}
	for _, t := range resp.Topics {
		topic := cmp.Or(d.active.Image().TopicByID(t.TopidID), d.active.Image().Topic(t.Topic))
		for _, p := range t.Partitions {
			accepted := p.ErrorCode == 0 || p.ErrorCode == kerr.NewLeaderElected.Code
			if !accepted && topic != nil {
				log(p.ErrorCode, "partition", kafka.TopicPartition{Topic: topic.Name, Partition: p.Partition})
				return
			}
		}
	}
}
