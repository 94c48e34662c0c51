package groups

import (
	"fmt"
	"slices"
	"testing"
)

func TestBatchFetchesWhatIsExpectedOnce(t *testing.T) {
	var requests [][]int
	b := batch[int, int]{fetch: func(keys ...int) map[int]int {
		requests = append(requests, slices.Sorted(slices.Values(keys)))
		squares := map[int]int{}
		for _, key := range keys {
			squares[key] = key * key
		}
		return squares
	}}
	for _, key := range []int{2, 1, 3, 7, 2} {
		if got := b.get(slices.Values([]int{1, 2, 3}), key)[key]; got != key*key {
			t.Errorf("key %d: got %d", key, got)
		}
	}
	if got := fmt.Sprint(requests); got != "[[1 2 3] [7]]" {
		t.Errorf("the requests were %s", got)
	}
}
