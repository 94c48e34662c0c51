package main

// These loads show what a sync costs on a cloud's volume. Three nodes, their volumes and their load
// need more than a small machine's cores, and would mostly wait for those. So -slower stretches the
// time of the volumes and of the load, and the results are converted back. That hides most of what
// the CPU and the network add: trust the differences between two contenders, and not their ratios.

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/test/peer"
	"github.com/highwater/highwater/test/rig"
	"github.com/highwater/highwater/test/scale/overload"
)

// quickVolume completes a lone write in 1 ms, including its turn in the queue.
var quickVolume = rig.Limits{Latency: 667 * time.Microsecond, IOPS: 3000, MBPerSecond: 125}

const (
	volumeSize = 40 << 30 // enough for the largest journal
	javaBatch  = 16384    // the default of Java's batch.size
	killLoad   = "kill"   // ends with the kill of a node, and times its start
)

// volumeLoads returns the loads that -only names, such as steady-100, or steady for all its sizes.
func volumeLoads(only string) (loads []app) {
	add := func(a app, partitions ...int) {
		for _, n := range partitions {
			sized := a
			sized.name, sized.partitions = fmt.Sprint(a.name, "-", n), n
			if names := strings.Split(only, ","); only == "" || slices.Contains(names, a.name) || slices.Contains(names, sized.name) {
				loads = append(loads, sized)
			}
		}
	}
	add(app{name: "one", producers: 1, size: 1024, pace: oneAtATime}, 1, 100)
	add(app{name: "transaction", producers: 1, size: 1024, pace: inTransactions}, 10)
	add(app{name: "small", producers: 50, rate: 3000, size: 200}, 1, 100, 1000)
	add(app{name: "steady", producers: 4, rate: 10000, size: 1024, linger: usualLinger, batch: javaBatch}, 1, 100, 1000)
	add(app{name: killLoad, producers: 4, rate: 10000, size: 1024, linger: usualLinger, batch: javaBatch}, 100)
	add(app{name: "full", producers: 4, size: 4000, linger: usualLinger, batch: javaBatch, pace: flatOut}, 100)
	add(app{name: "bulk", producers: 4, size: 4000, linger: usualLinger, pace: flatOut}, 100)
	return loads
}

// onVolumes gives each contender a new cluster in each round, and prints the table.
func onVolumes(o *options, out io.Writer) (*report, error) {
	loads := volumeLoads(o.only)
	if len(loads) == 0 || o.slower < 1 || o.slower > 1000 {
		return nil, errors.New("-only must name a load, and -slower be from 1 to 1000; see test/perf/README.md")
	}
	contenders, err := o.isolatedContenders(out)
	if err != nil {
		return nil, err
	}
	rep := &report{Machine: machine(), Rounds: o.rounds, Apps: map[string]map[string]appSamples{}}
	for _, c := range contenders {
		rep.Rivals = append(rep.Rivals, c.name)
	}
	defer rep.printVolumes(out, o, loads) // also after an error, because the figures so far took minutes
	for round := range o.rounds {
		for _, c := range contenders {
			if err := volumeRound(o, rep, c, loads); err != nil {
				return rep, fmt.Errorf("%s, round %d: %w", c.name, round+1, err)
			}
		}
	}
	return rep, rep.save(o.json)
}

// isolatedContenders installs the contenders, and then leaves the machine's network.
func (o *options) isolatedContenders(out io.Writer) ([]contender, error) {
	contenders, err := o.contenders(out)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(contenders, contender.isKafka) {
		// Any use of the script installs Kafka, which needs the network.
		if text, err := peer.Tool(peer.Kafka, "--class", "server-start").CombinedOutput(); err != nil {
			return nil, fmt.Errorf("install Kafka: %w: %s", err, text)
		}
	}
	return contenders, overload.Prepare()
}

func volumeRound(o *options, rep *report, c contender, loads []app) (err error) {
	if c.Home, err = os.MkdirTemp(o.dir, "highwater-perf-"); err != nil {
		return err
	}
	defer os.RemoveAll(c.Home)
	var volumes []*rig.Volume
	for id := 1; id <= 3; id++ {
		v, failure := rig.NewVolumeWith(rig.FileSystem(o.system), volumeSize)
		if failure != nil {
			return failure
		}
		defer func() { err = errors.Join(err, v.Close()) }()
		volumes = append(volumes, v)
		home := filepath.Join(c.Home, fmt.Sprint(id))
		if err := errors.Join(os.Mkdir(home, 0o755), os.Mkdir(v.Path+"/data", 0o755), os.Symlink(v.Path+"/data", home+"/data")); err != nil {
			return err
		}
	}
	c.Properties = append([]string{"offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3"}, c.Properties...)
	h, err := startHost(c, adjacent)
	if err != nil {
		return err
	}
	defer h.close()
	if err := h.warmUp(o); err != nil {
		return err
	}
	h.volumes = volumes
	for _, a := range loads {
		s, err := h.runSlowed(a, o)
		if err != nil {
			return fmt.Errorf("%s: %w", a.name, err)
		}
		fmt.Fprintf(os.Stderr, "%s, %s: p50 %.1f, p99 %.1f ms, %.1f MB/s\n", a.name, h.name, s.P50, s.P99, s.Rate*float64(a.size)/1e6)
		rep.addApp(a.name, h.name, s)
	}
	return nil
}

