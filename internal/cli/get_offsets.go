package cli

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client/clientconf"
	"github.com/highwater/highwater/internal/kafka"
)

// runGetOffsets implements kafka-get-offsets.
func runGetOffsets(e *Env) int {
	return runTool(func() error { return getOffsets(e) }, func(err error) {
		e.Errorf("Error occurred: %s", err.Error())
		var t terse
		var o *OptionError
		if !errors.As(err, &t) && !errors.As(err, &o) {
			printTrace(e, err)
		}
	})
}

func getOffsets(e *Env) error {
	a := newToolArgs(e)
	bootstrap := a.Value("bootstrap-server", "HOST1:PORT1,…", "REQUIRED. The servers to connect to.")
	rules := a.Value("topic-partitions", "topic1:1,topic2:0-3,topic3,topic4:5-,topic5:-3", "The partitions: a comma-separated list of topic[:partitions], where topic is a regular expression, and partitions is a number or a range that excludes its end.")
	topic := a.Value("topic", "topic", "The topic, or a regular expression. The default is all topics. Can't be combined with --topic-partitions.")
	partitions := a.Value("partitions", "partition ids", "Partition ids, separated by commas. The default is all partitions. Can't be combined with --topic-partitions.")
	at := a.Value("time", "<timestamp> / -1 or latest / -2 or earliest / -3 or max-timestamp / -4 or earliest-local / -5 or latest-tiered / -6 or earliest-pending-upload", "The offset to print: that of the first record at or after a timestamp in milliseconds, or one of the named offsets. Partitions without such an offset are omitted.").Default("latest")
	config := a.Value("command-config", "config file", "Properties for the AdminClient.")
	exclude := a.Flag("exclude-internal-topics", "Omit internal topics.")
	if err := a.parse(); err != nil {
		return err
	}
	if len(e.Args) == 0 {
		return a.usage("An interactive shell for getting topic-partition offsets.")
	}
	if err := a.helpOrVersion("An interactive shell for getting topic-partition offsets."); err != nil {
		return err
	}
	if err := a.require(bootstrap); err != nil {
		return err
	}
	servers, err := a.Get(bootstrap)
	if err != nil {
		return err
	}
	if !clientconf.ValidHostPorts(servers) {
		return a.usage("Please provide valid host:port like host1:9091,host2:9092\n")
	}
	if a.Has(rules) && (a.Has(topic) || a.Has(partitions)) {
		return terse("--topic-partitions cannot be used with --topic or --partitions")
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
	props, err := a.bootstrapProps(config, "bootstrap.servers", servers)
	if err != nil {
		return err
	}
	ad, err := e.newAdmin(setProperty(props, "client.id", "GetOffsetShell"))
	if err != nil {
		return err
	}
	defer ad.Close()
	resp, err := ad.allTopics()
	if err != nil {
		return executionError(err)
	}
	var want []kafka.TopicPartition
	for _, t := range resp.Topics {
		if t.Topic == nil || t.ErrorCode != 0 || a.Has(exclude) && (t.IsInternal || kafka.IsInternalTopic(*t.Topic)) {
			continue
		}
		for _, p := range t.Partitions {
			if accept(*t.Topic, p.Partition) {
				want = append(want, kafka.TopicPartition{Topic: *t.Topic, Partition: p.Partition})
			}
		}
	}
	if len(want) == 0 {
		return terse("Could not match any topic-partitions with the specified filters")
	}
	results := ad.listOffsets(want, timestamp)
	// Kafka sorts these by their text form, "topic-partition".
	sort.Slice(want, func(i, j int) bool { return want[i].String() < want[j].String() })
	for _, k := range want {
		switch r := results[k]; {
		case r.err != nil:
			e.Errorf("Skip getting offsets for topic-partition %s due to error: %s", k, executionError(r.err).Text)
		case r.offset >= 0:
			e.Printf("%s:%d:%d\n", k.Topic, k.Partition, r.offset)
		}
	}
	return nil
}

func offsetSpec(s string) (int64, error) {
	words := map[string]int64{"latest": -1, "earliest": -2, "max-timestamp": -3, "earliest-local": -4, "latest-tiered": -5, "earliest-pending-upload": -6}
	if n, ok := words[s]; ok {
		return n, nil
	}
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		return 0, terse("Malformed time argument " + s + ". Please use -1 or latest / -2 or earliest / -3 or max-timestamp / -4 or earliest-local / -5 or latest-tiered / -6 or earliest-pending-upload, or a specified long format timestamp")
	}
	return n, nil
}

var partitionRule = regexp.MustCompile(`^([^:,]*)(?::(?:([0-9]*)|(?:([0-9]*)-([0-9]*))))?$`)

