//go:build system

package chaos

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/test/peer"
)

// clientPair is a producer and a group member of one library, with a topic and a group of their
// own. The producer writes the time to each partition every 100 ms. The member reads, and commits
// in the background.
type clientPair struct {
	library            string // Java, librdkafka or franz-go
	name               string
	producer, consumer string    // settings as key=value, separated by spaces
	options            []kgo.Opt // further ones for franz-go
}

// noProducer in place of the settings leaves Java's producer out.
const noProducer = "none"

// runPairs runs the pairs of one library until ctx ends. pairs has them by topic. Java and
// librdkafka may be followed by an older release, as in "Java 3.9.0".
func runPairs(ctx context.Context, library string, pairs map[string]clientPair, addrs []string, j *journal) error {
	args := []string{strings.Join(addrs, ","), strconv.Itoa(partitions)}
	for name, p := range pairs {
		args = append(args, name, p.producer, p.consumer)
	}
	switch library, release, _ := strings.Cut(library, " "); library {
	case "Java":
		c, err := peer.JavaOf(release, filepath.Join("clients", "Follow.java"), args...)
		if err != nil {
			return err
		}
		return runProgram(ctx, c, j)
	case "librdkafka":
		python, err := peer.PythonWith(release)
		if err != nil {
			return err
		}
		return runProgram(ctx, exec.Command(python, append([]string{filepath.Join("clients", "follow.py")}, args...)...), j)
	case "franz-go":
		var wg sync.WaitGroup
		for name, p := range pairs {
			wg.Go(func() { j.fail(franzWrite(ctx, name, p, addrs, j)) })
			wg.Go(func() { j.fail(franzRead(ctx, name, p, addrs, j)) })
		}
		wg.Wait()
		return nil
	}
	return fmt.Errorf("unknown library %q", library)
}

// runProgram runs a program from clients/, which exits at the end of its standard input. Its
// arguments are the servers and the number of partitions, and then for each pair its topic and the
// settings of its producer and its consumer. It prints a line for each event, with times in Unix
// milliseconds:
//
//	TOPIC write PARTITION TIME   the record that was sent at that time is acknowledged
//	TOPIC read PARTITION TIME    the consumer got it
//	TOPIC commit 0 TIME          the commit that began at that time has succeeded
//	TOPIC error TEXT             a write or a read has failed
func runProgram(ctx context.Context, c *exec.Cmd, j *journal) error {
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
	if err := c.Start(); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = in.Close() })()
	lines := bufio.NewScanner(out)
	for lines.Scan() {
		var a activity
		var partition int32
		var began int64
		if _, err := fmt.Sscan(lines.Text(), &a.topic, &a.verb, &partition, &began); err != nil {
			j.fail(errors.New(lines.Text()))
			continue
		}
		j.note(a, partition, time.UnixMilli(began))
	}
	if err := c.Wait(); err != nil {
		return fmt.Errorf("%w\n%s", err, last(errs.String(), 2000))
	}
	return lines.Err()
}

// franzVersion makes franz-go announce its version, as it does in an application. A test binary
// doesn't know the versions of its modules.
func franzVersion() kgo.Opt {
	modules, err := os.ReadFile("../../../go.mod")
	if err != nil {
		panic(err)
	}
	return kgo.SoftwareNameAndVersion("kgo", string(regexp.MustCompile(`twmb/franz-go (v\S+)`).FindSubmatch(modules)[1]))
}

// franzClient returns a client with settings such as DialTimeout=1s.
func (p clientPair) franzClient(settings string, opts ...kgo.Opt) (*kgo.Client, error) {
	for s := range strings.FieldsSeq(settings) {
		name, value, _ := strings.Cut(s, "=")
		d, err := time.ParseDuration(value)
		opt := map[string]kgo.Opt{
			"DialTimeout":            kgo.DialTimeout(d),
			"MetadataMaxAge":         kgo.MetadataMaxAge(d),
			"MetadataMinAge":         kgo.MetadataMinAge(d),
			"RequestTimeoutOverhead": kgo.RequestTimeoutOverhead(d),
		}[name]
		if opt == nil || err != nil {
			return nil, fmt.Errorf("unknown setting %s", s)
		}
		opts = append(opts, opt)
	}
	return kgo.NewClient(append(append(opts, franzVersion()), p.options...)...)
}

func franzWrite(ctx context.Context, name string, pair clientPair, addrs []string, j *journal) error {
	cl, err := pair.franzClient(pair.producer, kgo.SeedBrokers(addrs...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return err
	}
	defer cl.Close()
	for ; ctx.Err() == nil; pause(100 * time.Millisecond) {
		for p := range int32(partitions) {
			cl.Produce(ctx, &kgo.Record{Topic: name, Partition: p, Timestamp: time.Now()}, func(r *kgo.Record, err error) {
				if err == nil {
					j.note(activity{name, "write"}, p, r.Timestamp)
				} else if ctx.Err() == nil {
					j.fail(fmt.Errorf("%s: write: %w", name, err))
				}
			})
		}
	}
	return nil
}

func franzRead(ctx context.Context, name string, pair clientPair, addrs []string, j *journal) error {
	cl, err := pair.franzClient(pair.consumer, kgo.WithContext(ctx), kgo.SeedBrokers(addrs...), kgo.ConsumerGroup(name), kgo.ConsumeTopics(name), kgo.DisableAutoCommit())
	if err != nil {
		return err
	}
	defer cl.Close()
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		for ; ctx.Err() == nil; pause(100 * time.Millisecond) {
			began := time.Now()
			if len(cl.UncommittedOffsets()) > 0 && cl.CommitUncommittedOffsets(ctx) == nil {
				j.note(activity{name, "commit"}, 0, began)
			}
		}
	})
	for {
		fetches := cl.PollFetches(ctx)
		if ctx.Err() != nil {
			return nil
		}
		fetches.EachError(func(_ string, _ int32, err error) { j.fail(fmt.Errorf("%s: read: %w", name, err)) })
		fetches.EachRecord(func(r *kgo.Record) { j.note(activity{name, "read"}, r.Partition, r.Timestamp) })
	}
}
