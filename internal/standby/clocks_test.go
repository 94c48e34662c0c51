package standby

import "testing"

func TestClocks(t *testing.T) {
	c := Clocks(nil).With(1, SkewOf(5050, 0, 100))
	if slow := c.With(1, SkewOf(6050, 1000, 3000)); slow.Range().Min < 4900 {
		t.Errorf("a slow response has replaced a good one: %v", slow)
	}
	if set := c.With(1, SkewOf(1050, 1000, 1100)); set.Range().Min > 0 {
		t.Errorf("a clock that was set back keeps its lead: %v", set)
	}
	if near := (&View{Clocks: c.With(2, SkewOf(5090, 0, 100))}); near.clockWarning() != nil {
		t.Errorf("a difference within the round trip is reported: %v", near.clockWarning())
	}
	far := &View{Clocks: c.With(2, SkewOf(4050, 0, 100))}
	if far.clockWarning() == nil || far.Clocks.Range().Min > 4000 {
		t.Errorf("the clock that is behind doesn't count: %v", far.Clocks)
	}
}
