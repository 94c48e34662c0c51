package bundle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/config"
)

// parts lists the files of the archive.
func (c *collector) parts() []part {
	brokers, quorum := c.brokers(), c.quorum()
	profiles := &profiles{get: c.get("/profiles")}
	return slices.Concat([]part{
		{name: "version.txt", write: func(ctx context.Context, w io.Writer) error { return c.runTool(ctx, w, "version") }},
		{name: "server.properties", write: func(_ context.Context, w io.Writer) error {
			_, err := io.WriteString(w, c.properties)
			return cmp.Or(c.propertiesErr, err)
		}},
		{name: "system.txt", write: c.writeSystem},
		{name: "disks.txt", write: c.ofNode(c.writeDisks)},
		{name: "files.txt", write: c.ofNode(c.writeListing)},
		{name: "checkpoints.txt", write: c.ofNode(c.writeCheckpoints)},

		{name: "node/health.json", write: c.get("/health")},
		{name: "node/metrics.txt", write: c.get("/metrics")},
		{name: "node/goroutines.txt", write: profiles.goroutines},
		{name: "node/heap.pprof", write: profiles.heap, binary: true},

		{name: "cluster/doctor.txt", write: c.ask(brokers, "doctor")},
		{name: "cluster/quorum.txt", write: c.ask(quorum, "metadata-quorum @ describe --status")},
		{name: "cluster/quorum-replication.txt", write: c.ask(quorum, "metadata-quorum @ describe --replication")},
		{name: "cluster/features.txt", write: c.ask(quorum, "features @ describe")},
		{name: "cluster/brokers.txt", write: c.ask(brokers, "cluster list-endpoints --include-fenced-brokers")},
		{name: "cluster/topics.txt", write: c.ask(brokers, "topics --describe")},
		{name: "cluster/reassignments.txt", write: c.ask(brokers, "reassign-partitions --list")},
		{name: "cluster/dynamic-configs.txt", write: c.ask(brokers, "configs --describe --entity-type brokers")},
	}, c.logParts())
}

// ofNode returns a part that fails without a valid configuration.
func (c *collector) ofNode(write func(context.Context, io.Writer) error) func(context.Context, io.Writer) error {
	if c.nodeErr != nil {
		return func(context.Context, io.Writer) error { return c.nodeErr }
	}
	return write
}

// target is where the tools connect.
type target struct {
	option    string
	addresses string
	err       error // why there is none
}

// brokers returns the target of the tools that need a broker.
func (c *collector) brokers() target {
	const option = "--bootstrap-server"
	switch {
	case c.bootstrap != "":
		return target{option: option, addresses: c.bootstrap}
	case c.node == nil || !c.node.IsBroker:
		return target{err: errors.New("no broker is known; name one with " + option)}
	}
	return c.own(option, c.node.AdvertisedBroker)
}

// quorum returns the target of the tools that a controller can answer too.
func (c *collector) quorum() target {
	const option = "--bootstrap-controller"
	switch {
	case c.controllers != "":
		return target{option: option, addresses: c.controllers}
	case c.bootstrap == "" && c.node != nil && !c.node.IsBroker:
		return c.own(option, c.node.AdvertisedController)
	}
	return c.brokers()
}

// own returns the node's first listener that fits the client's security.protocol.
func (c *collector) own(option string, listeners []config.Endpoint) target {
	for _, l := range listeners {
		if l.Protocol == c.protocol {
			return target{option: option, addresses: client.JoinAddress(cmp.Or(l.Host, "localhost"), int32(l.Port))}
		}
	}
	return target{err: fmt.Errorf("the node has no %s listener; give the settings for one with --command-config", c.protocol)}
}

// reach returns nil if any address accepts a connection. The tools would retry until the timeout.
func (t target) reach(ctx context.Context) (err error) {
	if t.err != nil {
		return t.err
	}
	dialer := net.Dialer{Timeout: 5 * time.Second}
	for address := range strings.SplitSeq(t.addresses, ",") {
		if _, bare, found := strings.Cut(address, "://"); found {
			address = bare
		}
		var conn net.Conn
		if conn, err = dialer.DialContext(ctx, "tcp", strings.TrimSpace(address)); err == nil {
			return conn.Close()
		}
	}
	return fmt.Errorf("%w; name a running node with %s", err, t.option)
}

// ask returns a part with a tool's answer. The options for the connection replace @ in the command,
// or else follow it.
func (c *collector) ask(t target, command string) func(context.Context, io.Writer) error {
	connect := []string{t.option, t.addresses}
	if c.commandConfig != "" {
		connect = append(connect, "--command-config", c.commandConfig)
	}
	before, after, _ := strings.Cut(command, "@")
	return func(ctx context.Context, w io.Writer) error {
		if err := t.reach(ctx); err != nil {
			return err
		}
		return c.runTool(ctx, w, slices.Concat(strings.Fields(before), connect, strings.Fields(after))...)
	}
}

func (c *collector) runTool(ctx context.Context, w io.Writer, command ...string) error {
	name := command[0]
	status := c.Other(name, &tool.Env{Name: name, Args: command[1:], Stdin: strings.NewReader(""), Stdout: w, Stderr: w, Context: ctx, Stoppable: func() {}, Local: true})
	if status == 0 || (name == "doctor" && status == 1) { // it has findings
		return nil
	}
	return errors.New("the tool has failed, and the file has its error")
}
