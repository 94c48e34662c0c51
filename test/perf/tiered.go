package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/test/peer"
)

const (
	oldCPURow     = "old records: CPU"
	oldRateRow    = "old records: one reader"
	aloneRow      = "old records: producer's p99 without a reader"
	pacedRow      = "old records: p99 beside 100 MB/s, increase"
	unpacedRow    = "old records: p99 beside full speed, increase"
	oldMemoryRow  = "old records: peak memory with 100 readers"
	tieredMoveRow = "move: time with / without tiered storage"

	oldTopic = "old"
	oldBytes = 2e9

	earliestLocal, latestTiered = -4, -5 // timestamps of ListOffsets
)

// tiers measures tiered storage. Kafka has Aiven's plug-in.
func tiers(o *options, out io.Writer) (*report, error) {
	rep := &report{Machine: machine(), Rounds: o.rounds}
	defer rep.printTrials(out)
	fmt.Fprintln(out, rep.Machine)
	for _, s := range o.softwares(out) {
		rep.Rivals = append(rep.Rivals, string(s))
		put := func(row string, value float64) { rep.put(string(s), row, value) }
		var err error
		if chosen(o.only, "old") {
			err = withTiers(s, 1, o, inDirectory(s), func(r *rival) error { return readOld(r, o, put) })
		}
		if err == nil && s == peer.Highwater && chosen(o.only, "move") {
			err = withTiers(s, 2, o, inDirectory(s), func(r *rival) error { return moveTiered(r, o, put) })
		}
		for _, setup := range storeSetups {
			if err == nil && chosen(o.only, "s3-"+setup.name) && (s != peer.Kafka || o.s3Plugin != "") {
				err = distantStore(s, setup, o, put)
			}
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", s, err)
		}
	}
	return rep, rep.save(o.json)
}

// inDirectory returns the function that configures a directory as the store.
func inDirectory(s peer.Software) func(home string) ([]string, error) {
	return func(home string) ([]string, error) {
		lines := []string{"rsm.config.storage.backend.class=io.aiven.kafka.tieredstorage.storage.filesystem.FileSystemStorage", "rsm.config.storage.root=" + home + "/remote"}
		if s != peer.Kafka {
			return lines, nil
		}
		// Without a cache, the plug-in downloads a chunk again for each fetch.
		plugin, err := peer.AivenPlugin()
		return append(lines, plugin, "rsm.config.fetch.chunk.cache.size=67108864",
			"rsm.config.fetch.chunk.cache.class=io.aiven.kafka.tieredstorage.fetch.cache.MemoryChunkCache"), err
	}
}

// withTiers runs n nodes. configure returns the properties of their store.
func withTiers(s peer.Software, n int, o *options, configure func(home string) ([]string, error), use func(*rival) error) error {
	home := filepath.Join(o.dir, "tiered")
	if err := errors.Join(os.MkdirAll(o.dir, 0o755), os.Mkdir(home, 0o755)); err != nil {
		return err
	}
	defer os.RemoveAll(home)
	properties := append(peer.TieredInDir(home+"/remote", n), "log.retention.ms=-1", "log.segment.delete.delay.ms=1000",
		"follower.fetch.last.tiered.offset.enable=true", fmt.Sprint("log.segment.bytes=", int(min(o.scale, 1)*(1<<30))))
	properties = slices.DeleteFunc(properties, func(line string) bool { return strings.HasPrefix(line, "rsm.config.storage.") })
	store, err := configure(home)
	if err != nil {
		return err
	}
	properties = append(properties, store...)
	nodes, err := peer.CreateCluster(n, peer.Options{Software: s, Version: peer.TieredKafka, Home: home, Properties: properties})
	if err != nil {
		return err
	}
	r, err := startNodes(string(s), home, nodes)
	if err != nil {
		return err
	}
	defer r.stop()
	return use(r)
}

// awaitTier waits until ListOffsets shows that a mark has reached the last of the segment files. It
// returns that file's base offset.
func awaitTier(r *rival, topic string, files []string, mark int64) (base int64, err error) {
	if _, err := fmt.Sscanf(filepath.Base(files[len(files)-1]), "%d.log", &base); err != nil {
		return 0, err
	}
	defer syscall.Sync()
	return base, poll("the uploads", func() (done bool, err error) {
		<-time.After(100 * time.Millisecond)
		err = within(r.addr, func(c *conn) error {
			q := listOffsets(topic, mark)
			q.Version = 9
			a, err := c.call(q)
			done = err == nil && a.(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].Offset >= base-1
			return err
		})
		return done, err
	})
}

// moveTiered adds a replica to two equal partitions. Both are wholly on the leader's disk, and the
// closed segments of one are uploaded.
func moveTiered(r *rival, o *options, put func(string, float64)) error {
	took := map[string]float64{}
	for _, topic := range []string{"local", "tiered"} {
		if err := withPartition(r, topic, movedBytes*o.scale, func(files []string, size int64) (err error) {
			if topic == "tiered" {
				if err = alterTopic(r.addr, topic, "remote.storage.enable", "true"); err == nil {
					_, err = awaitTier(r, topic, files, latestTiered)
				}
			}
			if err = errors.Join(err, prepareMemory(o.dir, size)); err != nil {
				return err
			}
			begin := time.Now()
			err = addReplica(r, topic)
			took[topic] = time.Since(begin).Seconds()
			put(fmt.Sprintf("reassign %.1f GB, %s", float64(size)/1e9, topic), took[topic])
			return err
		}); err != nil {
			return err
		}
	}
	put(tieredMoveRow, took["tiered"]/took["local"])
	return nil
}