// runSlowed limits the volumes only during the load. Creating 1,000 logs would take minutes.
func (h *host) runSlowed(a app, o *options) (s appSample, err error) {
	if err := h.prepare(a); err != nil {
		return s, err
	}
	if err := h.writeToEach(a.partitions); err != nil {
		return s, err
	}
	syscall.Sync()
	k := float64(o.slower)
	err = h.limit(rig.Limits{Latency: quickVolume.Latency * time.Duration(o.slower), IOPS: quickVolume.IOPS / k, MBPerSecond: quickVolume.MBPerSecond / k})
	if err != nil {
		return s, err
	}
	a.rate, a.linger = a.rate/o.slower, a.linger*time.Duration(o.slower)
	s, err = h.run(a, o.load/4, o.load, true)
	if err == nil && strings.HasPrefix(a.name, killLoad) {
		s.StartSeconds, err = h.killAndStart()
	}
	if err := errors.Join(err, h.limit(rig.Limits{})); err != nil {
		return s, err
	}
	s.P50, s.P99, s.P999 = s.P50/k, s.P99/k, s.P999/k
	s.Rate, s.CPU, s.Writes, s.WrittenMB = s.Rate*k, s.CPU*k, s.Writes*k, s.WrittenMB*k
	return s, h.clean()
}

// writeToEach gives each partition its first record, which costs several syncs.
func (h *host) writeToEach(partitions int) error {
	c, err := h.client(kgo.DefaultProduceTopic(h.topics[0]), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return err
	}
	defer c.Close()
	var records []*kgo.Record
	for p := range int32(partitions) {
		records = append(records, &kgo.Record{Partition: p})
	}
	return c.ProduceSync(c.Context(), records...).FirstErr()
}

func (h *host) limit(l rig.Limits) (err error) {
	for _, v := range h.volumes {
		err = errors.Join(err, v.Limit(l))
	}
	return err
}

// written returns the writes and MB of an average volume so far.
func (h *host) written() (writes, mb float64, _ error) {
	for _, v := range h.volumes {
		counts, err := v.Counts()
		if err != nil {
			return 0, 0, err
		}
		writes += float64(counts.Writes) / float64(len(h.volumes))
		mb += float64(counts.BytesWritten) / 1e6 / float64(len(h.volumes))
	}
	return writes, mb, nil
}

func (h *host) killAndStart() (seconds float64, _ error) {
	n := h.nodes[len(h.nodes)-1]
	if err := n.Kill(); err != nil {
		return 0, err
	}
	took, err := n.Start()
	if err != nil {
		return 0, err
	}
	return took.Seconds(), allInSync(n)
}

func (r *report) printVolumes(w io.Writer, o *options, loads []app) {
	fmt.Fprintf(w, "%s; %s, %d times slower; median of %d alternating rounds of %v\n", r.Machine, o.system, o.slower, r.Rounds, o.load)
	fmt.Fprint(w, "Converted to real speed: ms until the acknowledgement, CPU of all nodes in % of a core, and what one volume writes\n\n")
	fmt.Fprintf(w, "%-15s %-12s %8s %8s %8s %7s %5s %9s %11s\n", "load", "", "p50", "p99", "p99.9", "MB/s", "CPU", "writes/s", "volume MB/s")
	for _, a := range loads {
		for _, name := range r.Rivals {
			all := r.Apps[a.name][name]
			if len(all) == 0 {
				continue
			}
			s, note := all.median(), ""
			if a.overloads(s) {
				note = " overloaded"
			}
			if s.StartSeconds > 0 {
				note += fmt.Sprintf(" the start took %.2f s, not converted", s.StartSeconds)
			}
			fmt.Fprintf(w, "%-15s %-12s %8.1f %8.1f %8.1f %7.1f %5.0f %9.0f %11.1f%s\n",
				a.name, name, s.P50, s.P99, s.P999, s.Rate*float64(a.size)/1e6, s.CPU, s.Writes, s.WrittenMB, note)
		}
	}
}
