package traffic

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/duration"
)

// RunVerifiableConsumer implements kafka-verifiable-consumer, which system tests use. It reads a
// topic as a member of a group and prints a line of JSON for each assignment, poll and commit.
func RunVerifiableConsumer(e *tool.Env) int {
	return runVerifiable(e, verifiableConsumerArgs(), verifiableConsume)
}

// runVerifiable parses the command line of a verifiable consumer, runs it and reports its error.
func runVerifiable(e *tool.Env, p *tool.ArgParser, run func(*tool.Env, *tool.ArgParser, *tool.Namespace) error) int {
	if len(e.Args) == 0 {
		p.PrintHelp(e.Stdout)
		return 0
	}
	return tool.Run(func() error {
		n, err := p.Parse(e, e.Args)
		if errors.Is(err, tool.ErrHelp) {
			return tool.Exit(1) // like Kafka's tool
		}
		if err == nil {
			err = run(e, p, n)
		}
		return err
	}, func(err error) {
		var a *tool.ArgError
		if errors.As(err, &a) {
			tool.HandleError(e.Stderr, err)
			return
		}
		e.Errorf("Exception in thread \"main\" %s", client.JavaLine(err))
		tool.PrintCauses(e, err)
	})
}

func verifiableConsumerArgs() *tool.ArgParser {
	p := &tool.ArgParser{Prog: "verifiable-consumer", Description: "Reads a topic as a member of a group and prints events as JSON."}
	p.Group(true, tool.Arg{Names: []string{"--bootstrap-server"}, Meta: "HOST1:PORT1[,HOST2:PORT2[...]]", Help: "The servers to connect to."})
	p.Add(tool.Arg{Names: []string{"--topic"}, Meta: "TOPIC", Required: true, Help: "The topic to read."})
	p.Add(tool.Arg{Names: []string{"--group-protocol"}, Meta: "GROUP-PROTOCOL", Default: "classic", Help: "The group's protocol: classic or consumer."})
	p.Add(tool.Arg{Names: []string{"--group-remote-assignor"}, Meta: "GROUP-REMOTE-ASSIGNOR", Help: "The broker's assignor, for the protocol consumer."})
	p.Add(tool.Arg{Names: []string{"--group-id"}, Meta: "GROUP-ID", Required: true, Help: "The group."})
	p.Add(tool.Arg{Names: []string{"--group-instance-id"}, Meta: "GROUP-INSTANCE-ID", Help: "The group instance id, which makes this a static member."})
	p.Add(tool.Arg{Names: []string{"--max-messages"}, Meta: "MAX-MESSAGES", Type: "Integer", Default: "-1", Help: "The number of records; -1 means until the process is stopped."})
	p.Add(tool.Arg{Names: []string{"--session-timeout"}, Meta: "TIMEOUT-MS", Type: "Integer", Help: "The session timeout in milliseconds, for the protocol classic."})
	p.Add(tool.Arg{Names: []string{"--verbose"}, Help: "Also print each record."})
	p.Add(tool.Arg{Names: []string{"--enable-autocommit"}, Help: "Commit offsets in the background, not after each poll."})
	p.Add(tool.Arg{Names: []string{"--close-timeout"}, Meta: "CLOSE-TIMEOUT-MS", Type: "Integer", Default: "30000", Help: "The timeout for leaving the group in milliseconds."})
	p.Add(tool.Arg{Names: []string{"--reset-policy"}, Meta: "RESET-POLICY", Default: "earliest", Help: "Where to start if there is no committed offset: earliest, latest or none."})
	p.Add(tool.Arg{Names: []string{"--assignment-strategy"}, Meta: "ASSIGNMENT-STRATEGY", Default: "org.apache.kafka.clients.consumer.RangeAssignor", Help: "The class that assigns partitions, for the protocol classic."})
	p.Add(tool.Arg{Names: []string{"--consumer.config"}, Meta: "CONFIG-FILE", Help: "(DEPRECATED) use --command-config."})
	p.Add(tool.Arg{Names: []string{"--command-config"}, Meta: "CONFIG-FILE", Help: "A file with consumer properties; the options take precedence."})
	return p
}

