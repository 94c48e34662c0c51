package traffic

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/java"
)

const rebalanceHint = "The consumer rebalance protocol (KIP-848) is production-ready! Set group.protocol=consumer to try it out. See https://kafka.apache.org/documentation/#consumer_rebalance_protocol"

// consoleConsumer implements kafka-console-consumer.
type consoleConsumer struct {
	*tool.CommandLine
	log *client.Log

	topic, include, partition, offset                       *tool.Option
	consumerProperty, commandProperty                       *tool.Option
	consumerConfig, commandConfig                           *tool.Option
	formatter, property, formatterProperty, formatterConfig *tool.Option
	fromBeginning, maxMessages, timeout, skip               *tool.Option
	bootstrap, keyDeserializer, valueDeserializer           *tool.Option
	events, isolation, group                                *tool.Option
}

// RunConsoleConsumer implements kafka-console-consumer.
func RunConsoleConsumer(e *tool.Env) int {
	c := &consoleConsumer{CommandLine: tool.NewCommandLine(e), log: e.Log()}
	return tool.Run(func() error { return c.run(c.check, c.consume) }, func(err error) { e.Errorf("Exception in thread \"main\" %s", client.JavaLine(err)) })
}

func (c *consoleConsumer) options() {
	c.Is(tool.Reads | tool.MayJoin)
	c.commonOptions()
	c.include = c.Value("include", "Java regex (String)", "A regular expression for topics to read.")
	c.partition = c.Value("partition", "partition", "The partition to read. --offset selects where to start.")
	c.offset = c.Value("offset", "consume offset", "Where to start: an offset, earliest or latest.").Default("latest")
	c.consumerConfig = c.Value("consumer.config", "config file", "(DEPRECATED) use --command-config.")
	c.fromBeginning = c.Flag("from-beginning", "If there is no committed offset, start with the earliest record instead of the latest.")
	c.skip = c.Flag("skip-message-on-error", "Skip records that can't be printed.")
	c.isolation = c.Value("isolation-level", "String", "read_committed skips records of open and aborted transactions; read_uncommitted reads all records.").Default("read_uncommitted")
	c.group = c.Value("group", "consumer group id", "The consumer group's id.")
}

// commonOptions declares the options that kafka-console-share-consumer has too.
func (c *consoleConsumer) commonOptions() {
	c.topic = c.Value("topic", "topic", "The topic to read.")
	c.consumerProperty = c.Value("consumer-property", "consumer_prop", "(DEPRECATED) use --command-property.")
	c.commandProperty = c.Value("command-property", "consumer_prop", "A consumer property, key=value.")
	c.commandConfig = c.Value("command-config", "config file", "A file with consumer properties; --command-property takes precedence.")
	c.formatter = c.Value("formatter", "class", "The class that formats records: org.apache.kafka.tools.consumer.DefaultMessageFormatter, LoggingMessageFormatter, NoOpMessageFormatter, OffsetsMessageFormatter, GroupMetadataMessageFormatter, TransactionLogMessageFormatter or org.apache.kafka.tools.consumer.group.share.ShareGroupStateMessageFormatter.").Default("org.apache.kafka.tools.consumer.DefaultMessageFormatter")
	c.property = c.Value("property", "prop", "(DEPRECATED) use --formatter-property.")
	c.formatterProperty = c.Value("formatter-property", "prop", "A property of the formatter, key=value: print.timestamp, print.key, print.offset, print.delivery, print.epoch, print.partition, print.headers, print.value, key.separator, line.separator, headers.separator, null.literal, key.deserializer, value.deserializer, headers.deserializer.")
	c.formatterConfig = c.Value("formatter-config", "config file", "A file with formatter properties; --formatter-property takes precedence.")
	c.maxMessages = c.Value("max-messages", "num_messages", "Stop after this many records.")
	c.timeout = c.Value("timeout-ms", "timeout_ms", "Stop if no record arrives for this long.")
	c.bootstrap = c.Value("bootstrap-server", "server to connect to", "REQUIRED: The servers to connect to.")
	c.keyDeserializer = c.Value("key-deserializer", "deserializer for keys", "The class that deserializes keys.")
	c.valueDeserializer = c.Value("value-deserializer", "deserializer for values", "The class that deserializes values.")
	c.events = c.Flag("enable-systest-events", "Also log the consumer's lifecycle events (for system tests).")
}

