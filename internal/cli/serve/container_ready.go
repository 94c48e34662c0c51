package serve

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/duration"
)

// kafkaReady implements `cub kafka-ready` of Confluent's images. It waits until the cluster has a
// number of brokers.
func kafkaReady(e *tool.Env, args []string) error {
	flags := flag.NewFlagSet("kafka-ready", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	var servers, file, protocol string
	for value, names := range map[*string][]string{
		&servers:  {"b", "bootstrap-servers", "bootstrap_broker_list"},
		&file:     {"c", "config"},
		&protocol: {"s", "security", "security-protocol"},
	} {
		for _, name := range names {
			flags.StringVar(value, name, "", "")
		}
	}
	var numbers []int // before, between or after the options
	for {
		if err := flags.Parse(args); err != nil {
			return fmt.Errorf("kafka-ready: %w", err)
		}
		if flags.NArg() == 0 {
			break
		}
		n, err := strconv.Atoi(flags.Arg(0))
		if err != nil {
			return fmt.Errorf("kafka-ready: %q is not a number", flags.Arg(0))
		}
		numbers, args = append(numbers, n), flags.Args()[1:]
	}
	if len(numbers) != 2 || (servers == "" && file == "") {
		return errors.New("usage: kafka-ready BROKERS SECONDS [-b SERVERS] [-c FILE]")
	}
	var props []client.Property
	if file != "" {
		var err error
		if props, err = e.ReadProperties(file); err != nil {
			return err
		}
	}
	if servers != "" {
		props = append(props, client.Property{Key: "bootstrap.servers", Value: servers})
	}
	if protocol != "" {
		props = append(props, client.Property{Key: "security.protocol", Value: protocol})
	}

	ctx, cancel := context.WithTimeout(e.Context, duration.Of(numbers[1], time.Second))
	defer cancel()
	for found := 0; ; {
		n, err := countBrokers(ctx, props)
		if err == nil {
			found = n
		}
		if err == nil && found >= numbers[0] {
			return nil
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return errors.Join(fmt.Errorf("kafka-ready: found %d of %d brokers within %d s", found, numbers[0], numbers[1]), err)
		}
	}
}

// countBrokers uses a new client each time, because a container's name only resolves once it runs.
func countBrokers(ctx context.Context, props []client.Property) (int, error) {
	admin, err := client.NewAdmin(ctx, io.Discard, client.Local(props))
	if err != nil {
		return 0, err
	}
	defer admin.Close()
	cluster, err := admin.DescribeCluster(false)
	if err != nil {
		return 0, err
	}
	return len(cluster.Brokers), nil
}
