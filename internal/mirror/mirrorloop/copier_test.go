package mirrorloop

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/mirror"
)

func TestCopierForgetsDeletedTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCopier(&flow{
			known:   map[string]bool{"live": true, "missed once": false},
			retired: map[kafka.TopicID]time.Time{{1}: time.Now(), {2}: time.Now().Add(-retiredTime)},
		}, nil)
		c.awaited[kafka.TopicPartition{Topic: "unanswered"}] = new(chunk)
		f := func(topic string, keepsWrites, keepsRest bool) {
			t.Helper()
			tp := kafka.TopicPartition{Topic: topic}
			c.writes[tp], c.paused[tp], c.batchLimits[topic], c.announced[topic] = new(mirror.Writes), suspension{pause: 1}, 1, true
			c.forgetDeleted()
			got := [...]bool{c.writes[tp] != nil, c.paused[tp].pause > 0, c.batchLimits[topic] > 0, c.announced[topic]}
			if want := [...]bool{keepsWrites, keepsRest, keepsRest, keepsRest}; got != want {
				t.Errorf("%s keeps %v, want %v", topic, got, want)
			}
		}
		f("live", true, true)
		f("missed once", true, true)
		f("unanswered", true, false)
		f("deleted", false, false)
		if _, ok := c.retired[kafka.TopicID{1}]; !ok || len(c.retired) != 1 {
			t.Errorf("retired: %v", c.retired)
		}
	})
}
