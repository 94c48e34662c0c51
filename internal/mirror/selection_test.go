package mirror

import (
	"strings"
	"testing"
)

func TestOmissions(t *testing.T) {
	f := func(topic, want string, lines ...string) {
		t.Helper()
		got := strings.Join(flowOf(t, lines...).TopicOmissions([]string{topic}), "\n")
		if !strings.Contains(got, want) || (want == "" && got != "") {
			t.Errorf("%s with %q: %s", topic, lines, got)
		}
	}
	f("orders", "")
	f("orders", "order in the key topics matches nothing on A", "topics=order,orders")
	f("shop.A.events", "shop.A.events is left out, because its name has the alias")
	f("B.orders", "B.orders is left out")
	f("B.orders", "", "B->A.enabled=true")
	f("B.heartbeats", "")
	f("mm2-offset-syncs.B.internal", "")
	f("x.replica", "")
	f("x.replica", "topics.exclude matches it", "topics=x.replica")
	f("__x", "internal topic", "topics=__x")
	says(t, flowOf(t, "groups=g,connect-s").GroupOmissions([]string{"g", "connect-s"}), "the group connect-s is left out")
	says(t, flowOf(t).GroupOmissions([]string{"connect-s"}), "")
	equal(t, len(flowOf(t, "groups=g,h").GroupOmissions([]string{"g"})), 1)
}

func TestDamageAdvice(t *testing.T) {
	l := logWith(1, 2, 3, 4, 5)
	l.records[1].damaged, l.records[2].damaged, l.records[4].damaged = true, true, true
	for from, want := range map[int64]string{0: `"offset":N`, 1: `"offset":2`, 4: `"offset":4`} {
		says(t, []string{DamageAdvice(l.look(), from).Error()}, want)
	}
	says(t, []string{DamageAdvice(nil, 1).Error()}, `"offset":N`)
}
