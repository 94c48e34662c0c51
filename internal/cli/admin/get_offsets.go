package admin

import (
	"errors"
	"regexp"
	"sort"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/client/clientconf"
	"github.com/highwater/highwater/internal/kafka"
)

// RunGetOffsets implements kafka-get-offsets.
func RunGetOffsets(e *tool.Env) int {
	return tool.Run(func() error { return getOffsets(e) }, func(err error) {
		e.Failed(err.Error())
		e.Errorf("Error occurred: %s", err.Error())
		var t tool.Terse
		var o *tool.OptionError
		if !errors.As(err, &t) && !errors.As(err, &o) {
			tool.PrintTrace(e, err)
		}
	})
}

func getOffsets(e *tool.Env) error {
	a := tool.NewCommandLine(e)
	a.Is(tool.Reads | tool.NeedsNoArgs)
	bootstrap := a.Value("bootstrap-server", "HOST1:PORT1,…", "REQUIRED. The servers to connect to.")
	rules := a.Value("topic-partitions", "topic1:1,topic2:0-3,topic3,topic4:5-,topic5:-3", "The partitions: a comma-separated list of topic[:partitions], where topic is a regular expression, and partitions is a number or a range that excludes its end.").Is(tool.Lists)
	topic := a.Value("topic", "topic", "The topic, or a regular expression. The default is all topics. Can't be combined with --topic-partitions.").Is(tool.Lists | tool.Topic)
	partitions := a.Value("partitions", "partition ids", "Partition ids, separated by commas. The default is all partitions. Can't be combined with --topic-partitions.")
	at := a.Value("time", "<timestamp> / -1 or latest / -2 or earliest / -3 or max-timestamp / -4 or earliest-local / -5 or latest-tiered / -6 or earliest-pending-upload", "The offset to print: that of the first record at or after a timestamp in milliseconds, or one of the named offsets. Partitions without such an offset are omitted.").Default("latest")
	config := a.Value("command-config", "config file", "Properties for the AdminClient.")
	exclude := a.Flag("exclude-internal-topics", "Omit internal topics.")
	a.JSONFlag("Print one JSON object.")
	if err := a.Parse(); err != nil {
		return err
	}
	if err := a.HelpOrVersion("An interactive shell for getting topic-partition offsets."); err != nil {
		return err
	}
	if err := a.Require(bootstrap); err != nil {
		return err
	}
	servers, err := a.Get(bootstrap)
	if err != nil {
		return err
	}
	if !clientconf.ValidHostPorts(servers) {
		return a.Usage("Please provide valid host:port like host1:9091,host2:9092\n")
	}
	if a.Has(rules) && (a.Has(topic) || a.Has(partitions)) {
		return tool.Terse("--topic-partitions cannot be used with --topic or --partitions")
	}
	when, err := a.Get(at)
	if err != nil {
		return err
	}
	timestamp, err := offsetSpec(when)
	if err != nil {
		return err
	}
	accept, err := partitionFilter(a, rules, topic, partitions)
	if err != nil {
		return err
	}
	props, err := a.BootstrapProps(config, "bootstrap.servers", servers)
	if err != nil {
		return err
	}
	if !client.IsLocal(props) { // Kafka's tool overrides any id
		props = client.SetProperty(props, "client.id", "GetOffsetShell")
	}
	ad, err := e.NewAdmin(props)
	if err != nil {
		return err
	}
	defer ad.Close()
	resp, err := ad.AllTopics()
	if err != nil {
		return client.ExecutionError(err)
	}
	var want []kafka.TopicPartition
	for _, t := range resp.Topics {
		if t.Topic == nil || t.ErrorCode != 0 || (a.Has(exclude) && (t.IsInternal || kafka.IsInternalTopic(*t.Topic))) {
			continue
		}
		for _, p := range t.Partitions {
			if accept(*t.Topic, p.Partition) {
				want = append(want, kafka.TopicPartition{Topic: *t.Topic, Partition: p.Partition})
			}
		}
	}
	if len(want) == 0 {
		return tool.Terse("Could not match any topic-partitions with the specified filters")
	}
	results := ad.ListOffsets(want, timestamp)
	// Kafka sorts these by their text form, "topic-partition".
	sort.Slice(want, func(i, j int) bool { return want[i].String() < want[j].String() })
	var report offsetsReport
	for _, k := range want {
		switch r := results[k]; {
		case r.Err != nil:
			e.FailLine("Skip getting offsets for topic-partition %s due to error: %s", k, client.ExecutionError(r.Err).Text)
		case r.Offset >= 0:
			report.Offsets = append(report.Offsets, offsetReport{k.Topic, k.Partition, r.Offset})
		}
	}
	e.Result(report, func() {
		for _, o := range report.Offsets {
			e.Printf("%s:%d:%d\n", o.Topic, o.Partition, o.Offset)
		}
	})
	return nil
}

