package main

// These rows run the scenarios of test/scale/overload on modelled volumes, links and CPU quotas.
// Each figure is from one run on a new cluster. The contenders take turns, except while they only
// wait.

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/test/rig"
	"github.com/highwater/highwater/test/scale/overload"
)

// reading is one figure of a scenario.
type reading struct {
	Name   string
	Goal   string `json:",omitempty"`
	Value  float64
	GaveUp bool `json:",omitempty"` // the true value is larger
}

func (r reading) String() string {
	text := fmt.Sprintf("%.3g", r.Value)
	if r.Value >= 100 {
		text = fmt.Sprintf("%.0f", r.Value)
	}
	if r.GaveUp {
		return "gave up at " + text
	}
	return text
}

type scenario struct {
	name string
	run  func(*overload.Bed, *options) []reading
}

var scenarios = []scenario{
	{"frozen", func(b *overload.Bed, _ *options) []reading {
		threads, failed := overload.FrozenDisk(b)
		return []reading{
			{Name: "threads", Goal: "< 200", Value: float64(threads)},
			{Name: "failed writes, of 1,500", Goal: "0", Value: float64(failed)},
		}
	}},
	{"overload", func(b *overload.Bed, o *options) []reading {
		got := overload.Overload(b, 2, o.load)
		return append(changeReadings(got.Changes),
			reading{Name: "best throughput, batches/s", Value: got.Best},
			reading{Name: "under overload, % of that", Goal: "≥ 80", Value: 100 * got.Rate / got.Best},
			reading{Name: "assignments that a group lost", Goal: "0", Value: float64(got.Rebalances)},
			reading{Name: "a frozen node leaves the ISRs, s", Goal: "≤ 3", Value: got.Noticed.Seconds(), GaveUp: got.Noticed == overload.NoticeLimit},
		)
	}},
	{"reassignment", func(b *overload.Bed, _ *options) []reading {
		slowest, rate := overload.Reassignment(b)
		return []reading{
			{Name: "slowest write, s", Goal: "≤ 0.2", Value: slowest.Seconds()},
			{Name: "the copy, MB/s", Value: rate},
		}
	}},
	{"saturated", func(b *overload.Bed, o *options) []reading {
		got := overload.SaturatedVolume(b, o.load)
		return append(changeReadings(got.Changes),
			reading{Name: "slowest write, s", Goal: "< 2", Value: got.SlowestWrite.Seconds()},
			reading{Name: "the readers, MB/s", Value: got.MBPerSecond},
		)
	}},
	{"seek", func(b *overload.Bed, _ *options) []reading {
		alone, seeking := overload.Seek(b)
		return []reading{
			{Name: "slowest write alone, ms", Value: 1000 * alone.Seconds()},
			{Name: "beside a seek, ms", Goal: "the same", Value: 1000 * seeking.Seconds()},
		}
	}},
	{"kill", func(b *overload.Bed, _ *options) []reading {
		return []reading{{Name: "% of the active segments read", Goal: "< 5", Value: 100 * overload.StartAfterKill(b)}}
	}},
	{"terabyte", func(b *overload.Bed, o *options) []reading {
		got := overload.StartWithTerabyte(b, o.giveUp)
		return []reading{
			{Name: "start after a kill, s", Goal: "≤ 60", Value: got.Time.Seconds(), GaveUp: got.GaveUp},
			{Name: "disk reads", Value: float64(got.Reads), GaveUp: got.GaveUp},
			{Name: "MB read, without holes", Value: float64(got.BytesRead) / rig.MB, GaveUp: got.GaveUp},
			{Name: "logs to read in full, of 2,000", Value: float64(got.Unsynced)},
		}
	}},
	{"replay", func(b *overload.Bed, _ *options) []reading {
		uncommitted, committed := overload.Replay(b)
		return []reading{
			{Name: "read_committed, MB/s", Goal: "≥ 100", Value: overload.ReplayMB / committed.Time.Seconds()},
			{Name: "read_committed, disk reads per MB", Value: float64(committed.Reads) / overload.ReplayMB},
			{Name: "read_uncommitted, MB/s", Value: overload.ReplayMB / uncommitted.Time.Seconds()},
			{Name: "read_uncommitted, disk reads per MB", Value: float64(uncommitted.Reads) / overload.ReplayMB},
		}
	}},
	{"search", func(b *overload.Bed, _ *options) []reading {
		got := overload.SearchByTime(b)
		return []reading{
			{Name: "disk reads for each segment", Goal: "≤ 1", Value: float64(got.Reads) / overload.SearchedSegments},
			{Name: "200 segments, s", Value: got.Time.Seconds()},
		}
	}},
	{"link", func(b *overload.Bed, _ *options) []reading {
		return []reading{{Name: "a new replica at 60 ms, MB/s", Goal: "≥ 45", Value: overload.LongLink(b)}}
	}},
}

