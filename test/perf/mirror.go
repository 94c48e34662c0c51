package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/highwater/highwater/test/peer"
)

// The rows of -mirror, and the suffix that they have with exactly-once.
const (
	perCPURow    = "records per CPU second"
	perSecondRow = "records per second"
	delayP50Row  = "delay at a steady rate, p50"
	delayP99Row  = "delay at a steady rate, p99"
	steadyCPURow = "CPU at a steady rate"
	peakRow      = "peak memory"
	exactlyOnce  = ", exactly once"
)

// mirrorMode describes one run of a mirror process.
type mirrorMode struct {
	name       string // selected by -only
	suffix     string // of its rows
	properties string // added to mirrorProperties
	backlogs   []traffic
}

// The backlogs are small enough for Java's mirror to copy each in seconds.
var (
	smallRecords = traffic{name: "100 B", topic: "small", size: 100, records: 600_000}
	largeRecords = traffic{name: "1 KB", topic: "large", size: 1024, records: 150_000}
	lz4Records   = traffic{name: "1 KB lz4", topic: "lz4", size: 1024, records: 150_000, lz4: true}

	steadyRecords = traffic{name: "steady rate", topic: "steady", size: 1024, records: 15 * steadyRate}
)

var mirrorModes = []mirrorMode{
	{name: "at least once", backlogs: []traffic{smallRecords, largeRecords, lz4Records}},
	{name: "exactly once", suffix: exactlyOnce, properties: exactlyOnceProperties, backlogs: []traffic{largeRecords}},
}

// mirrorProperties leaves every setting that affects speed at its default. The long session keeps
// the mirror in its group while it is frozen.
const mirrorProperties = `clusters = A, B
A.bootstrap.servers = %s
B.bootstrap.servers = %s
A->B.enabled = true
A.session.timeout.ms = 60000
B.session.timeout.ms = 60000
replication.factor = 1
offset-syncs.topic.replication.factor = 1
checkpoints.topic.replication.factor = 1
heartbeats.topic.replication.factor = 1
config.storage.replication.factor = 1
offset.storage.replication.factor = 1
status.storage.replication.factor = 1
`

const exactlyOnceProperties = `B.exactly.once.source.support = enabled
A.consumer.isolation.level = read_committed
dedicated.mode.enable.internal.rest = true
listeners = http://127.0.0.1:0
`

// javaMirrorOptions gives the JVM the heap and the collector that Kafka's connect-mirror-maker.sh
// and kafka-run-class.sh choose. The first two of KAFKA_OPTS undo the tuning for a short life in
// test/peer/kafka.
var javaMirrorOptions = []string{
	"KAFKA_HEAP_OPTS=-Xms256M -Xmx2G",
	"KAFKA_OPTS=-XX:-UseSerialGC -XX:TieredStopAtLevel=4 -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent -XX:MaxInlineLevel=15",
}

// mirrors measures one MirrorMaker after the other, in each mode. Every run gets two new Highwater
// nodes, so that no mirror finds the positions or the data of another.
func mirrors(o *options, out io.Writer) (*report, error) {
	rep := &report{Machine: machine(), Rounds: o.rounds}
	softwares := o.softwares(out)
	for _, s := range softwares {
		rep.Rivals = append(rep.Rivals, string(s))
	}
	fmt.Fprintf(out, "%s; CPU and memory of the mirror's process\n", rep.Machine)
	fmt.Fprintf(out, "%d partitions; backlogs: median of %d rounds; steady rate: %d records of 1 KB per second\n", mirrorPartitions, o.rounds, steadyRate)
	defer rep.printTrials(out) // also after an error, because the figures so far took minutes
	for _, mode := range mirrorModes {
		if !chosen(o.only, mode.name) {
			continue
		}
		for _, s := range softwares {
			put := func(row string, value float64) { rep.put(string(s), row+mode.suffix, value) }
			err := withMirror(s, mode, o, func(ctx context.Context, m *mirror) error { return m.measure(ctx, mode, o, put) })
			if err != nil {
				return nil, fmt.Errorf("mirror of %s, %s: %w", s, mode.name, err)
			}
		}
	}
	return rep, rep.save(o.json)
}

