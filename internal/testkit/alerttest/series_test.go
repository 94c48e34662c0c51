package alerttest

import "testing"

func TestFindIn(t *testing.T) {
	inputs := Series{shapeOf(`m{job="j",topic="t",kind="behind"}`)}
	f := func(scraped string, want bool) {
		t.Helper()
		if err := inputs.FindIn(scraped); (err == nil) != want {
			t.Errorf("%s: %v", scraped, err)
		}
	}
	f(`m{kind="behind",topic="other",directory=""} 1`, true)
	f(`m_total{kind="behind",topic="t"} 1`, false)
	f(`m{kind="late",topic="t"} 1`, false)
	f(`m{kind="behind"} 1`, false)
	f(`m{kind="behind",topic="t",partition="0"} 1`, false)
	f(`# TYPE m gauge`, false)
}