// partitionFilter returns a function that reports whether the options select a partition.
func partitionFilter(a *toolArgs, rules, topic, partitions *Option) (func(string, int32) bool, error) {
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
				terse := &JavaError{Class: "org.apache.kafka.tools.TerseException", Text: "Invalid rule specification: " + s}
				return nil, &JavaError{Class: "java.lang.RuntimeException", Text: terse.Line(), Inner: terse}
			}
			r := rule{from: 0, to: 1 << 31}
			name := m[1]
			if name == "" {
				name = ".*"
			}
			if r.topics, err = topicFilter(name); err != nil {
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
		if r.topics, err = topicFilter(name); err != nil {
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
					return nil, terse("--partitions expects a comma separated list of numeric partition ids, but received: " + ids)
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

type offsetResult struct {
	offset    int64
	timestamp int64
	err       error
}

// listOffsets requests offsets from the partitions' leaders. If a leader has moved, it retries for
// as long as the AdminClient does.
func (a *admin) listOffsets(of []kafka.TopicPartition, timestamp int64) map[kafka.TopicPartition]offsetResult {
	out := make(map[kafka.TopicPartition]offsetResult)
	deadline := time.Now().Add(a.timeout)
	pending := of
	for {
		again := a.listOffsetsOnce(pending, timestamp, out)
		if len(again) == 0 {
			return out
		}
		if time.Now().After(deadline) || a.ctx.Err() != nil {
			for _, k := range again {
				out[k] = offsetResult{err: exception("TimeoutException", fmt.Sprintf("Call(callName=api.listOffsets(=METADATA), deadlineMs=%d) timed out: %s", deadline.UnixMilli(), cause(out[k].err)))}
			}
			return out
		}
		pending = again
		_ = sleep(a.ctx, max(a.conf.Duration("retry.backoff.ms"), 50*time.Millisecond))
	}
}

// listOffsetsOnce adds results to out and returns the partitions to retry.
func (a *admin) listOffsetsOnce(of []kafka.TopicPartition, timestamp int64, out map[kafka.TopicPartition]offsetResult) (again []kafka.TopicPartition) {
	fail := func(k kafka.TopicPartition, err *JavaError) {
		out[k] = offsetResult{err: err}
		switch err.Code {
		case 3, 5, 6, 7, 9, 13, 74, 75, 76, 78: // the leader has moved, or the broker isn't ready
			again = append(again, k)
		}
	}
	wanted := make(map[kafka.TopicPartition]bool)
	meta := kmsg.NewPtrMetadataRequest()
	meta.AllowAutoTopicCreation = false
	for _, k := range of {
		if !wanted[kafka.TopicPartition{Topic: k.Topic, Partition: -1}] {
			rt := kmsg.NewMetadataRequestTopic()
			rt.Topic = kmsg.StringPtr(k.Topic)
			meta.Topics = append(meta.Topics, rt)
		}
		wanted[kafka.TopicPartition{Topic: k.Topic, Partition: -1}] = true
		wanted[k] = true
	}
	r, err := a.any("api.listOffsets(=METADATA)", meta)
	if err != nil {
		for _, k := range of {
			out[k] = offsetResult{err: err}
		}
		return nil
	}
	byLeader := make(map[int32]map[string][]int32)
	found := make(map[kafka.TopicPartition]bool)
	for _, t := range r.(*kmsg.MetadataResponse).Topics {
		if t.Topic == nil {
			continue
		}
		for _, p := range t.Partitions {
			k := kafka.TopicPartition{Topic: *t.Topic, Partition: p.Partition}
			if !wanted[k] {
				continue
			}
			found[k] = true
			if p.ErrorCode != 0 && p.Leader < 0 {
				fail(k, codeError(p.ErrorCode, nil))
				continue
			}
			if byLeader[p.Leader] == nil {
				byLeader[p.Leader] = make(map[string][]int32)
			}
			byLeader[p.Leader][k.Topic] = append(byLeader[p.Leader][k.Topic], p.Partition)
		}
	}
	for _, k := range of {
		if !found[k] {
			fail(k, codeError(3, nil))
		}
	}
	for leader, topics := range byLeader {
		req := kmsg.NewPtrListOffsetsRequest()
		req.ReplicaID = -1
		if a.readCommitted {
			req.IsolationLevel = 1
		}
		req.TimeoutMillis = a.requestTimeoutMillis()
		for _, name := range slices.Sorted(maps.Keys(topics)) {
			rt := kmsg.NewListOffsetsRequestTopic()
			rt.Topic = name
			for _, p := range topics[name] {
				rp := kmsg.NewListOffsetsRequestTopicPartition()
				rp.Partition, rp.Timestamp, rp.CurrentLeaderEpoch = p, timestamp, -1
				rt.Partitions = append(rt.Partitions, rp)
			}
			req.Topics = append(req.Topics, rt)
		}
		r, err := a.broker("api.listOffsets(=LIST_OFFSETS)", leader, a.timeout, req)
		if err != nil {
			for name, ids := range topics {
				for _, p := range ids {
					out[kafka.TopicPartition{Topic: name, Partition: p}] = offsetResult{err: err}
				}
			}
			continue
		}
		for _, t := range r.(*kmsg.ListOffsetsResponse).Topics {
			for _, p := range t.Partitions {
				k := kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}
				if err := codeError(p.ErrorCode, nil); err != nil {
					fail(k, err)
					continue
				}
				out[k] = offsetResult{offset: p.Offset, timestamp: p.Timestamp}
			}
		}
	}
	return again
}
