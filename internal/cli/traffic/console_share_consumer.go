package traffic

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
)

// consoleShareConsumer implements kafka-console-share-consumer. It prints records like
// kafka-console-consumer, and then acknowledges them.
type consoleShareConsumer struct {
	consoleConsumer
	reject, release *tool.Option
	verdict         kgo.AckStatus
}

// RunConsoleShareConsumer implements kafka-console-share-consumer.
func RunConsoleShareConsumer(e *tool.Env) int {
	c := &consoleShareConsumer{consoleConsumer: consoleConsumer{CommandLine: tool.NewCommandLine(e), log: e.Log()}}
	return tool.Run(func() error { return c.run(c.check, c.consume) }, func(err error) { e.Errorf("Exception in thread \"main\" %s", client.JavaLine(err)) })
}

const shareConsumerName = "console-share-consumer"

func (c *consoleShareConsumer) options() {
	c.commonOptions()
	c.consumerConfig = c.Value("consumer-config", "config file", "(DEPRECATED) use --command-config.")
	c.group = c.Value("group", "share group id", "The share group's id. The default is "+shareConsumerName+".")
	c.reject = c.Flag("reject", "Reject the records instead of accepting them.")
	c.release = c.Flag("release", "Release the records instead of accepting them.")
	c.skip = c.Flag("reject-message-on-error", "Reject records that can't be printed, and continue.")
}

func (c *consoleShareConsumer) check() (*consoleOptions, error) {
	c.options()
	if err := c.ParseOrUsage(); err != nil {
		return nil, err
	}
	if err := c.HelpOrVersion("This tool helps to read data from Kafka topics using share groups and outputs it to standard output."); err != nil {
		return nil, err
	}
	if !c.Has(c.topic) {
		return nil, c.Usage("--topic is a required argument")
	}
	if err := c.Require(c.bootstrap); err != nil {
		return nil, err
	}
	c.verdict = kgo.AckAccept
	switch {
	case c.Has(c.reject) && c.Has(c.release):
		return nil, c.Usage("At most one of --reject and --release may be specified.")
	case c.Has(c.reject):
		c.verdict = kgo.AckReject
	case c.Has(c.release):
		c.verdict = kgo.AckRelease
	}
	return c.readOptions(func(out *consoleOptions, file, extra []client.Property, groups []string) error {
		servers, badServers := c.Get(c.bootstrap)
		topic, badTopic := c.Get(c.topic)
		out.sub = client.Subscription{Topics: []string{topic}}
		out.props = []client.Property{{Key: "client.id", Value: shareConsumerName}, {Key: "group.id", Value: append(groups, shareConsumerName)[0]}}
		for _, p := range slices.Concat(file, extra, []client.Property{{Key: "bootstrap.servers", Value: servers}}) {
			out.props = client.SetProperty(out.props, p.Key, p.Value)
		}
		return cmp.Or(badServers, badTopic)
	})
}

func (c *consoleShareConsumer) consume(o *consoleOptions) error {
	most, err := c.limit()
	if err != nil {
		return c.finish(0, err)
	}
	k, err := client.NewShareConsumer(c.Env.Context, c.Env.Stderr, o.props, o.sub.Topics[0], client.NewAllowance(int64(most)))
	if err != nil {
		return err
	}
	c.Env.Stoppable()
	ctx, cancel := c.Env.WhileOutputIsRead()
	defer cancel()
	count := 0
	for err == nil && (count < most || most == -1) {
		records, end := k.Poll(ctx, o.timeout)
		if end != nil {
			c.logEnd(end)
			break
		}
		var n int
		n, err = c.print(k, o.format, records)
		count += n
	}
	k.Close()
	if errors.Is(cmp.Or(err, context.Cause(ctx)), tool.ErrOutput) {
		c.Env.FailLine(outputFailed)
		err = nil
	}
	return c.finish(count, err)
}

// print prints records, and returns how many it has tried. It acknowledges them only when they have
// left the process.
func (c *consoleShareConsumer) print(k *client.ShareConsumer, format formatter, records []*kgo.Record) (tried int, failed error) {
	printed := records[:0]
	for _, r := range records {
		tried++
		err := format(c.Env.Stdout, r)
		if err == nil {
			printed = append(printed, r)
			continue
		}
		if _, ofRecord := errors.AsType[*client.JavaError](err); !ofRecord {
			return tried, tool.ErrOutput
		}
		if !c.Has(c.skip) {
			failed = err
			break
		}
		c.logSkip(err)
		k.Ack(r, kgo.AckReject)
	}
	if c.Env.FlushOutput() != nil {
		return tried, tool.ErrOutput
	}
	for _, r := range printed {
		k.Ack(r, c.verdict)
	}
	return tried, failed
}
