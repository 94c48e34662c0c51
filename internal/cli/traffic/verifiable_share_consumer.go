package traffic

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/java"
	"github.com/highwater/highwater/internal/kafka"
)

// RunVerifiableShareConsumer implements kafka-verifiable-share-consumer, which system tests use. It
// reads a topic as a member of a share group, and prints a line of JSON for each poll and for each
// partition's acknowledgements.
func RunVerifiableShareConsumer(e *tool.Env) int {
	p := &tool.ArgParser{Prog: "verifiable-share-consumer", Description: "Reads a topic as a member of a share group and prints events as JSON."}
	p.Group(true, tool.Arg{Names: []string{"--bootstrap-server"}, Meta: "HOST1:PORT1[,HOST2:PORT2[...]]", Help: "The servers to connect to."})
	p.Add(tool.Arg{Names: []string{"--topic"}, Meta: "TOPIC", Required: true, Help: "The topic to read."})
	p.Add(tool.Arg{Names: []string{"--group-id"}, Meta: "GROUP-ID", Required: true, Help: "The share group."})
	p.Add(tool.Arg{Names: []string{"--max-messages"}, Meta: "MAX-MESSAGES", Type: "Integer", Default: "-1", Help: "Stop after this many acknowledgements; -1 means never."})
	p.Add(tool.Arg{Names: []string{"--verbose"}, Help: "Also print each record."})
	p.Add(tool.Arg{Names: []string{"--acknowledgement-mode"}, Meta: "ACKNOWLEDGEMENT-MODE", Default: "auto", Help: "auto, sync or async. In each, a poll waits for the acknowledgements of the one before."})
	p.Add(tool.Arg{Names: []string{"--ack-pattern"}, Meta: "ACK-PATTERN", Help: "A list of accept, release, reject and renew, with commas between them. A record's offset, " +
		"modulo the list's length, selects its entry. A renewed record comes again and gets the next entry. It needs the mode sync or async."})
	p.Add(tool.Arg{Names: []string{"--offset-reset-strategy"}, Meta: "OFFSET-RESET-STRATEGY", Help: "First set the group's share.auto.offset.reset: earliest or latest."})
	p.Add(tool.Arg{Names: []string{"--command-config"}, Meta: "CONFIG-FILE", Help: "A file with client properties; the options take precedence."})
	return runVerifiable(e, p, verifiableShareConsume)
}

// The fields of these events are in the order in which Kafka's tool prints them.
type (
	strategySet struct {
		eventHead
		Strategy string `json:"offsetResetStrategy"`
	}
	offsetSet struct {
		partitionField
		Count   int     `json:"count"`
		Offsets []int64 `json:"offsets"`
	}
	offsetsEvent struct {
		eventHead
		Count      int         `json:"count"`
		Partitions []offsetSet `json:"partitions"`
	}
	offsetsAcknowledged struct {
		offsetsEvent
		Success bool            `json:"success"`
		Error   string          `json:"error,omitempty"`
		Types   json.RawMessage `json:"ackTypeCounts,omitempty"`
	}
)

var ackTypes = map[string]kgo.AckStatus{"ACCEPT": kgo.AckAccept, "RELEASE": kgo.AckRelease, "REJECT": kgo.AckReject, "RENEW": kgo.AckRenew}