// consoleOptions contains the checked values of the command line.
type consoleOptions struct {
	props   []client.Property
	sub     client.Subscription
	timeout time.Duration
	format  formatter
}

func (c *consoleConsumer) check() (*consoleOptions, error) {
	c.options()
	if err := c.ParseOrUsage(); err != nil {
		return nil, err
	}
	if err := c.HelpOrVersion("This tool helps to read data from Kafka topics and outputs it to standard output."); err != nil {
		return nil, err
	}
	if err := c.ExactlyOne(c.topic, c.include); err != nil {
		return nil, err
	}
	switch {
	case c.Has(c.partition) && !c.Has(c.topic):
		return nil, c.Usage("The topic is required when partition is specified.")
	case c.Has(c.partition) && c.Has(c.fromBeginning) && c.Has(c.offset):
		return nil, c.Usage("Options from-beginning and offset cannot be specified together.")
	case !c.Has(c.partition) && c.Has(c.offset):
		return nil, c.Usage("The partition is required when offset is specified.")
	}
	if err := c.Require(c.bootstrap); err != nil {
		return nil, err
	}
	return c.readOptions(func(out *consoleOptions, file, extra []client.Property, groups []string) (err error) {
		if out.props, err = c.consumerProps(file, extra, groups); err != nil {
			return err
		}
		return c.position(&out.sub)
	})
}

// readOptions reads the common options. subscribe sets the properties and the subscription.
func (c *consoleConsumer) readOptions(subscribe func(out *consoleOptions, file, extra []client.Property, groups []string) error) (*consoleOptions, error) {
	for _, pair := range [][2]*tool.Option{{c.consumerProperty, c.commandProperty}, {c.consumerConfig, c.commandConfig}} {
		old, now := pair[0], pair[1]
		if c.Has(old) && c.Has(now) {
			return nil, c.Usage(fmt.Sprintf("Options --%s and --%s cannot be specified together.", old.Names[0], now.Names[0]))
		}
		if c.Has(old) {
			c.Env.Warnf("Option --%s is deprecated and will be removed in a future version. Use --%s instead.\n", old.Names[0], now.Names[0])
		}
	}
	out := &consoleOptions{}
	var file []client.Property
	for _, o := range []*tool.Option{c.consumerConfig, c.commandConfig} {
		if c.Has(o) {
			path, err := c.Get(o)
			if err != nil {
				return nil, err
			}
			if file, err = c.Env.ReadProperties(path); err != nil {
				return nil, err
			}
		}
	}
	extra := tool.ParseKeyValueArgs(append(c.All(c.consumerProperty), c.All(c.commandProperty)...))
	groups, err := c.groups(file, extra)
	if err != nil {
		return nil, err
	}
	if err := subscribe(out, file, extra, groups); err != nil {
		return nil, err
	}
	if n, ok, err := c.Long(c.timeout); err != nil {
		return nil, err
	} else if ok && n >= 0 {
		out.timeout = max(duration.Millis(n), 1)
	}
	out.format, err = c.messageFormatter()
	return out, err
}

// groups returns the distinct group ids, which may come from --group, from the properties file and
// from the other properties, or an error if they contradict each other.
func (c *consoleConsumer) groups(file, extra []client.Property) ([]string, error) {
	var ids []string
	add := func(s string) {
		for _, have := range ids {
			if have == s {
				return
			}
		}
		ids = append(ids, s)
	}
	if c.Has(c.group) {
		s, err := c.Get(c.group)
		if err != nil {
			return nil, err
		}
		add(s)
	}
	for _, props := range [][]client.Property{file, extra} {
		for _, p := range props {
			if p.Key == "group.id" {
				add(p.Value)
			}
		}
	}
	if len(ids) > 1 {
		var quoted []string
		for _, s := range java.StringOrder(ids, 0) {
			quoted = append(quoted, "'"+s+"'")
		}
		return nil, c.Usage("The group ids provided in different places (directly using '--group', via '--consumer-property', or via '--" + c.consumerConfig.Names[0] + "') do not match. Detected group ids: " + strings.Join(quoted, ", "))
	}
	if len(ids) > 0 && c.Has(c.partition) {
		return nil, c.Usage("Options group and partition cannot be specified together.")
	}
	return ids, nil
}

