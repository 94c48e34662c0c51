package admin

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/backoff"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
)

// RunDeleteRecords implements kafka-delete-records.
func RunDeleteRecords(e *tool.Env) int {
	return tool.Run(func() error { return deleteRecords(e) }, func(err error) {
		e.Errorf("%s", err.Error())
		tool.PrintTrace(e, err)
	})
}

const aboutDeleteRecords = "This tool helps to delete records of the given partitions down to the specified offset."

func deleteRecords(e *tool.Env) error {
	a := tool.NewCommandLine(e)
	bootstrap := a.Value("bootstrap-server", "server(s) to use for bootstrapping", "REQUIRED: The server to connect to.")
	file := a.Value("offset-json-file", "Offset json file path", "REQUIRED: A file with the new log start offset of each partition, or -1 for its high watermark: "+
		`{"partitions": [{"topic": "foo", "partition": 1, "offset": 1}], "version": 1}`)
	config := a.Value("command-config", "command config property file path", "Properties for the AdminClient.")
	if err := a.ParseOrHelp(aboutDeleteRecords, bootstrap, file); err != nil {
		return err
	}
	servers, err := a.Get(bootstrap)
	if err != nil {
		return err
	}
	path, err := a.Get(file)
	if err != nil {
		return err
	}
	props, err := a.BootstrapProps(config, "bootstrap.servers", servers)
	if err != nil {
		return err
	}
	ad, err := e.NewAdmin(props)
	if err != nil {
		return err
	}
	defer ad.Close()
	text, err := ReadJSONFile(path)
	if err != nil {
		return err
	}
	keys, offsets, err := parseOffsetFile(text)
	if err != nil {
		return err
	}
	e.Println("Executing records delete operation")
	e.Println("Records delete operation completed:")
	e.Flush()
	report := func(k kafka.TopicPartition, r deletedBefore) {
		if r.err != nil {
			e.Failf("partition: %s\terror: %s\n", k, r.err.Line())
		} else {
			e.Printf("partition: %s\tlow_watermark: %d\n", k, r.low)
		}
		e.Flush() // the next partition may take a minute if it has no leader
	}
	// Kafka's tool waits a minute for a partition that doesn't exist, and then ends with status 0.
	unknown, err := ad.UnknownPartitions("deleteRecords(api=METADATA)", keys)
	if err != nil {
		for _, k := range keys {
			report(k, deletedBefore{err: kafkaException(err)})
		}
		return nil
	}
	for _, k := range unknown {
		delete(offsets, k)
	}
	deleteBefore(ad, slices.DeleteFunc(keys, func(k kafka.TopicPartition) bool { _, ok := offsets[k]; return !ok }), offsets, report)
	for _, k := range unknown {
		report(k, deletedBefore{err: client.Exception("UnknownTopicOrPartitionException", "The partition does not exist.")})
	}
	if len(unknown) > 0 {
		return tool.Exit(1)
	}
	return nil
}

// parseOffsetFile returns the partitions, in the order of a Java hash map, and their offsets.
func parseOffsetFile(text []byte) ([]kafka.TopicPartition, map[kafka.TopicPartition]int64, error) {
	operation := func(text string) error {
		return &client.JavaError{Class: "org.apache.kafka.tools.AdminOperationException", Text: text}
	}
	root, ok := parseJSON(text)
	if !ok {
		return nil, nil, operation("The input string is not a valid JSON")
	}
	top, err := root.object()
	if err != nil {
		return nil, nil, err
	}
	if v, ok := top["version"]; ok {
		n, err := v.number("Integer", 32)
		if err != nil {
			return nil, nil, err
		}
		if n != 1 {
			return nil, nil, operation(fmt.Sprintf("Not supported version field value %d", n))
		}
	}
	list, ok := top["partitions"]
	if !ok {
		return nil, nil, operation("Missing partitions field")
	}
	var elements []json.RawMessage
	if err := json.Unmarshal(list, &elements); err != nil || elements == nil {
		return nil, nil, mapping("Expected JSON array, received %s", list)
	}
	var keys []kafka.TopicPartition
	offsets := make(map[kafka.TopicPartition]int64)
	twice := make(map[kafka.TopicPartition]bool)
	for _, raw := range elements {
		o, err := jsonValue(raw).object()
		if err != nil {
			return nil, nil, err
		}
		var k kafka.TopicPartition
		if k.Topic, err = o.text("topic"); err != nil {
			return nil, nil, err
		}
		partition, err := o.number("partition", "Integer", 32)
		if err != nil {
			return nil, nil, err
		}
		k.Partition = int32(partition)
		offset, err := o.number("offset", "Long", 64)
		if err != nil {
			return nil, nil, err
		}
		if _, known := offsets[k]; known {
			twice[k] = true
		} else {
			keys = append(keys, k)
			offsets[k] = offset
		}
	}
	keys = client.JavaOrder(keys)
	var named []string
	for _, k := range keys {
		if twice[k] {
			named = append(named, k.String())
		}
	}
	if named != nil {
		return nil, nil, &client.JavaError{Class: "org.apache.kafka.tools.AdminCommandFailedException", Text: "Offset json file contains duplicate topic partitions: " + strings.Join(named, ",")}
	}
	return keys, offsets, nil
}