// mirror is a running MirrorMaker. Its cost does not include the two nodes.
type mirror struct {
	rival
	process        *os.Process
	source, target string // addresses
}

// withMirror starts two nodes and a mirror between them, calls use, and removes them all. The
// context ends if the mirror exits or takes far too long.
func withMirror(s peer.Software, mode mirrorMode, o *options, use func(context.Context, *mirror) error) error {
	highwater := &rival{name: string(peer.Highwater)}
	// Deleted records must leave the disk before the next backlogs fill it.
	properties := []string{"auto.create.topics.enable=false", "log.retention.check.interval.ms=500", "log.segment.delete.delay.ms=0"}
	return beside(highwater, o, "source", properties, func(source *rival) error {
		return beside(highwater, o, "target", properties, func(target *rival) error {
			// A mirror looks for topics when it starts, and then only every ten minutes.
			for _, t := range append(slices.Clone(mode.backlogs), steadyRecords) {
				if _, err := ready(source.addr, t.topic, mirrorPartitions); err != nil {
					return err
				}
			}
			if err := prepareMemory(o.dir, int64(o.scale*1e9)); err != nil {
				return err
			}
			file := filepath.Join(target.node.Home(), "mm2.properties")
			text := fmt.Sprintf(mirrorProperties, source.addr, target.addr) + mode.properties
			if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
				return err
			}
			c := peer.Tool(s, "mirror-maker", file)
			c.Env = append(os.Environ(), javaMirrorOptions...)
			return while(c, file+".log", func(ctx context.Context) error {
				pids := func() []int { return []int{c.Process.Pid} }
				return use(ctx, &mirror{rival{name: string(s), pids: pids}, c.Process, source.addr, target.addr})
			})
		})
	})
}

// while runs a process for as long as use runs. An error includes the end of the process's output,
// which goes to the file log.
func while(c *exec.Cmd, log string, use func(context.Context) error) error {
	f, err := os.Create(log)
	if err != nil {
		return err
	}
	defer f.Close()
	c.Stdout, c.Stderr = f, f
	// Pdeathsig is sent when the thread that forked exits, so no other goroutine may end it.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := c.Start(); err != nil {
		return err
	}
	running, exited := context.WithCancelCause(context.Background())
	go func() {
		c.Wait()
		exited(fmt.Errorf("the process ended with %v", c.ProcessState))
	}()
	ctx, cancel := context.WithTimeout(running, 15*time.Minute)
	defer cancel()
	err = use(ctx)
	c.Process.Kill()
	<-running.Done()
	if err != nil {
		output, _ := os.ReadFile(log)
		return fmt.Errorf("%w\nits output ends with:\n%s", err, output[max(0, len(output)-4000):])
	}
	return nil
}

// measure warms the mirror up, and then measures all rows of a mode.
func (m *mirror) measure(ctx context.Context, mode mirrorMode, o *options, put func(string, float64)) error {
	// The mirror must have started before it is frozen for the first time.
	hello := steadyRecords.scaled(0)
	if err := hello.write(ctx, m.source, nil); err != nil {
		return err
	}
	if err := hello.await(ctx, m.target, offsetsByPartition{}); err != nil {
		return err
	}
	var warm time.Duration // one round fills Highwater's buffers, but a JVM has to compile its code
	if m.name == string(peer.Kafka) {
		warm = cmp.Or(o.warm, time.Duration(o.scale*float64(30*time.Second)))
	}
	for begin, first := time.Now(), true; first || time.Since(begin) < warm; first = false {
		for _, t := range mode.backlogs {
			if _, err := m.backlog(ctx, t.scaled(o.scale/3)); err != nil {
				return fmt.Errorf("warm-up with %s: %w", t.name, err)
			}
		}
	}
	figures := make([]figure, len(mode.backlogs))
	for range o.rounds {
		for i, t := range mode.backlogs {
			s, err := m.round(ctx, t, o.scale)
			if err != nil {
				return fmt.Errorf("%s: %w", t.name, err)
			}
			figures[i].Samples = append(figures[i].Samples, s)
		}
	}
	for i, t := range mode.backlogs {
		const tick = 0.01 // the kernel reports less CPU time than this as 0
		put(perCPURow+", "+t.name, figures[i].median(func(s *sample) float64 { return float64(s.Requests) / max(tick, s.CPU) }))
		put(perSecondRow+", "+t.name, figures[i].median(func(s *sample) float64 { return float64(s.Requests) / s.Wall }))
	}

	// Small batches take other paths through the code, so they need their own warm-up.
	if _, err := m.steady(ctx, steadyRecords.scaled(o.scale/3)); err != nil {
		return fmt.Errorf("warm-up at a steady rate: %w", err)
	}
	s, err := m.steady(ctx, steadyRecords.scaled(o.scale))
	if err != nil {
		return fmt.Errorf("%s: %w", steadyRecords.name, err)
	}
	put(delayP50Row, s.P50/1000)
	put(delayP99Row, s.P99/1000)
	put(steadyCPURow, s.CPU/s.Wall*100)

	mb, err := peakMemory(m.process.Pid)
	if err != nil {
		return err
	}
	put(peakRow, mb)
	return nil
}