// oldRecords is a partition whose offsets below end are only in the store.
type oldRecords struct {
	*rival
	topic string
	end   int64
}

func readOld(r *rival, o *options, put func(string, float64)) error {
	return withPartition(r, oldTopic, oldBytes*o.scale, func(files []string, _ int64) error {
		_, err := ready(r.addr, "new", 1)
		err = errors.Join(err, acknowledged(r.addr, "new"), alterTopic(r.addr, oldTopic, "remote.storage.enable", "true"), alterTopic(r.addr, oldTopic, "local.retention.bytes", "1"))
		if err != nil {
			return err
		}
		end, err := awaitTier(r, oldTopic, files, earliestLocal)
		if err != nil {
			return err
		}
		return oldRecords{r, oldTopic, end}.trials(o, put)
	})
}

func (r oldRecords) trials(o *options, put func(string, float64)) error {
	round, warm := time.Duration(o.scale*float64(20*time.Second)), time.Second
	if r.name == string(peer.Kafka) {
		warm = cmp.Or(o.warm, 3*round)
	}
	if _, err := r.p99(warm, 0); err != nil {
		return err
	}
	rounds := map[string][]float64{}
	for range o.rounds {
		s, err := measure(r.rival, func() (int64, []time.Duration, error) { return r.read(0, every(0, round)) })
		alone, err1 := r.p99(round, noReader)
		paced, err2 := r.p99(round, 10*time.Millisecond)
		unpaced, err3 := r.p99(round, 0)
		if err := errors.Join(err, err1, err2, err3); err != nil {
			return err
		}
		for row, v := range map[string]float64{oldCPURow: s.CPU / s.GB, oldRateRow: s.GB / s.Wall, aloneRow: alone, pacedRow: 100 * (paced/alone - 1), unpacedRow: 100 * (unpaced/alone - 1)} {
			rounds[row] = append(rounds[row], v)
		}
	}
	for _, row := range []string{oldCPURow, oldRateRow, aloneRow, pacedRow, unpacedRow} {
		slices.Sort(rounds[row])
		put(row, rounds[row][o.rounds/2])
	}
	peak, err := r.crowd(round)
	put(oldMemoryRow, peak)
	if errors.Is(err, errStarved) && r.name == string(peer.Kafka) {
		return nil // it drops a download that takes longer than the fetch waits
	}
	return err
}

// every returns a function that waits for its next turn, and is true until a time is over.
func every(interval, total time.Duration) func() bool {
	next, end := time.Now(), time.Now().Add(total)
	return func() bool {
		next = next.Add(interval)
		<-time.After(time.Until(next))
		return time.Now().Before(end)
	}
}

// read fetches the old records in a circle, 1 MiB at a time.
func (r oldRecords) read(offset int64, more func() bool) (bytes int64, lat []time.Duration, err error) {
	lat, err = shallow(r.addr, 1, more, fetchFrame(r.topic, offset, 1<<20), func(answer []byte) ([]byte, error) {
		next, size, err := nextOffset(answer, r.topic)
		bytes += int64(size)
		if next >= 0 {
			offset = next % r.end
		}
		return fetchFrame(r.topic, offset, 1<<20), err
	})
	if err == nil && bytes == 0 {
		err = errStarved
	}
	return bytes, lat, err
}

var errStarved = errors.New("a reader got no old records")

const noReader = -1

// p99 returns the latency in ms of a producer of 8 MB/s, beside a reader with this time between
// its fetches.
func (r oldRecords) p99(round, interval time.Duration) (float64, error) {
	batch, err := recordBatch(16384, 1024, "")
	if err = errors.Join(err, prepareMemory(r.home, int64(8.2e6*round.Seconds()))); err != nil {
		return 0, err
	}
	var reader sync.WaitGroup
	var readErr error
	if interval != noReader {
		reader.Go(func() { _, _, readErr = r.read(0, every(interval, round)) })
	}
	frame := produceFrame("new", 1, batch)
	s, err := measure(r.rival, func() (int64, []time.Duration, error) {
		lat, err := shallow(r.addr, 1, every(2*time.Millisecond, round), frame, func(answer []byte) ([]byte, error) { return frame, taken(answer, "new") })
		return 0, lat, err
	})
	reader.Wait()
	if err != nil {
		return 0, err
	}
	return s.P99 / 1000, readErr
}

// crowd returns the node's highest resident megabytes under 100 readers at different offsets.
func (r oldRecords) crowd(round time.Duration) (peak float64, _ error) {
	var readers sync.WaitGroup
	var errs [100]error
	for i := range errs {
		readers.Go(func() { _, _, errs[i] = r.read(r.end*int64(i)/int64(len(errs)), every(0, round)) })
	}
	for more := every(20*time.Millisecond, round); more(); {
		_, mb := r.cost()
		peak = max(peak, mb)
	}
	readers.Wait()
	return peak, cmp.Or(errs[:]...)
}
