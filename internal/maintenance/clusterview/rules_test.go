package clusterview

import (
	"slices"
	"testing"

	"github.com/highwater/highwater/internal/metadata/topicrules"
)

func TestRulesThatOnlyBrokersHave(t *testing.T) {
	got := new(View).ruleNotices(topicrules.Rules{MinISR: 2}, topicrules.Rules{MinISR: 2, MinReplicas: 3})
	if len(got) != 1 || !slices.Equal(got[0].Names, []string{"highwater.topic.rules.min.replicas=3"}) {
		t.Errorf("got %+v", got)
	}
}