func (c *consoleConsumer) consumerProps(file, extra []client.Property, groups []string) ([]client.Property, error) {
	props := append([]client.Property(nil), file...)
	for _, p := range extra {
		props = client.SetProperty(props, p.Key, p.Value)
	}
	reset := "latest"
	if c.Has(c.fromBeginning) {
		reset = "earliest"
	}
	if client.HasProperty(props, "auto.offset.reset") {
		for _, p := range props {
			if p.Key == "auto.offset.reset" && c.Has(c.fromBeginning) && p.Value != "earliest" {
				c.Env.Errorf("Can't simultaneously specify --from-beginning and 'auto.offset.reset=%s', please remove one option", p.Value)
				return nil, tool.Exit(1)
			}
		}
	} else {
		props = client.SetProperty(props, "auto.offset.reset", reset)
	}
	servers, err := c.Get(c.bootstrap)
	if err != nil {
		return nil, err
	}
	props = client.SetProperty(props, "bootstrap.servers", servers)
	if !client.HasProperty(props, "client.id") {
		props = append(props, client.Property{Key: "client.id", Value: "console-consumer"})
	}
	if c.Has(c.isolation) || !client.HasProperty(props, "isolation.level") {
		level, err := c.Get(c.isolation)
		if err != nil {
			return nil, err
		}
		props = client.SetProperty(props, "isolation.level", level)
	}
	if len(groups) == 0 {
		props = client.SetProperty(props, "group.id", "console-consumer-"+strconv.Itoa(rand.IntN(100000)))
		if !client.HasProperty(props, "enable.auto.commit") {
			props = append(props, client.Property{Key: "enable.auto.commit", Value: "false"})
		}
		return props, nil
	}
	return client.SetProperty(props, "group.id", groups[0]), nil
}

// position sets what to read and where to start, from --topic, --include, --partition, --offset and
// --from-beginning.
func (c *consoleConsumer) position(s *client.Subscription) error {
	partition, one, err := c.Int(c.partition)
	if err != nil {
		return err
	}
	if c.Has(c.topic) {
		name, err := c.Get(c.topic)
		if err != nil {
			return err
		}
		s.Topics = []string{name}
	} else {
		if s.Include, err = c.Get(c.include); err != nil {
			return err
		}
	}
	offset := int64(-1)
	if c.Has(c.fromBeginning) {
		offset = -2
	}
	if c.Has(c.offset) {
		text, err := c.Get(c.offset)
		if err != nil {
			return err
		}
		switch strings.ToLower(text) {
		case "earliest":
			offset = -2
		case "latest":
			offset = -1
		default:
			n, err := strconv.ParseInt(text, 10, 64)
			if err != nil || n < 0 {
				return c.Usage("The provided offset value '" + text + "' is incorrect. Valid values are 'earliest', 'latest', or a non-negative long.")
			}
			offset = n
		}
	}
	if one {
		s.Assigned = map[int32]int64{int32(partition): offset}
	}
	return nil
}

func (c *consoleConsumer) messageFormatter() (formatter, error) {
	if c.Has(c.property) && c.Has(c.formatterProperty) {
		return nil, c.Usage("Options --property and --formatter-property cannot be specified together.")
	}
	class, err := c.Get(c.formatter)
	if err != nil {
		return nil, err
	}
	if c.Has(c.property) {
		c.Env.Warnf("Option --property is deprecated and will be removed in a future version. Use --formatter-property instead.\n")
	}
	var props []client.Property
	if c.Has(c.formatterConfig) {
		path, err := c.Get(c.formatterConfig)
		if err != nil {
			return nil, err
		}
		if props, err = c.Env.ReadProperties(path); err != nil {
			return nil, c.Usage(err.Error())
		}
	}
	for _, d := range []struct {
		key string
		o   *tool.Option
	}{{"key.deserializer", c.keyDeserializer}, {"value.deserializer", c.valueDeserializer}} {
		s, err := c.Get(d.o)
		if err != nil {
			return nil, err
		}
		if s != "" {
			props = client.SetProperty(props, d.key, s)
		}
	}
	for _, p := range tool.ParseKeyValueArgs(append(c.All(c.property), c.All(c.formatterProperty)...)) {
		props = client.SetProperty(props, p.Key, p.Value)
	}
	f, err := newFormatter(class, props, c.log)
	if err != nil {
		return nil, c.Usage(err.Error())
	}
	return f, nil
}

const consoleLogger = "org.apache.kafka.tools.consumer.ConsoleConsumer"

