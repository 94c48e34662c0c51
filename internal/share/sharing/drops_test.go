package sharing

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/internal/coordinator/share"
	"github.com/highwater/highwater/internal/kafka"
)

func TestDropLogIsBounded(t *testing.T) {
	b := newBroker(t)
	drop := func(partition int32, first, last kafka.Offset) {
		b.drops.add("g", kafka.TopicPartition{Topic: "t", Partition: partition}, []share.Batch{{First: first, Last: last}})
	}
	const line = dropMessage + "group=g partition=t-"
	drop(0, 1, 1)
	b.logs(line + "0 records=1 offsets=1")

	drop(0, 2, 2)
	drop(0, 3, 4)
	drop(0, 7, 7)
	b.logs()
	b.timer()
	b.logs(line + "0 records=4 offsets=2-4,7")

	for i := range int64(1000) {
		drop(0, 2*i, 2*i)
	}
	want := []string{line + "0 records=1000 offsets=0,2,4,6,8,10,12,14,16,18,20,22,24,26,28,30,32,34,36,38 othersWithin=40-1998"}
	for p := int32(1); p < maxDropLines+3; p++ {
		drop(p, 0, 1)
		want = append(want, fmt.Sprint(line, p, " records=2 offsets=0-1"))
	}
	b.FlushLog()
	b.logs(append(want[:maxDropLines], `"share groups dropped records at the delivery limit in more partitions" records=6`)...)

	b.timer() // a pause without drops is the last one
	drop(0, 9, 9)
	b.logs(line + "0 records=1 offsets=9")
}
