//go:build integration

package main

import (
	"bytes"
	"encoding/xml"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// margin is the factor by which a ratio may exceed its goal in this test. The run is short, so it
// also measures other activity on the machine. A disk busy with writeback has caused 2.7 times the
// goal in one row. Only the long run checks the goals themselves.
const margin = 8

// TestShort runs the entire short benchmark. It only fails on gross errors: a row that does not
// run, a ratio far above its goal, or unbounded memory growth.
func TestShort(t *testing.T) {
	var out bytes.Buffer
	rep, err := run(options{short: true, kafka: "no", dir: t.TempDir()}, &out)
	if err != nil {
		t.Fatalf("%v\n%s", err, out.String())
	}
	t.Logf("\n%s", out.String())
	for _, l := range loads {
		if goal := map[string]float64{"1.0": 1, "1.1": 1.1, "1.15": 1.15, "1.25": 1.25, "1.3": 1.3, "1.5": 1.5}[l.goal]; goal > 0 {
			switch got := rep.ratio(l.name, "highwater", "null"); {
			case got == 0:
				t.Errorf("%s was not measured", l.name)
			case got > goal*margin:
				t.Errorf("%s costs %.2f times what the null broker's does; the goal is %v", l.name, got, goal)
			}
		}
	}
	// Only the long run checks the trials' goals; here, the trials only have to return values.
	for _, row := range []string{startRow(1000), memoryRow(1000), uncleanRow, compactRow, tailRow(1), tailRow(10)} {
		if _, ok := rep.Trials[row]["highwater"]; !ok {
			t.Errorf("%s was not measured", row)
		}
	}
	if m := rep.Memory["highwater"]; m[0] > 80 || m[1] > 300 {
		t.Errorf("highwater holds %.0f MB idle and %.0f MB under load; the goals are 40 and 150", m[0], m[1])
	}
}

// TestNull runs every row against the null broker alone. As the baseline, it should accept the
// whole load and return it.
func TestNull(t *testing.T) {
	var out bytes.Buffer
	rep, err := run(options{short: true, kafka: "no", noNode: true, scale: 0.01, dir: t.TempDir()}, &out)
	if err != nil {
		t.Fatalf("%v\n%s", err, out.String())
	}
	for _, l := range loads {
		if f := rep.Figures[l.name]["null"]; f == nil || f.PerSec == 0 || !strings.Contains(out.String(), l.name) {
			t.Errorf("%s: %+v", l.name, f)
		}
	}
}

// TestNullRefuses tests that the null broker rejects invalid batches. Without these checks, it
// would be too cheap a baseline.
func TestNullRefuses(t *testing.T) {
	r, err := startNull(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer r.stop()
	c, err := dial(r.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, codec := range []string{"", "lz4", "zstd"} {
		batch, err := recordBatch(5000, 100, codec)
		if err != nil {
			t.Fatal(err)
		}
		send := func(b []byte) []byte {
			t.Helper()
			if _, err := c.Write(produceFrame("t", 1, b)); err != nil {
				t.Fatal(err)
			}
			a, err := c.frame(nil)
			if err != nil {
				t.Fatal(err)
			}
			return a[4+4+2+1+4+4:]
		}
		if code := send(batch)[:2]; code[1] != 0 {
			t.Errorf("%q: a good batch gives code %v", codec, code)
		}
		bad := bytes.Clone(batch)
		bad[len(bad)-1] ^= 1
		if code := send(bad)[:2]; code[1] == 0 {
			t.Errorf("%q: a batch with a wrong CRC is taken", codec)
		}
		if codec == "" {
			continue
		}
		lies := bytes.Clone(batch) // claims one record more than there is
		lies[60]++
		lies = stamped(lies)
		if code := send(lies)[:2]; code[1] == 0 {
			t.Errorf("%q: a batch that counts wrongly is taken", codec)
		}
	}
	// The batch is returned unchanged, except for the offset and the epoch.
	batch, _ := recordBatch(5000, 100, "zstd")
	if _, err := c.Write(fetchFrame("t", 0, 1<<20)); err != nil {
		t.Fatal(err)
	}
	a, err := c.frame(nil)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Contains(a, batch[61:]) {
		t.Error("a batch that was written does not come back")
	}
	if next, size, err := nextOffset(a, "t"); err != nil || next < 3 || size < len(batch) {
		t.Errorf("fetched up to %d, %d bytes, %v", next, size, err)
	}
}

// TestApps runs the loads that need something special for a moment, and draws them.
func TestApps(t *testing.T) {
	var out bytes.Buffer
	chart := filepath.Join(t.TempDir(), "chart.svg")
	loads := []string{"synced", "backlog", "zones"}
	rep, err := run(options{apps: true, short: true, kafka: "no", noOld: true, only: strings.Join(loads, ","), scale: 0.05, chart: chart, dir: t.TempDir()}, &out)
	if err != nil {
		t.Fatalf("%v\n%s", err, out.String())
	}
	drawn, err := os.ReadFile(chart)
	if err != nil || xml.Unmarshal(drawn, new(struct{})) != nil {
		t.Errorf("the chart is no XML: %v\n%s", err, drawn)
	}
	for _, name := range loads {
		if s := rep.Apps[name]["highwater"]; len(s) != 1 || s[0].CPU == 0 || !bytes.Contains(drawn, []byte(">"+name+"<")) {
			t.Errorf("%s was not measured or drawn:\n%s", name, out.String())
		}
	}
}

// TestMirror runs every row of -mirror with few records, and without Java's mirror. The benchmark
// itself checks that each record arrives.
func TestMirror(t *testing.T) {
	var out bytes.Buffer
	rep, err := run(options{mirror: true, short: true, kafka: "no", scale: 0.01, dir: t.TempDir()}, &out)
	if err != nil {
		t.Fatalf("%v\n%s", err, out.String())
	}
	for _, mode := range mirrorModes {
		for _, row := range []string{perCPURow + ", " + largeRecords.name, delayP99Row, peakRow} {
			if rep.Trials[row+mode.suffix]["highwater"] <= 0 {
				t.Errorf("%s was not measured:\n%s", row+mode.suffix, out.String())
			}
		}
	}
}

// TestSteady runs a short round. It ends only once retention, the cleaner and the copy are done.
func TestSteady(t *testing.T) {
	var out bytes.Buffer
	rep, err := run(options{steady: true, rate: 5, short: true, kafka: "no", noOld: true, only: "upkeep", scale: 0.03, dir: t.TempDir()}, &out)
	if err != nil {
		t.Fatalf("%v\n%s", err, out.String())
	}
	if s := rep.Apps["upkeep"]["highwater"]; len(s) != 1 || s[0].CPU == 0 || !strings.Contains(out.String(), "upkeep") {
		t.Errorf("nothing was measured or printed:\n%s", out.String())
	}
}

func TestHighestRate(t *testing.T) {
	f := func(quickUpTo, takes, want int) {
		t.Helper()
		got, err := highestRate([]string{"2", "5", "10", "20"}, func(a app) (appSample, error) {
			return appSample{Rate: float64(min(a.rate, takes)), P99: float64(p99Limit * a.rate / quickUpTo)}, nil
		})
		if err != nil || got.Rate != float64(want) {
			t.Errorf("got %v, %v, want %d", got.Rate, err, want)
		}
	}
	f(1000, 99000, 0)
	f(11000, 99000, 10000)
	f(99000, 99000, 20000)
	f(99000, 6000, 5000)
}