func changeReadings(c overload.Changes) []reading {
	return []reading{
		{Name: "changes of a leader", Goal: "0", Value: float64(c.Leaders)},
		{Name: "changes of an ISR", Goal: "0", Value: float64(c.ISRs)},
		{Name: "new epochs of the quorum", Goal: "0", Value: float64(c.QuorumEpochs)},
	}
}

// modelled runs the chosen scenarios, and prints the rows of each when all contenders have ended
// it. A contender that fails doesn't stop the others.
func modelled(o *options, out io.Writer) (*report, error) {
	todo := slices.DeleteFunc(slices.Clone(scenarios), func(s scenario) bool { return !chosen(o.only, s.name) })
	if len(todo) == 0 {
		return nil, fmt.Errorf("-only %s names no scenario; test/perf/README.md lists them", o.only)
	}
	contenders, err := o.isolatedContenders(out)
	if err != nil {
		return nil, err
	}
	rep := &report{Machine: machine(), Rounds: 1, Modelled: map[string][][]reading{}}
	fmt.Fprintf(out, "%s; modelled hardware; loads of %v\n\n%-50s", rep.Machine, o.load, "")
	for _, c := range contenders {
		rep.Rivals = append(rep.Rivals, c.name)
		fmt.Fprintf(out, "|%17s", c.name)
	}
	fmt.Fprintln(out, "| goal")

	var (
		turn, reporting sync.Mutex
		running         sync.WaitGroup
	)
	errs := make([]error, len(todo))
	for i, s := range todo {
		running.Go(func() {
			var columns [][]reading
			columns, errs[i] = s.runAll(o, contenders, &turn)
			reporting.Lock()
			defer reporting.Unlock()
			rep.Modelled[s.name] = columns
			printReadings(out, s.name, columns)
		})
		if s.name != "kill" { // its nodes do nothing for two minutes, so the next scenario may begin
			running.Wait()
		}
	}
	running.Wait()
	return rep, errors.Join(append(errs, rep.save(o.json))...)
}

// runAll returns the readings of each contender.
func (s scenario) runAll(o *options, contenders []contender, turn sync.Locker) ([][]reading, error) {
	columns, errs := make([][]reading, len(contenders)), make([]error, len(contenders))
	var running sync.WaitGroup
	for i, c := range contenders {
		running.Go(func() {
			err := overload.Run(c.Options, turn, func(b *overload.Bed) {
				begin := time.Now()
				columns[i] = s.run(b, o)
				fmt.Fprintf(os.Stderr, "%s, %s: %v after %.0f s\n", s.name, c.name, columns[i], time.Since(begin).Seconds())
			})
			if err != nil {
				errs[i] = fmt.Errorf("%s, %s: %w", s.name, c.name, err)
			}
		})
	}
	running.Wait()
	return columns, errors.Join(errs...)
}

func printReadings(w io.Writer, scenario string, columns [][]reading) {
	complete := slices.IndexFunc(columns, func(c []reading) bool { return c != nil })
	if complete < 0 {
		return
	}
	for i, row := range columns[complete] {
		fmt.Fprintf(w, "%-13s%-37s", scenario, row.Name)
		for _, column := range columns {
			cell := "failed"
			if column != nil {
				cell = column[i].String()
			}
			fmt.Fprintf(w, "|%17s", cell)
		}
		fmt.Fprintln(w, "|", row.Goal)
	}
}
