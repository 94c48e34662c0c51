package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

// trial is a measurement that does more than put load on a node: it stops, kills or fills the node.
// Each trial runs once per node, after the loads.
type trial struct {
	name string // selected by -only
	run  func(r *rival, o *options, put func(row string, value float64)) error
}

var trials = []trial{
	{"clean start", cleanStarts},
	{"start after kill -9", uncleanStart},
	{"compaction", compaction},
	{"tail latency", tails},
	{"coordinators", coordinators},
	{"security", security},
	{"limited descriptors", limited}, // must be last, because it lowers this program's own limit
}

// goal limits the value of a row. own is the highest acceptable value for Highwater. share is the
// highest acceptable ratio to Kafka's value in the same run, and times is the lowest. 0 means no
// limit.
type goal struct{ own, share, times float64 }

// goals contains the rows with a goal.
var goals = map[string]goal{
	startRow(1000):                  {own: 0.3, share: 0.1},
	startRow(10_000):                {own: 0.8, share: 0.1},
	startRow(100_000):               {own: 5, share: 0.1},
	memoryRow(10_000):               {own: 120},
	memoryRow(100_000):              {own: 500},
	rejoinRow(10_000):               {own: 1},
	moveRow:                         {own: 1.3},
	throttledRow:                    {own: 5},
	uncleanRow:                      {own: 1.2},
	compactRow:                      {share: 0.5},
	commitRow:                       {share: 0.33},
	txnRow:                          {share: 0.5},
	joinRow("classic"):              {share: 1},
	joinRow("consumer"):             {share: 1},
	"CPU: " + joinRow("classic"):    {share: 0.5},
	"CPU: " + joinRow("consumer"):   {share: 0.5},
	tlsFetchRow:                     {share: 0.8},
	loginRow:                        {share: 0.5},
	loadOffsetsRow:                  {own: 1},
	tailRow(1):                      {own: 2},
	tailRow(10):                     {own: 2},
	failRow(killed, "median"):       {own: 1000},
	failRow(killed, "worst"):        {own: 2000},
	failRow(killedActive, "median"): {own: 1000},
	failRow(killedActive, "worst"):  {own: 2000},
	failRow(killedTopics, "median"): {own: 1000},

	oldCPURow:     {share: 0.5},
	pacedRow:      {own: 10},
	unpacedRow:    {own: 10},
	oldMemoryRow:  {own: 256},
	tieredMoveRow: {own: 0.1},

	perCPURow + ", 100 B":              {times: 3},
	perCPURow + ", 1 KB":               {times: 3},
	perCPURow + ", 1 KB lz4":           {times: 3},
	perCPURow + ", 1 KB" + exactlyOnce: {times: 3},
	peakRow:                            {share: 0.1},
	peakRow + exactlyOnce:              {share: 0.1},
	delayP99Row:                        {share: 0.5},
	delayP99Row + exactlyOnce:          {share: 0.5},
}

// units maps prefixes of row names to units. The first match counts.
var units = [][2]string{
	{oldCPURow, "CPU-s/GB"}, {oldRateRow, "GB/s"}, {aloneRow, "ms"}, {pacedRow, "%"}, {unpacedRow, "%"}, {oldMemoryRow, "MB"},
	{storeRateRow, "MB/s"}, {storeMemoryRow, "MB"},
	{commitRow, "µs CPU"}, {txnRow, "s"}, {txnCostRow, "µs CPU"}, {"join", "s"}, {"CPU: join", "CPU-s"}, {loadOffsetsRow, "s"}, {groupMemoryRow, "MB"},
	{tlsFetchRow, "CPU-s/GB"}, {loginRow, "µs CPU"}, {"copy", "s"}, {"reassign", "s"},
	{"create", "s"}, {"idle", "% of a core, MB"}, {"clean", "s"}, {compactRow, "CPU-s/GB"}, {compactWall, "s/GB"}, {"memory", "MB"}, {"descriptors", ""}, {uncleanRow, ""}, {"start", "s"}, {"reading", "s"},
	{tailRow(1), ""}, {tailRow(10), ""}, {"p99.9", "ms"}, {"produce", "s"}, {"fetch", "s"}, {"kill -9", "ms"},
	{peakRow, "MB"}, {"delay", "ms"}, {steadyCPURow, "% of core"},
}

func unitOf(row string) string {
	for _, u := range units {
		if strings.HasPrefix(row, u[0]) {
			return u[1]
		}
	}
	return ""
}

// put stores a value measured by a trial.
func (r *report) put(rival, row string, value float64) {
	if r.Trials == nil {
		r.Trials = map[string]map[string]float64{}
	}
	if r.Trials[row] == nil {
		r.Trials[row] = map[string]float64{}
		r.TrialRows = append(r.TrialRows, row)
	}
	r.Trials[row][rival] = value
}

// printTrials prints a line for each row, with each rival's value, the ratio to Kafka's value, and
// the goals.
func (r *report) printTrials(w io.Writer) {
	if len(r.TrialRows) == 0 {
		return
	}
	rivals := slices.DeleteFunc(slices.Clone(r.Rivals), func(n string) bool { return n == "null" })
	fmt.Fprintf(w, "\n%-46s %-9s", "", "unit")
	for _, n := range rivals {
		fmt.Fprintf(w, "|%12s", n)
	}
	fmt.Fprintf(w, "|%9s | goal\n", "/kafka")
	for _, row := range r.TrialRows {
		fmt.Fprintf(w, "%-46s %-9s", row, unitOf(row))
		for _, n := range rivals {
			if v, ok := r.Trials[row][n]; ok {
				fmt.Fprintf(w, "|%12.3f", v)
			} else {
				fmt.Fprintf(w, "|%12s", "-")
			}
		}
		own, kafka := r.Trials[row]["highwater"], r.Trials[row]["kafka"]
		if kafka > 0 && own > 0 {
			fmt.Fprintf(w, "|%9.3f |", own/kafka)
		} else {
			fmt.Fprintf(w, "|%9s |", "-")
		}
		g := goals[row]
		if g.own > 0 {
			fmt.Fprintf(w, " ≤ %g", g.own)
		}
		if g.own > 0 && g.share > 0 {
			fmt.Fprint(w, ",")
		}
		if g.share > 0 {
			fmt.Fprintf(w, " ≤ %g of Kafka's", g.share)
		}
		if g.times > 0 {
			fmt.Fprintf(w, " ≥ %g times Kafka's", g.times)
		}
		if kafka > 0 && own > 0 && (own < g.times*kafka || (g.share > 0 && own > g.share*kafka)) {
			fmt.Fprint(w, ": missed")
		}
		fmt.Fprintln(w)
	}
}
