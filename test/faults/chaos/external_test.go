//go:build integration || system

package chaos

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/test/peer"
)

// kind is a type of client that puts load on a topic. It writes and reads until ctx ends, and then
// waits for all outstanding responses.
type kind struct {
	name string
	load func(ctx context.Context, b *book, addrs []string) error
}

// fast is a client that finds a new leader immediately, to ensure that a test measures the cluster
// and not the client.
var fast = kind{"fast", func(ctx context.Context, b *book, addrs []string) error {
	return b.producer(ctx, addrs, 0, impatient()...)
}}

// usual contains popular clients with their default settings, except for idempotence and acks=all.
var usual = []kind{
	{"franz-go", func(ctx context.Context, b *book, addrs []string) error {
		reading := make(chan error, 1)
		written := make(chan struct{})
		go func() { reading <- b.consumer(written, addrs) }()
		err := b.producer(ctx, addrs, 0)
		close(written)
		failed := <-reading
		if err == nil {
			err = failed
		}
		return err
	}},
	{"java", func(ctx context.Context, b *book, addrs []string) error {
		c, err := peer.Java(filepath.Join("clients", "Load.java"), strings.Join(addrs, ","), b.topic, "0", strconv.Itoa(partitions))
		if err != nil {
			return err
		}
		return b.external(ctx, c)
	}},
	{"librdkafka", func(ctx context.Context, b *book, addrs []string) error {
		python, err := peer.Python()
		if err != nil {
			return err
		}
		return b.external(ctx, exec.Command(python, filepath.Join("clients", "load.py"), strings.Join(addrs, ","), b.topic, "0", strconv.Itoa(partitions)))
	}},
}

// external runs a program from clients/. The program's arguments are the servers, the topic, the
// session and the number of partitions. It exits after reading a line from its standard input. It
// prints a line for each event:
//
//	a PARTITION N OFFSET           record N of the partition was acknowledged
//	r PARTITION SESSION N OFFSET   the consumer got a record
//	s PARTITION COUNT              how many records were sent, at the end
//	e TEXT                         an error that the client reported to its caller
func (b *book) external(ctx context.Context, c *exec.Cmd) error {
	in, err := c.StdinPipe()
	if err != nil {
		return err
	}
	out, err := c.StdoutPipe()
	if err != nil {
		return err
	}
	var errs strings.Builder
	c.Stderr = &errs
	// The program must not outlive a test that is killed. The kernel sends this signal when the
	// thread that started the program exits.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := c.Start(); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _, _ = io.WriteString(in, "stop\n") })()
	lines := bufio.NewScanner(out)
	for lines.Scan() {
		what, rest, _ := strings.Cut(lines.Text(), " ")
		if what == "e" {
			b.fail(fmt.Errorf("%s: %s", b.topic, rest))
			continue
		}
		var v [4]int64
		for i, s := range strings.Fields(rest) {
			if v[i], err = strconv.ParseInt(s, 10, 64); err != nil {
				b.fail(fmt.Errorf("%s printed %q", b.topic, lines.Text()))
			}
		}
		switch what {
		case "a":
			b.take(ack{partition: int32(v[0]), n: v[1], offset: v[2], acked: time.Now()})
		case "r":
			b.saw(read{partition: int32(v[0]), session: int32(v[1]), n: v[2], offset: v[3]})
		case "s":
			b.mu.Lock()
			b.sent[[2]int32{0, int32(v[0])}] = v[1]
			b.mu.Unlock()
		}
	}
	if err := c.Wait(); err != nil {
		return fmt.Errorf("%s: %w\n%s", b.topic, err, last(errs.String(), 2000))
	}
	return lines.Err()
}

func (b *book) saw(r read) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.reads = append(b.reads, r)
}

// consumer reads the topic from the start until the producers have finished and it has received
// every acknowledged record.
func (b *book) consumer(written <-chan struct{}, addrs []string) error {
	from := map[int32]kgo.Offset{}
	for p := range int32(partitions) {
		from[p] = kgo.NewOffset().At(0)
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(addrs...), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{b.topic: from}))
	if err != nil {
		return err
	}
	defer cl.Close()
	got := int64(0)
	var end time.Time
	for {
		select {
		case <-written:
			if got >= b.acked.Load() {
				return nil
			}
			if end.IsZero() {
				end = time.Now().Add(time.Minute)
			}
			if time.Now().After(end) {
				return fmt.Errorf("%s: the consumer got %d records, and %d were acknowledged", b.topic, got, b.acked.Load())
			}
		default:
		}
		ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
		fs := cl.PollFetches(ctx)
		cancel()
		fs.EachError(func(_ string, p int32, err error) {
			if ctx.Err() == nil || err != context.DeadlineExceeded {
				b.fail(fmt.Errorf("%s: consumer, partition %d: %w", b.topic, p, err))
			}
		})
		fs.EachRecord(func(r *kgo.Record) {
			var x read
			if _, err := fmt.Sscanf(string(r.Value), "%d/%d/%d/", &x.session, &x.partition, &x.n); err != nil {
				b.fail(fmt.Errorf("%s: a foreign record %.50q", b.topic, r.Value))
			}
			x.partition, x.offset = r.Partition, r.Offset
			b.saw(x)
			got++
		})
	}
}
