package replica

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

func TestTakeTraffic(t *testing.T) {
	s := new(Set)
	r := &Replica{set: s, partition: kafka.TopicPartition{Topic: "t"}, counters: new(counters)}
	f := func(c Counter, n int64, want string) {
		t.Helper()
		r.Count(c, n)
		r.Count(c, n)
		got := ""
		s.TakeTraffic(func(topic string, growth Counts) { got += fmt.Sprint(topic, "=", growth[c]) })
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	f(MessagesIn, 1, "")
	s.WatchTraffic()
	f(BytesIn, 3, "t=6")
	f(Fetches, 1, "")
	f(BytesOut, 0, "")
	f(BytesIn, 1, "t=2")
}
