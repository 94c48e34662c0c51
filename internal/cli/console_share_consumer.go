package cli

import (
	"cmp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// consoleShareConsumer implements kafka-console-share-consumer. It prints records like
// kafka-console-consumer, and then acknowledges them.
type consoleShareConsumer struct {
	consoleConsumer
	reject, release *Option
}

func runConsoleShareConsumer(e *Env) int {
	c := &consoleShareConsumer{consoleConsumer: consoleConsumer{toolArgs: newToolArgs(e), log: e.log()}}
	return runTool(func() error { return c.run(c.check) }, func(err error) { e.Errorf("Exception in thread \"main\" %s", javaLine(err)) })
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
	if err := c.parse(); err != nil {
		return nil, c.usage(err.Error())
	}
	if err := c.helpOrVersion("This tool helps to read data from Kafka topics using share groups and outputs it to standard output."); err != nil {
		return nil, err
	}
	if !c.Has(c.topic) {
		return nil, c.usage("--topic is a required argument")
	}
	if err := c.require(c.bootstrap); err != nil {
		return nil, err
	}
	verdict := kgo.AckAccept
	switch {
	case c.Has(c.reject) && c.Has(c.release):
		return nil, c.usage("At most one of --reject and --release may be specified.")
	case c.Has(c.reject):
		verdict = kgo.AckReject
	case c.Has(c.release):
		verdict = kgo.AckRelease
	}
	return c.readOptions(func(out *consoleOptions, file, extra []Property, groups []string) error {
		servers, badServers := c.Get(c.bootstrap)
		topic, badTopic := c.Get(c.topic)
		out.sub = subscription{topics: []string{topic}, verdict: verdict}
		out.props = []Property{{"client.id", shareConsumerName}, {"group.id", append(groups, shareConsumerName)[0]}}
		for _, p := range slices.Concat(file, extra, []Property{{"bootstrap.servers", servers}}) {
			out.props = setProperty(out.props, p.Key, p.Value)
		}
		return cmp.Or(badServers, badTopic)
	})
}

func (c *consumer) shareOpts() []kgo.Opt {
	opts := []kgo.Opt{kgo.ShareGroup(c.conf.Get("group.id")), kgo.ShareMaxRecords(int32(c.conf.Int("max.poll.records")))}
	if strings.EqualFold(c.conf.Get("share.acquire.mode"), "record_limit") {
		opts = append(opts, kgo.ShareMaxRecordsStrict())
	}
	return opts
}

// acknowledge acknowledges the records passed to done. It runs later than done, so that their
// output has been flushed.
func (c *consumer) acknowledge() {
	for _, r := range c.handled {
		r.Ack(c.verdict)
	}
	c.handled = nil
}