// ackPattern returns the entries of --ack-pattern, which are keys of ackTypes.
func ackPattern(p *tool.ArgParser, n *tool.Namespace) (pattern []string, err error) {
	mode := strings.ToUpper(n.Get("acknowledgement-mode"))
	if !slices.Contains([]string{"AUTO", "SYNC", "ASYNC"}, mode) {
		return nil, client.IllegalArgument("No enum constant org.apache.kafka.tools.VerifiableShareConsumer.AcknowledgementMode." + mode)
	}
	text := strings.TrimRight(n.Get("ack-pattern"), ",")
	if text == "" {
		return nil, nil
	}
	for name := range strings.SplitSeq(strings.ToUpper(text), ",") {
		name = strings.TrimSpace(name)
		if ackTypes[name] == 0 {
			return nil, client.IllegalArgument("No enum constant org.apache.kafka.clients.consumer.AcknowledgeType." + name)
		}
		pattern = append(pattern, name)
	}
	switch {
	case mode == "AUTO":
		return nil, &tool.ArgError{Parser: p, Text: "--ack-pattern requires --acknowledgement-mode to be 'sync' or 'async', not 'auto'"}
	case !slices.ContainsFunc(pattern, func(name string) bool { return name != "RENEW" }):
		return nil, &tool.ArgError{Parser: p, Text: "--ack-pattern must contain at least one non-RENEW type; a pattern of only 'renew' would re-deliver every record indefinitely without ever resolving it"}
	}
	return pattern, nil
}

type verifiableShareConsumer struct {
	*client.ShareConsumer
	allowance    *client.Allowance
	e            *tool.Env
	verbose      bool
	pattern      []string // empty: accept everything, and print no counts by type
	acknowledged int64
}

// delivery is a record that awaits its acknowledgement.
type delivery struct {
	*kgo.Record
	renewals int64
}

func verifiableShareConsume(e *tool.Env, p *tool.ArgParser, n *tool.Namespace) (err error) {
	v := &verifiableShareConsumer{e: e, verbose: n.Has("verbose"), allowance: client.NewAllowance(n.Int64("max-messages"))}
	if v.pattern, err = ackPattern(p, n); err != nil {
		return err
	}
	var props []client.Property
	if n.Has("command-config") {
		if props, err = e.ReadProperties(n.Get("command-config")); err != nil {
			return &tool.ArgError{Parser: p, Text: err.Error()}
		}
	}
	props = client.SetProperty(props, "bootstrap.servers", n.Get("bootstrap-server"))
	props = client.SetProperty(props, "group.id", n.Get("group-id"))
	admin, err := e.NewAdmin(props)
	if err != nil {
		return err
	}
	defer admin.Close()
	e.Stoppable()
	printEvent(e, event("startup_complete"))
	// Set the strategy before the consumer exists, because it joins the group at once.
	failed := setResetStrategy(e, admin, n.Get("group-id"), strings.ToLower(n.Get("offset-reset-strategy")))
	if failed == nil {
		if v.ShareConsumer, err = client.NewShareConsumer(e.Context, e.Stderr, props, n.Get("topic"), v.allowance); err != nil {
			return err
		}
		failed = v.consume(n.Int64("max-messages"))
	}
	if failed != nil && e.Context.Err() == nil {
		e.Failed(failed.Error())
		e.Log().Line("ERROR", "org.apache.kafka.tools.VerifiableShareConsumer", "Error during processing, terminating share consumer process: ", client.JavaLine(failed))
	}
	return shutDownVerifiable(e, func() {
		if v.ShareConsumer != nil {
			v.Close()
		}
	})
}

// setResetStrategy sets where the group starts in new partitions, unless strategy is empty.
func setResetStrategy(e *tool.Env, admin *client.Admin, group, strategy string) error {
	switch {
	case strategy == "":
		return nil
	case strategy == "none":
		return client.IllegalArgument("Unsupported strategy for ShareGroup: none")
	case strategy != "earliest" && strategy != "latest" && !strings.HasPrefix(strategy, "by_duration:"):
		return client.IllegalArgument("Unknown auto offset reset strategy: " + strategy)
	}
	if err := admin.SetGroupConfig(group, "share.auto.offset.reset", strategy); err != nil {
		return client.ExecutionError(err)
	}
	printEvent(e, strategySet{event("offset_reset_strategy_set"), strategy})
	return nil
}

