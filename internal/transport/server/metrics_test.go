package server

import (
	"maps"
	"strconv"
	"strings"
	"testing"
)

func TestSoftwareIsBounded(t *testing.T) {
	var m Metrics
	open := func(name string) Software {
		m.Connections.Add(1)
		return m.moveSoftware(Software{}, Software{name, "1"})
	}
	counted := []Software{open("a"), open("a"), open(strings.Repeat("x", maxSoftwareBytes))}
	counted[0] = m.moveSoftware(counted[0], Software{"b", "2"})
	if got := m.Software(); !maps.Equal(got, map[Software]int64{{"a", "1"}: 1, {"b", "2"}: 1, {"unknown", "unknown"}: 1}) {
		t.Error(got)
	}
	for i := range 2 * maxSoftware {
		counted = append(counted, open(strconv.Itoa(i)))
	}
	counted = append(counted, open("a"))
	if got := m.Software(); len(got) != maxSoftware+1 || got[Software{"a", "1"}] != 2 {
		t.Errorf("%d kinds of software, %d connections of the first", len(got), got[Software{"a", "1"}])
	}
	for _, s := range counted {
		m.moveSoftware(s, Software{})
		m.Connections.Add(-1)
	}
	if got := m.Software(); len(got) > 0 {
		t.Errorf("without connections: %v", got)
	}
}
