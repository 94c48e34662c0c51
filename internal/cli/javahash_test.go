package cli

import (
	"slices"
	"strconv"
	"strings"
	"testing"
)

func TestJavaOrder(t *testing.T) {
	f := func(keys string, capacity int, want string) {
		t.Helper()
		if got := javaOrder(strings.Fields(keys), capacity); !slices.Equal(got, strings.Fields(want)) {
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
	byBucket(keys, 8192, func(s string) uint32 { calls++; return javaHash(s) })
	if calls != len(keys) {
		t.Errorf("%d hashes for %d keys", calls, len(keys))
	}
}
