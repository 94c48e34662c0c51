package hints

import (
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

func TestMetadataWait(t *testing.T) {
	calm, round, began := &Verdict{}, &Verdict{Silent: []kafka.BrokerID{1}, Round: 70}, time.Unix(1, 0)
	f := func(c *Connection, v *Verdict, after, want time.Duration) {
		t.Helper()
		if got := c.MetadataWait(began.Add(after), v); got != want {
			t.Errorf("%v after %v: %v, want %v", c.Library, after, got, want)
		}
	}
	producer := connectionOf(oldLibrdkafka, "a batch", calm)
	f(producer, calm, 0, 0)
	producer.Produces(began, round, produceWithEndpoints, false)
	f(producer, round, 50*time.Millisecond, resendTime-50*time.Millisecond)
	f(producer, round, time.Second, 0)

	consumer := connectionOf(oldLibrdkafka, "no rack", calm)
	consumer.Fetches(began, round, fetchWithEndpoints)
	f(consumer, round, 0, 0)
	f(connectionOf(oldLibrdkafka, "a batch", round), round, 0, 0)
	f(connectionOf(newJava, "a batch", calm), round, 0, 0)
}
