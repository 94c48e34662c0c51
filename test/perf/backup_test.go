//go:build integration

package main

// These benchmarks measure highwater backup, and fail if it misses a goal. Each runs once:
//
//	go test -tags integration ./test/perf -run '^$' -bench Backup -benchtime 1x -v

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/objstore/objstoretest"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var (
	backupMB     = flag.Int("backup-mb", 1000, "the megabytes to back up; the store keeps them in memory")
	backupBinary = flag.String("backup-binary", "", "another release whose highwater backup is measured")
	backupRound  = flag.Duration("backup-round", 10*time.Second, "how long each round of latencies takes")
)

const backupRecord = 1000 // bytes

// backupBed has a node with the topic orders, and a store that takes 100 ms for a request.
type backupBed struct {
	*testing.B
	source peer.Node
	s3     *objstoretest.S3
}

func newBackupBed(b *testing.B) *backupBed {
	// Checking MD5 is the work of the store's machine.
	s3 := objstoretest.StartS3(objstoretest.S3Options{PageSize: 1000, IgnoreChecksums: true})
	b.Cleanup(s3.Close)
	s3.SetLatency(100*time.Millisecond, 100*time.Millisecond)
	bed := &backupBed{b, peer.Started(b, peer.Options{Software: peer.Highwater, Properties: []string{"group.initial.rebalance.delay.ms=0"}}), s3}
	_, err := ready(bed.source.Addr(), "orders", mirrorPartitions)
	bed.check(err)
	return bed
}

