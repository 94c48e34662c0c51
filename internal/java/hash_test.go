package java

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/fixture"
)

func TestStringOrder(t *testing.T) {
	f := func(keys string, capacity int, want string) {
		t.Helper()
		if got := StringOrder(strings.Fields(keys), capacity); !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("the order of %s is %v, want %s", keys, got, want)
		}
	}
	f("b a p", 0, "p a b") // p is 112, so it is in the first of 16 buckets
	f("b a p", 32, "a b p")
	f("BB Aa", 0, "BB Aa") // keys with the same hash keep their order
	f("Aa BB", 0, "Aa BB")
	f("a b c d e f g h i j k p", 0, "p a b c d e f g h i j k")
	f("a b c d e f g h i j k l p", 0, "a b c d e f g h i j k l p") // the table has grown
}

func TestKeysAreHashedOnce(t *testing.T) {
	keys, calls := make([]string, 5000), 0
	for i := range keys {
		keys[i] = strconv.Itoa(i)
	}
	HashOrder(keys, 0, func(s string) int32 { calls++; return Hash(s) })
	if calls != len(keys) {
		t.Errorf("%d hashes for %d keys", calls, len(keys))
	}
}

// A HashMap grows when it is more than three quarters full, not when it is exactly that full.
func TestBuckets(t *testing.T) {
	for size, want := range map[int]int{0: 16, 12: 16, 13: 32, 24: 32, 25: 64, 48: 64, 49: 128} {
		if got := Buckets(size, 0); got != want {
			t.Errorf("%d keys: %d buckets, want %d", size, got, want)
		}
	}
}

func TestHash(t *testing.T) {
	for s, want := range map[string]int32{"": 0, "a": 97, "ab": 97*31 + 98, "日本語\U0001fab5": -857043442} {
		if got := Hash(s); got != want {
			t.Errorf("Hash(%q) is %d, want %d", s, got, want)
		}
	}
}

func TestOrderOfTopicConfigs(t *testing.T) {
	var names, some []string
	for _, r := range fixture.Table(t, "tables/configs-topic.tsv") {
		names = append(names, r["name"])
	}
	for _, n := range StringOrder(names, 0) {
		switch n {
		case "min.insync.replicas", "cleanup.policy", "retention.ms", "segment.index.bytes":
			some = append(some, n)
		}
	}
	// kafka-topics --describe prints a topic's configurations in this order.
	if got := strings.Join(some, " "); got != "min.insync.replicas cleanup.policy retention.ms segment.index.bytes" {
		t.Error(got)
	}
}