// round repeats a backlog for a few seconds, and adds up the samples. A fast mirror needs too few
// of the kernel's clock ticks for one backlog.
func (m *mirror) round(ctx context.Context, t traffic, scale float64) (*sample, error) {
	sum := &sample{}
	for begin := time.Now(); sum.Requests == 0 || time.Since(begin).Seconds() < 3*scale; {
		s, err := m.backlog(ctx, t.scaled(scale))
		if err != nil {
			return nil, err
		}
		sum.Requests, sum.Wall, sum.CPU = sum.Requests+s.Requests, sum.Wall+s.Wall, sum.CPU+s.CPU
	}
	return sum, nil
}

// backlog measures how the mirror copies records that are already waiting, and then deletes them.
// The mirror is frozen while they are written, because a restart would lose the JVM's compiled
// code. They are read only afterwards, so that the reader takes no core from the mirror.
func (m *mirror) backlog(ctx context.Context, t traffic) (*sample, error) {
	from, err := stableOffsets(m.target, t.copy())
	if err != nil {
		return nil, err
	}
	if err := m.process.Signal(syscall.SIGSTOP); err != nil {
		return nil, err
	}
	err = t.write(ctx, m.source, nil)
	before, _ := m.cost()
	begin := time.Now()
	if err := errors.Join(err, m.process.Signal(syscall.SIGCONT)); err != nil {
		return nil, err
	}
	if err := t.await(ctx, m.target, from); err != nil {
		return nil, err
	}
	wall := time.Since(begin)
	if _, err := t.read(ctx, m.target, from); err != nil {
		return nil, err
	}
	after, _ := m.cost()
	s := &sample{Requests: t.records, Wall: wall.Seconds(), CPU: after - before}
	return s, errors.Join(deleteRecords(m.source, t.topic), deleteRecords(m.target, t.copy()))
}

// steady writes records at steadyRate, and measures how long each takes to reach a reader on the
// target.
func (m *mirror) steady(ctx context.Context, t traffic) (*sample, error) {
	from, err := stableOffsets(m.target, t.copy())
	if err != nil {
		return nil, err
	}
	return measure(&m.rival, func() (int64, []time.Duration, error) {
		ctx, stop := context.WithCancelCause(ctx)
		defer stop(nil)
		tick := time.NewTicker(steadyTick)
		defer tick.Stop()
		written := make(chan error, 1)
		go func() {
			err := t.write(ctx, m.source, tick.C)
			if err != nil {
				stop(err)
			}
			written <- err
		}()
		delays, err := t.read(ctx, m.target, from)
		if err != nil {
			stop(err)
		}
		return int64(t.records * t.size), delays, cmp.Or(err, <-written)
	})
}

// peakMemory returns the most resident memory that a process has ever had, in megabytes.
func peakMemory(pid int) (float64, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	var kib float64
	if _, err := fmt.Sscan(rest, &kib); err != nil {
		return 0, fmt.Errorf("peak memory of process %d: %w", pid, err)
	}
	return kib * 1024 / 1e6, nil
}