// consume reads until it has made enough acknowledgements; most is negative for no limit. At that
// point, and after a signal, it still reports the records that it has acquired.
func (v *verifiableShareConsumer) consume(most int64) error {
	ctx, stop := v.e.WhileOutputIsRead()
	defer stop()
	var held []delivery // renewed records come again without a poll
	for {
		if most >= 0 && v.acknowledged >= most {
			stop()
		}
		if len(held) == 0 || ctx.Err() != nil {
			records, err := v.Poll(ctx, 0)
			if errors.Is(err, context.Canceled) {
				return nil
			} else if err != nil {
				return err
			}
			held = nil
			for _, r := range records {
				held = append(held, delivery{Record: r})
			}
		}
		byPartition := map[kafka.TopicPartition][]delivery{}
		for _, d := range held {
			k := kafka.TopicPartition{Topic: d.Topic, Partition: d.Partition}
			byPartition[k] = append(byPartition[k], d)
		}
		sets := v.received(byPartition)
		if err := v.e.FlushOutput(); err != nil {
			return err
		}
		held = v.acknowledge(byPartition, sets)
	}
}

// received reports records, and returns their offsets.
func (v *verifiableShareConsumer) received(records map[kafka.TopicPartition][]delivery) (sets []offsetSet) {
	count := 0
	for _, k := range client.SortedPartitions(records) {
		set := offsetSet{partitionField: partitionField{k.Topic, k.Partition}, Count: len(records[k])}
		for _, d := range records[k] {
			set.Offsets = append(set.Offsets, d.Offset)
			if v.verbose {
				printEvent(v.e, recordData{event("record_data"), textOf(d.Key), textOf(d.Value), d.Topic, d.Partition, d.Offset})
			}
		}
		slices.Sort(set.Offsets)
		sets, count = append(sets, set), count+set.Count
	}
	printEvent(v.e, offsetsEvent{event("records_consumed"), count, sets})
	return sets
}

// verdict returns the entry of the pattern for a record.
func (v *verifiableShareConsumer) verdict(d delivery) string {
	if len(v.pattern) == 0 {
		return "ACCEPT"
	}
	return v.pattern[(d.Offset+d.renewals)%int64(len(v.pattern))]
}

// acknowledge acknowledges records and reports the results. It returns those that were renewed.
func (v *verifiableShareConsumer) acknowledge(records map[kafka.TopicPartition][]delivery, sets []offsetSet) (renewed []delivery) {
	for _, list := range records {
		for _, d := range list {
			v.Ack(d.Record, ackTypes[v.verdict(d)])
		}
	}
	// A signal doesn't interrupt this, because a test must learn which records are finished.
	refusals := v.Flush()
	for _, set := range sets {
		k := kafka.TopicPartition{Topic: set.Topic, Partition: set.Partition}
		ev := offsetsAcknowledged{offsetsEvent: offsetsEvent{event("offsets_acknowledged"), set.Count, []offsetSet{set}}}
		if err := refusals[set.Partition]; err != nil {
			ev.Error = commitError(nil, err).Error()
			printEvent(v.e, ev)
			v.allowance.Give(int64(set.Count)) // they don't count towards --max-messages
			continue
		}
		counts := map[string]int{}
		for _, d := range records[k] {
			name := v.verdict(d)
			counts[name]++
			if name == "RENEW" {
				renewed = append(renewed, delivery{d.Record, d.renewals + 1})
			}
		}
		ev.Success = true
		if len(v.pattern) > 0 {
			ev.Types = javaCounts(counts)
		}
		printEvent(v.e, ev)
		v.acknowledged += int64(set.Count)
	}
	return renewed
}

// javaCounts returns a JSON object whose fields are in the order of a HashMap.
func javaCounts(counts map[string]int) json.RawMessage {
	var fields []string
	for _, name := range java.StringOrder(slices.Sorted(maps.Keys(counts)), 0) {
		fields = append(fields, fmt.Sprintf("%q:%d", name, counts[name]))
	}
	return json.RawMessage("{" + strings.Join(fields, ",") + "}")
}