func (c *consoleConsumer) run(check func() (*consoleOptions, error), consume func(*consoleOptions) error) error {
	o, err := check()
	if err != nil {
		return err
	}
	err = consume(o)
	var s tool.Exit
	if err == nil || errors.As(err, &s) {
		return err
	}
	text := "Unknown error when running consumer: "
	if client.IsException(err, client.SaslAuthenticationException, client.SslAuthenticationException) {
		text = "Authentication failed: terminating consumer process"
	}
	more := []string{client.JavaLine(err)}
	var oe *tool.OptionError
	if errors.As(err, &oe) {
		text, more = text+oe.Text, nil
	}
	var j *client.JavaError
	for errors.As(err, &j) && j.Inner != nil {
		err = j.Inner
		more = append(more, "Caused by: "+client.JavaLine(err))
	}
	c.log.Line("ERROR", consoleLogger, text, more...)
	return tool.Exit(1)
}

func (c *consoleConsumer) consume(o *consoleOptions) error {
	k, err := client.NewConsumer(c.Env.Context, c.Env.Stderr, o.props, o.sub)
	if err != nil {
		return err
	}
	if o.sub.Assigned == nil && !strings.EqualFold(k.Config.Get("group.protocol"), "consumer") {
		c.Env.Errorf("%s", rebalanceHint)
	}
	c.Env.Stoppable()
	count := 0
	err = c.process(k, o, &count)
	k.Close()
	return c.finish(count, err)
}

// finish prints the last lines, and returns the tool's result.
func (c *consoleConsumer) finish(count int, err error) error {
	c.Env.Errorf("Processed a total of %d messages", count)
	if c.Has(c.events) {
		c.Env.Println("shutdown_complete")
	}
	if err == nil && c.Env.Context.Err() != nil {
		return c.Env.Stopped()
	}
	return err
}

// process prints records until it reaches the limit, no record arrives in time, or reading or
// writing fails. It returns an error only if a record can't be formatted.
func (c *consoleConsumer) process(k *client.Consumer, o *consoleOptions, count *int) error {
	most, err := c.limit()
	for err == nil && (*count < most || most == -1) {
		if len(k.Ready) == 0 {
			if end := k.Poll(c.Env.Context, o.timeout); end != nil {
				c.logEnd(end)
				return nil
			}
		}
		err = c.printReady(k, o.format, count, most)
	}
	if errors.Is(err, tool.ErrOutput) {
		c.Env.FailLine(outputFailed)
		return nil
	}
	return err
}

// recordsPerFlush is the default of max.poll.records. With a slow reader of the output, the
// committed offset lags by no more than in Kafka's tool.
const recordsPerFlush = 500

// printReady prints some of the records that have arrived, until count reaches most. It marks them
// for the next commit only when they have left the process. Markers wait with them, because a
// commit covers all earlier offsets.
func (c *consoleConsumer) printReady(k *client.Consumer, format formatter, count *int, most int) (failed error) {
	done := 0
	for ; done < min(len(k.Ready), recordsPerFlush) && *count != most; done++ {
		r := k.Ready[done]
		if r.Attrs.IsControl() {
			continue
		}
		*count++
		err := format(c.Env.Stdout, r)
		if err == nil {
			continue
		}
		if _, ofRecord := errors.AsType[*client.JavaError](err); !ofRecord {
			return tool.ErrOutput
		}
		if !c.Has(c.skip) {
			failed = err
			break
		}
		c.logSkip(err)
	}
	if c.Env.FlushOutput() != nil {
		return tool.ErrOutput
	}
	for _, r := range k.Ready[:done] {
		k.Done(r)
	}
	k.Ready = k.Ready[done:]
	return failed
}

const outputFailed = "Unable to write to standard out, closing consumer."

// limit returns the value of --max-messages. Only -1 means that there is none.
func (c *consoleConsumer) limit() (int, error) {
	n, given, err := c.Int(c.maxMessages)
	if !given || n == -1 {
		return -1, err
	}
	return max(n, 0), nil
}

// logEnd says why no more records arrive, unless a signal is the reason.
func (c *consoleConsumer) logEnd(err error) {
	if errors.Is(err, context.Canceled) {
		return
	}
	c.log.Line("ERROR", consoleLogger, "Error processing message, terminating consumer process: ", client.JavaLine(err))
	if err != error(client.ErrTimeout) { // --timeout-ms asks for this end
		c.Env.Failed(err.Error())
	}
}

func (c *consoleConsumer) logSkip(err error) {
	c.log.Line("ERROR", consoleLogger, "Error processing message, skipping this message: ", client.JavaLine(err))
}