type deletedBefore struct {
	low int64
	err *client.JavaError
}

// deleteBefore asks the partitions' leaders to delete the records before the given offsets. If a
// leader has moved, it retries for as long as the AdminClient does. It passes each result to report
// as soon as it is available.
func deleteBefore(a *client.Admin, keys []kafka.TopicPartition, offsets map[kafka.TopicPartition]int64, report func(kafka.TopicPartition, deletedBefore)) {
	out := make(map[kafka.TopicPartition]deletedBefore)
	start := time.Now()
	deadline := start.Add(a.Timeout)
	pause := max(a.Config.Duration("retry.backoff.ms"), 10*time.Millisecond)
	retries := backoff.Backoff{First: pause, Max: max(a.Config.Duration("retry.backoff.max.ms"), pause)}
	pending := keys
	for tries := 1; ; tries++ {
		asked := pending
		pending = deleteOnce(a, asked, offsets, out)
		for _, k := range asked {
			if r, ok := out[k]; ok {
				report(k, r)
			}
		}
		if len(pending) == 0 {
			return
		}
		left := time.Until(deadline)
		if left <= 0 || a.Context.Err() != nil {
			now := time.Now().UnixMilli()
			for _, k := range pending {
				report(k, deletedBefore{err: client.Exception("TimeoutException", fmt.Sprintf("Call(callName=deleteRecords(api=METADATA), deadlineMs=%d, tries=%d, nextAllowedTryMs=%d) timed out at %d after %d attempt(s)",
					deadline.UnixMilli(), tries, now+pause.Milliseconds(), now, tries))})
			}
			return
		}
		_ = client.Sleep(a.Context, min(pause, left))
		pause = retries.Next(pause)
	}
}

func kafkaException(err error) *client.JavaError {
	if j, ok := errors.AsType[*client.JavaError](err); ok {
		return j
	}
	return &client.JavaError{Class: "org.apache.kafka.common.KafkaException", Text: err.Error()}
}

// deleteOnce adds results to out and returns the partitions to retry.
func deleteOnce(a *client.Admin, keys []kafka.TopicPartition, offsets map[kafka.TopicPartition]int64, out map[kafka.TopicPartition]deletedBefore) (again []kafka.TopicPartition) {
	fail := func(list []kafka.TopicPartition, err error) {
		for _, k := range list {
			out[k] = deletedBefore{err: kafkaException(err)}
		}
	}
	leaders, missing, err := leadersOf(a, "deleteRecords(api=METADATA)", keys)
	if err != nil {
		fail(keys, err)
		return nil
	}
	again = missing
	for leader, list := range leaders {
		req := kmsg.NewPtrDeleteRecordsRequest()
		req.TimeoutMillis = a.RequestTimeoutMillis()
		at := make(map[string]int)
		for _, k := range list {
			n, ok := at[k.Topic]
			if !ok {
				n = len(req.Topics)
				at[k.Topic] = n
				t := kmsg.NewDeleteRecordsRequestTopic()
				t.Topic = k.Topic
				req.Topics = append(req.Topics, t)
			}
			p := kmsg.NewDeleteRecordsRequestTopicPartition()
			p.Partition, p.Offset = k.Partition, offsets[k]
			req.Topics[n].Partitions = append(req.Topics[n].Partitions, p)
		}
		r, err := a.Leader(leader, req)
		if retriableLeader[client.JavaCode(err)] {
			again = append(again, list...)
			continue
		} else if err != nil {
			fail(list, err)
			continue
		}
		for _, t := range r.(*kmsg.DeleteRecordsResponse).Topics {
			for _, p := range t.Partitions {
				k := kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}
				switch err := client.CodeError(p.ErrorCode, nil); {
				case err == nil:
					out[k] = deletedBefore{low: p.LowWatermark}
				case retriableLeader[p.ErrorCode]:
					again = append(again, k)
				default:
					out[k] = deletedBefore{err: err}
				}
			}
		}
	}
	return again
}

// retriableLeader contains the error codes after which the AdminClient retries because the leader
// has moved or isn't ready.
var retriableLeader = map[int16]bool{3: true, 5: true, 6: true, 7: true, 9: true, 13: true, 56: true, 74: true, 75: true, 76: true, 78: true, 100: true, 103: true}

// leadersOf groups the partitions by leader. missing contains partitions that are unknown or have
// no leader. Both conditions may be temporary, so the caller should retry.
func leadersOf(a *client.Admin, call string, keys []kafka.TopicPartition) (leaders map[int32][]kafka.TopicPartition, missing []kafka.TopicPartition, err error) {
	topics, err := a.TopicsOf(call, keys)
	if err != nil {
		return nil, nil, err
	}
	of := make(map[kafka.TopicPartition]int32)
	for _, t := range topics {
		if t.Topic == nil {
			continue
		}
		for _, p := range t.Partitions {
			if p.Leader >= 0 {
				of[kafka.TopicPartition{Topic: *t.Topic, Partition: p.Partition}] = p.Leader
			}
		}
	}
	leaders = make(map[int32][]kafka.TopicPartition)
	for _, k := range keys {
		if leader, ok := of[k]; ok {
			leaders[leader] = append(leaders[leader], k)
		} else {
			missing = append(missing, k)
		}
	}
	return leaders, missing, nil
}