// offsetsReport is the tool's answer. Its JSON form is a public interface.
type offsetsReport struct {
	Offsets []offsetReport `json:"offsets"`
}

type offsetReport struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
}

func offsetSpec(s string) (int64, error) {
	words := map[string]int64{"latest": -1, "earliest": -2, "max-timestamp": -3, "earliest-local": -4, "latest-tiered": -5, "earliest-pending-upload": -6}
	if n, ok := words[s]; ok {
		return n, nil
	}
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		return 0, tool.Terse("Malformed time argument " + s + ". Please use -1 or latest / -2 or earliest / -3 or max-timestamp / -4 or earliest-local / -5 or latest-tiered / -6 or earliest-pending-upload, or a specified long format timestamp")
	}
	return n, nil
}

var partitionRule = regexp.MustCompile(`^([^:,]*)(?::(?:([0-9]*)|(?:([0-9]*)-([0-9]*))))?$`)

// partitionFilter returns a function that reports whether the options select a partition.
func partitionFilter(a *tool.CommandLine, rules, topic, partitions *tool.Option) (func(string, int32) bool, error) {
	type rule struct {
		topics   *regexp.Regexp
		from, to int64 // to is exclusive
		set      map[int64]bool
	}
	var list []rule
	if a.Has(rules) {
		text, err := a.Get(rules)
		if err != nil {
			return nil, err
		}
		for _, s := range strings.Split(text, ",") {
			m := partitionRule.FindStringSubmatch(s)
			if m == nil {
				terse := &client.JavaError{Class: "org.apache.kafka.tools.TerseException", Text: "Invalid rule specification: " + s}
				return nil, &client.JavaError{Class: "java.lang.RuntimeException", Text: terse.Line(), Inner: terse}
			}
			r := rule{from: 0, to: 1 << 31}
			name := m[1]
			if name == "" {
				name = ".*"
			}
			if r.topics, err = tool.TopicFilter(name); err != nil {
				return nil, err
			}
			number := func(s string, or int64) int64 {
				n, err := strconv.ParseInt(s, 10, 64)
				if err != nil {
					return or
				}
				return n
			}
			if m[2] != "" {
				r.from = number(m[2], 0)
				r.to = r.from + 1
			} else {
				r.from, r.to = number(m[3], r.from), number(m[4], r.to)
			}
			list = append(list, r)
		}
	} else {
		r := rule{from: 0, to: 1 << 31}
		name, err := a.Get(topic)
		if err != nil {
			return nil, err
		}
		if !a.Has(topic) {
			name = ".*"
		}
		if r.topics, err = tool.TopicFilter(name); err != nil {
			return nil, err
		}
		ids, err := a.Get(partitions)
		if err != nil {
			return nil, err
		}
		if ids != "" {
			r.set = make(map[int64]bool)
			for _, s := range strings.Split(ids, ",") {
				n, err := strconv.ParseInt(s, 10, 32)
				if err != nil {
					return nil, tool.Terse("--partitions expects a comma separated list of numeric partition ids, but received: " + ids)
				}
				r.set[n] = true
			}
		}
		list = append(list, r)
	}
	return func(topic string, partition int32) bool {
		for _, r := range list {
			p := int64(partition)
			if r.topics.MatchString(topic) && p >= r.from && p < r.to && (r.set == nil || r.set[p]) {
				return true
			}
		}
		return false
	}, nil
}