// The fields of these events are in the order in which Kafka's tool prints them.
type (
	partitionField struct {
		Topic     string `json:"topic"`
		Partition int32  `json:"partition"`
	}
	partitionsEvent struct {
		eventHead
		Partitions []partitionField `json:"partitions"`
	}
	recordData struct {
		eventHead
		Key       *string `json:"key"`
		Value     *string `json:"value"`
		Topic     string  `json:"topic"`
		Partition int32   `json:"partition"`
		Offset    int64   `json:"offset"`
	}
	recordSet struct {
		partitionField
		Count     int64 `json:"count"`
		MinOffset int64 `json:"minOffset"`
		MaxOffset int64 `json:"maxOffset"`
	}
	recordsConsumed struct {
		eventHead
		Count      int         `json:"count"`
		Partitions []recordSet `json:"partitions"`
	}
	committedField struct {
		partitionField
		Offset int64 `json:"offset"`
	}
	offsetsCommitted struct {
		eventHead
		Offsets []committedField `json:"offsets"`
		Error   string           `json:"error,omitempty"`
		Success bool             `json:"success"`
	}
)

// verifiableConsumerProps returns the consumer's properties. Command-line options take precedence
// over the file.
func verifiableConsumerProps(e *tool.Env, p *tool.ArgParser, n *tool.Namespace) ([]client.Property, error) {
	if n.Has("consumer.config") && n.Has("command-config") {
		return nil, &tool.ArgError{Parser: p, Text: "Options --consumer.config and --command-config are mutually exclusive."}
	}
	path := n.Get("command-config")
	if n.Has("consumer.config") {
		e.Warnf("Option --consumer.config has been deprecated and will be removed in a future version. Use --command-config instead.\n")
		path = n.Get("consumer.config")
	}
	var props []client.Property
	if path != "" {
		var err error
		if props, err = e.ReadProperties(path); err != nil {
			return nil, &tool.ArgError{Parser: p, Text: err.Error()}
		}
	}
	protocol := strings.ToUpper(n.Get("group-protocol"))
	set := func(key, option string) {
		if n.Has(option) {
			props = client.SetProperty(props, key, n.Get(option))
		}
	}
	switch protocol {
	case "CLASSIC":
		set("partition.assignment.strategy", "assignment-strategy")
	case "CONSUMER":
		set("group.remote.assignor", "group-remote-assignor")
	default:
		return nil, client.IllegalArgument("No enum constant org.apache.kafka.clients.consumer.GroupProtocol." + protocol)
	}
	props = client.SetProperty(props, "group.protocol", protocol)
	set("session.timeout.ms", "session-timeout")
	set("group.id", "group-id")
	set("group.instance.id", "group-instance-id")
	set("bootstrap.servers", "bootstrap-server")
	set("auto.offset.reset", "reset-policy")
	auto := "false"
	if n.Has("enable-autocommit") {
		auto = "true"
	}
	return client.SetProperty(props, "enable.auto.commit", auto), nil
}

type verifiableConsumer struct {
	*client.Consumer
	e       *tool.Env
	verbose bool
	left    int // number of records left to read; negative for no limit
}

func verifiableConsume(e *tool.Env, p *tool.ArgParser, n *tool.Namespace) error {
	props, err := verifiableConsumerProps(e, p, n)
	if err != nil {
		return err
	}
	k, err := client.NewConsumer(e.Context, e.Stderr, props, client.Subscription{Topics: []string{n.Get("topic")}, Serial: true})
	if err != nil {
		return err
	}
	k.MaxRecords = int(max(k.Config.Int("max.poll.records"), 1))
	k.OnAssigned = func(m map[string][]int32) {
		printEvent(e, partitionsEvent{event("partitions_assigned"), partitionFields(m)})
	}
	k.OnRevoked = func(m map[string][]int32) {
		if len(m) > 0 {
			printEvent(e, partitionsEvent{event("partitions_revoked"), partitionFields(m)})
		}
	}
	e.Stoppable()
	printEvent(e, event("startup_complete"))
	v := &verifiableConsumer{Consumer: k, e: e, verbose: n.Has("verbose"), left: int(n.Int64("max-messages"))}
	if err := v.consume(); err != nil && e.Context.Err() == nil {
		e.Failed(err.Error())
		k.Log.Line("ERROR", "org.apache.kafka.tools.VerifiableConsumer", "Error during processing, terminating consumer process: ", client.JavaLine(err))
	}
	return shutDownVerifiable(e, func() { k.CloseWithin(duration.Millis(n.Int64("close-timeout"))) })
}