func (b *backupBed) check(err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

func (b *backupBed) backup(n peer.Node, args ...string) *exec.Cmd {
	args = append(args, "--bootstrap-server", n.Addr(), "--store", "s3://bucket", "--s3-endpoint", b.s3.URL())
	c := peer.Tool(peer.Highwater, "backup", args...)
	if *backupBinary != "" {
		c.Path = *backupBinary
	}
	c.Env = []string{"AWS_ACCESS_KEY_ID=" + objstoretest.AccessKeyID, "AWS_SECRET_ACCESS_KEY=" + objstoretest.SecretKey}
	return c
}

func (b *backupBed) consumer(records int) *exec.Cmd {
	return peer.Tool(peer.Highwater, "consumer-perf-test", "--bootstrap-server", b.source.Addr(), "--topic", "orders", "--num-records", strconv.Itoa(records))
}

func (b *backupBed) producer(linger time.Duration) *kgo.Client {
	c, err := kgo.NewClient(kgo.SeedBrokers(b.source.Addr()), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(linger),
		kgo.ProducerBatchMaxBytes(16<<10), kgo.ProducerBatchCompression(kgo.NoCompression()))
	b.check(err)
	b.Cleanup(c.Close)
	return c
}

// fill writes records of a size to the partitions of a topic in turn.
func (b *backupBed) fill(topic string, partitions, records, size int) {
	c := b.producer(10 * time.Millisecond)
	done := kgo.AbortingFirstErrPromise(c)
	for n := range records {
		c.Produce(b.Context(), &kgo.Record{Topic: topic, Partition: int32(n % partitions), Value: values()[:size]}, done.Promise())
	}
	b.check(done.Err())
}

func (b *backupBed) requests() (n int) {
	for _, calls := range b.s3.Calls() {
		n += calls
	}
	return n
}

// commandCost is what a command takes from its start to its end.
type commandCost struct {
	seconds, peakMB float64
	requests        int
}

func (b *backupBed) measure(name string, c *exec.Cmd) (cost commandCost) {
	syscall.Sync()
	var out strings.Builder
	c.Stdout, c.Stderr = &out, &out
	before, began := b.requests(), time.Now()
	b.check(c.Start())
	for { // the kernel's own account would include the memory of this process
		peak, err := peakMemory(c.Process.Pid)
		if err != nil {
			break
		}
		cost.peakMB = peak
		time.Sleep(10 * time.Millisecond)
	}
	if err := c.Wait(); err != nil {
		b.Fatalf("%s: %v\n%s", name, err, &out)
	}
	cost.seconds, cost.requests = time.Since(began).Seconds(), b.requests()-before
	b.Logf("%s: %.2f s, CPU %.2f s user and %.2f s system, %.0f MB of memory, %d requests to the store",
		name, cost.seconds, c.ProcessState.UserTime().Seconds(), c.ProcessState.SystemTime().Seconds(), cost.peakMB, cost.requests)
	return cost
}

func BenchmarkBackupRates(tb *testing.B) {
	b, records := newBackupBed(tb), *backupMB*1e6/backupRecord
	b.fill("orders", mirrorPartitions, records, backupRecord)
	plain := b.measure("consumer", b.consumer(records))
	compare := func(name string, goal float64, c *exec.Cmd) {
		if share := plain.seconds / b.measure(name, c).seconds; share < goal {
			b.Errorf("%s reaches %.2f of the consumer's rate; the goal is %.1f", name, share, goal)
		}
	}
	compare("backup", 0.7, b.backup(b.source, "run", "--once"))
	target := peer.Started(b, peer.Options{Software: peer.Highwater, ID: 11, ClusterID: "Zp4hN7sLQe2uWb9xKd6TgA"})
	compare("restore of the cluster", 0.6, b.backup(target, "restore", "--yes"))
	compare("restore of the topic", 0.5, b.backup(b.source, "restore", "--yes", "--topic", "orders", "--as", "again"))
}

func BenchmarkBackupPartitions(tb *testing.B) {
	const partitions, perTopic, size = 10_000, 1000, 10_000
	b := newBackupBed(tb)
	b.check(makePartitions(b.source.Addr(), 0, partitions, 1))
	round := func(recordsEach, size int) {
		for first := 0; first < partitions; first += perTopic {
			b.fill(fmt.Sprint("many-", first), perTopic, perTopic*recordsEach, size)
		}
		mb := partitions * recordsEach * size / 1e6
		cost := b.measure(fmt.Sprintf("%d MB in %d partitions", mb, partitions), b.backup(b.source, "run", "--once"))
		if most := 50 + mb/2; cost.peakMB > 256 || cost.requests > most {
			b.Errorf("the goals are 256 MB and %d requests", most)
		}
	}
	round(*backupMB*1e6/partitions/size, size)
	round(1, 100)
}

// BenchmarkBackupLatency completes a point in each round, which is far more often than by default.
func BenchmarkBackupLatency(tb *testing.B) {
	b := newBackupBed(tb)
	// The S3 server is a part of the producer's process, and delays it too. A directory doesn't.
	dir, err := os.MkdirTemp("/dev/shm", "backup")
	b.check(err)
	defer os.RemoveAll(dir)
	var withConsumer, withBackup, withDirectory []time.Duration
	for range 3 {
		withConsumer = append(withConsumer, b.p99Beside(b.consumer(1e9)))
		withBackup = append(withBackup, b.p99Beside(b.backup(b.source, "run", "--interval", backupRound.String())))
		withDirectory = append(withDirectory, b.p99Beside(peer.Tool(peer.Highwater, "backup", "run",
			"--interval", backupRound.String(), "--bootstrap-server", b.source.Addr(), "--store", "file://"+dir)))
	}
	b.Logf("p99 of a write at 10 MB/s: %v beside a consumer, %v beside a backup to S3, %v to a directory", withConsumer, withBackup, withDirectory)
	slices.Sort(withBackup)
	if withBackup[1] > slices.Max(withConsumer) {
		b.Error("the backup's median is above every round of the consumer")
	}
}

// p99Beside writes 10 MB/s while a command runs. It leaves the command's start out.
func (b *backupBed) p99Beside(reader *exec.Cmd) time.Duration {
	const warmUp, gap = 2 * time.Second, time.Second * backupRecord / 10e6
	b.check(deleteRecords(b.source.Addr(), "orders"))
	reader.Stderr = os.Stderr
	b.check(reader.Start())
	defer func() {
		_ = reader.Process.Kill() // the state below shows whether it still ran
		err := reader.Wait()
		if reader.ProcessState.Exited() {
			b.Errorf("%s has ended early: %v", reader.Args[1], err)
		}
	}()
	ctx, cancel := context.WithTimeout(b.Context(), *backupRound+wait.Patience)
	defer cancel()
	c, began := b.producer(0), time.Now()
	took := make([]time.Duration, (warmUp+*backupRound)/gap)
	var pending sync.WaitGroup
	for n := range took {
		due := began.Add((time.Duration(n) * gap).Truncate(steadyTick))
		time.Sleep(time.Until(due))
		pending.Add(1)
		c.Produce(ctx, &kgo.Record{Topic: "orders", Partition: int32(n % mirrorPartitions), Value: values()[:backupRecord]}, func(_ *kgo.Record, err error) {
			defer pending.Done()
			took[n] = time.Since(due)
			if err != nil && !b.Failed() {
				b.Error(err)
			}
		})
	}
	pending.Wait()
	took = took[warmUp/gap:]
	slices.Sort(took)
	return took[len(took)*99/100].Round(10 * time.Microsecond)
}
