package arrival

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
)

func TestRefusalsAreBoundedAndLoseNoClient(t *testing.T) {
	var all Refusals
	for i := range kafka.Offset(100) {
		all = all.With(fmt.Sprint(i), i).With("again", i)
	}
	for i := range kafka.Offset(100) {
		if end := all.EndOf(fmt.Sprint(i)); end <= i {
			t.Errorf("client %d: %d", i, end)
		}
	}
	if len(all) != maxRefusals || all.End() != 100 || all.EndOf("stranger") > 90 {
		t.Errorf("%v", all)
	}
}