// shutDownVerifiable prints a verifiable consumer's last events around the call that closes it.
func shutDownVerifiable(e *tool.Env, closeConsumer func()) error {
	stopped := e.Context.Err() != nil
	if stopped {
		printEvent(e, event("shutdown_requested"))
	}
	closeConsumer()
	printEvent(e, event("shutdown_complete"))
	if stopped {
		return e.Stopped()
	}
	printEvent(e, event("shutdown_requested")) // Kafka's tool prints this whenever its process ends
	return nil
}

func partitionFields(m map[string][]int32) []partitionField {
	out := []partitionField{}
	for _, topic := range slices.Sorted(maps.Keys(m)) {
		for _, p := range slices.Sorted(slices.Values(m[topic])) {
			out = append(out, partitionField{topic, p})
		}
	}
	return out
}

func (v *verifiableConsumer) consume() error {
	for v.left != 0 {
		if err := v.Poll(v.e.Context, 0); err != nil {
			return err
		}
		offsets := v.received()
		if v.AutoCommit {
			continue
		}
		if err := v.commitNow(offsets); err != nil {
			return err
		}
	}
	return nil
}

// received reports the records of the last poll. It returns the offsets that follow them.
func (v *verifiableConsumer) received() []committedField {
	count, taken := 0, 0
	sets := []recordSet{}
	for _, r := range v.Ready {
		if taken == v.left {
			if !r.Attrs.IsControl() {
				count++
			}
			continue
		}
		if v.Control(r) {
			continue
		}
		count, taken = count+1, taken+1
		i := slices.IndexFunc(sets, func(s recordSet) bool { return s.Topic == r.Topic && s.Partition == r.Partition })
		if i < 0 {
			i = len(sets)
			sets = append(sets, recordSet{partitionField{r.Topic, r.Partition}, 0, r.Offset, 0})
		}
		sets[i].Count++
		sets[i].MaxOffset = r.Offset
		if v.verbose {
			printEvent(v.e, recordData{event("record_data"), textOf(r.Key), textOf(r.Value), r.Topic, r.Partition, r.Offset})
		}
		v.Done(r)
	}
	if v.left >= 0 {
		v.left -= taken
	}
	v.Ready = nil
	printEvent(v.e, recordsConsumed{event("records_consumed"), count, sets})
	var offsets []committedField
	for _, s := range sets {
		offsets = append(offsets, committedField{s.partitionField, s.MaxOffset + 1})
	}
	return offsets
}

func textOf(b []byte) *string {
	if b == nil {
		return nil
	}
	s := string(b)
	return &s
}

// commitNow commits offsets and reports the result. The only error it returns is that another
// consumer has taken this one's place, which ends the tool.
func (v *verifiableConsumer) commitNow(offsets []committedField) error {
	commit := map[string]map[int32]kgo.EpochOffset{}
	for _, o := range offsets {
		if commit[o.Topic] == nil {
			commit[o.Topic] = map[int32]kgo.EpochOffset{}
		}
		commit[o.Topic][o.Partition] = kgo.EpochOffset{Epoch: -1, Offset: o.Offset}
	}
	// A signal must not interrupt a commit, because the next consumer would then read the records
	// again.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(v.e.Context), v.Config.Duration("default.api.timeout.ms"))
	defer cancel()
	var failed error
	v.Client.CommitOffsetsSync(ctx, commit, func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, err error) {
		failed = commitError(resp, err)
	})
	ev := offsetsCommitted{event("offsets_committed"), offsets, "", failed == nil}
	if failed != nil {
		if client.JavaCode(failed) == fkerr.FencedInstanceID.Code {
			return failed
		}
		ev.Error = failed.Error()
	}
	printEvent(v.e, ev)
	return nil
}

// commitError returns the exception for the result of a commit.
func commitError(resp *kmsg.OffsetCommitResponse, err error) error {
	if err != nil {
		var k *fkerr.Error
		if errors.As(err, &k) {
			return client.CodeError(k.Code, nil)
		}
		return err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := client.CodeError(p.ErrorCode, nil); err != nil {
				return err
			}
		}
	}
	return nil
}
