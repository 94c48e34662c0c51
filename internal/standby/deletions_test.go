package standby

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/metadata/pair"
)

func TestMergeDeletions(t *testing.T) {
	var all []pair.Deletion
	const minute, last = 60_000, 360
	for i := range int64(last) {
		all = MergeDeletions(all, []pair.Deletion{{LogStartOffset: i + 1, ObservedAt: (i + 1) * minute}})
	}
	if len(all) != maxDeletions || all[0].LogStartOffset != 1 || all[len(all)-1].LogStartOffset != last || all[len(all)-2].LogStartOffset != last-1 {
		t.Errorf("got %v", all)
	}
	early, late := pair.Deletion{LogStartOffset: 5, ObservedAt: 1}, pair.Deletion{LogStartOffset: 5, ObservedAt: 2}
	if got := MergeDeletions([]pair.Deletion{late}, []pair.Deletion{early}); !slices.Equal(got, []pair.Deletion{early}) {
		t.Errorf("a deletion that was heard twice becomes %v", got)
	}
}

func TestCutAppliesOnlyEarlierDeletions(t *testing.T) {
	v := lostSource(t)
	v.Reports[0].Deletions = []pair.Deletion{{LogStartOffset: 10, ObservedAt: noon - 3000}, {LogStartOffset: 20, ObservedAt: noon - 1000}, {LogStartOffset: 30, ObservedAt: noon - 999}}
	commit(t, v, storeDeletionsIfDue(v))
	if c := storeDeletionsIfDue(v); c != nil {
		t.Errorf("it stores %+v again", c.Deletions)
	}
	p, c := planOfPromotion(v)
	commit(t, v, c)
	v.Failures = Failures{}
	c = Next(v)
	for _, text := range [][]string{p.Notes, c.Cut.Sentences()} {
		if !strings.Contains(fmt.Sprint(text), "served again: orders-0 below offset 30.") {
			t.Errorf("the later deletion is not in %q", text)
		}
	}
	if !slices.Equal(c.Deletions[0].Deletions, []pair.Deletion{{LogStartOffset: 20}}) || !slices.Equal(c.Cut.Starts["orders"], []int64{20}) {
		t.Errorf("it applies %+v, and the logs start at %v", c.Deletions, c.Cut.Starts)
	}
}
