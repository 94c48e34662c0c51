package preview

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

func TestExpire(t *testing.T) {
	type offsets = map[kafka.TopicPartition]int64
	p, q := kafka.TopicPartition{Topic: "a"}, kafka.TopicPartition{Topic: "a", Partition: 1}
	logs := Logs{Starts: offsets{p: 10, q: 0}, Ends: offsets{p: 110, q: 50}, AtTime: offsets{p: 30, q: -1}, Sizes: offsets{p: 1000, q: 500},
		Groups: []Group{{ID: "slow", Commits: offsets{p: 20}}, {ID: "done", Commits: offsets{p: 110, q: 50}}, {ID: "other"}}}
	with := func(age, bytes string) Settings {
		return Settings{"cleanup.policy": "delete", "retention.ms": age, "retention.bytes": bytes}
	}
	cut := func(age, bytes string) Cut {
		c, _ := CutOf(with("-1", "-1"), with(age, bytes), time.UnixMilli(5000))
		return c
	}
	f := func(c Cut, want string) {
		t.Helper()
		e := Expire(c, []kafka.TopicPartition{p, q}, logs, func(names []string) string { return strings.Join(names, ",") })
		if got := fmt.Sprint(e.Offsets, e.Total, e.Bytes, e.Groups, len(e.Notes)); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f(cut("1000", "-1"), "70 150 700 [{slow 60 80}] 0")
	f(cut("-1", "600"), "40 150 400 [{slow 30 110}] 0")
	f(Deletion(nil), "150 150 1500 [{slow 140 0}] 0")
	f(Deletion(Settings{"remote.storage.enable": "true"}), "150 150 -1 [{slow 140 0}] 0")
	delete(logs.AtTime, q)
	f(cut("1000", "-1"), "20 100 200 [{slow 10 80}] 1")
}
