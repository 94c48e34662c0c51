package traffic

import (
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/java"
)

// RunVerifiableProducer implements kafka-verifiable-producer, which system tests use. It sends
// increasing numbers and prints a line of JSON for each one that was acknowledged or failed.
func RunVerifiableProducer(e *tool.Env) int {
	p := verifiableProducerArgs()
	if len(e.Args) == 0 {
		p.PrintHelp(e.Stdout)
		return 0
	}
	n, err := p.Parse(e, e.Args)
	if err == nil {
		err = verifiableProduce(e, p, n)
	}
	var a *tool.ArgError
	switch {
	case err == nil:
		return 0
	case errors.Is(err, tool.ErrHelp):
		return 1 // like Kafka's tool
	case errors.As(err, &a), errors.As(err, new(tool.Exit)):
		return tool.HandleError(e.Stderr, err)
	}
	e.Errorf("Exception in thread \"main\" %s", client.JavaLine(err))
	tool.PrintCauses(e, err)
	return 1
}

func verifiableProducerArgs() *tool.ArgParser {
	p := &tool.ArgParser{Prog: "verifiable-producer", Description: "Sends increasing numbers to a topic and prints the results as JSON."}
	p.Is(tool.FileWins)
	p.Add(tool.Arg{Names: []string{"--topic"}, Meta: "TOPIC", Required: true, Help: "The topic to produce to."})
	p.Group(true, tool.Arg{Names: []string{"--bootstrap-server"}, Meta: "HOST1:PORT1[,HOST2:PORT2[...]]", Help: "The servers to connect to."})
	p.Add(tool.Arg{Names: []string{"--max-messages"}, Meta: "MAX-MESSAGES", Type: "Integer", Default: "-1", Help: "The number of records; -1 means until the process is stopped."})
	p.Add(tool.Arg{Names: []string{"--throughput"}, Meta: "THROUGHPUT", Type: "Integer", Default: "-1", Help: "The approximate maximum number of records per second; -1 means no limit."})
	p.Add(tool.Arg{Names: []string{"--acks"}, Meta: "ACKS", Type: "Integer", Choices: []string{"0", "1", "-1"}, Default: "-1", Help: "The required acknowledgements."})
	p.Add(tool.Arg{Names: []string{"--producer.config"}, Meta: "CONFIG-FILE", Help: "(DEPRECATED) use --command-config."})
	p.Add(tool.Arg{Names: []string{"--message-create-time"}, Meta: "CREATE-TIME", Type: "Long", Default: "-1", Help: "The timestamp of the first record, in milliseconds since 1970; -1 means now."})
	p.Add(tool.Arg{Names: []string{"--value-prefix"}, Meta: "VALUE-PREFIX", Type: "Integer", Help: "Each value starts with this number and a dot."})
	p.Add(tool.Arg{Names: []string{"--repeating-keys"}, Meta: "REPEATING-KEYS", Type: "Integer", Help: "Keys cycle from 0 to this number, exclusive."})
	p.Add(tool.Arg{Names: []string{"--command-config"}, Meta: "CONFIG-FILE", Help: "A file with producer properties, which take precedence over the options."})
	return p
}

// The fields of these events are in the order in which Kafka's tool prints them.
type (
	eventHead struct {
		Timestamp int64  `json:"timestamp"`
		Name      string `json:"name"`
	}
	sendSuccess struct {
		eventHead
		Key       *string `json:"key"`
		Value     string  `json:"value"`
		Offset    int64   `json:"offset"`
		Topic     string  `json:"topic"`
		Partition int32   `json:"partition"`
	}
	sendError struct {
		eventHead
		Topic     string  `json:"topic"`
		Key       *string `json:"key"`
		Value     string  `json:"value"`
		Exception string  `json:"exception"`
		Message   string  `json:"message"`
	}
	toolData struct {
		eventHead
		Sent             int64           `json:"sent"`
		Acked            int64           `json:"acked"`
		TargetThroughput int64           `json:"target_throughput"`
		AvgThroughput    json.RawMessage `json:"avg_throughput"`
	}
)

func event(name string) eventHead { return eventHead{time.Now().UnixMilli(), name} }

// printEvent prints one line and flushes it because the program that runs this tool is waiting for
// it.
func printEvent(e *tool.Env, v any) {
	var b strings.Builder
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil { // encoding strings and numbers can't fail
		e.Printf("Bad data can't be written as json: %v\n", err)
	} else {
		e.Printf("%s", b.String())
	}
	e.Flush()
}

func verifiableProduce(e *tool.Env, p *tool.ArgParser, n *tool.Namespace) error {
	if n.Has("producer.config") && n.Has("command-config") {
		return &tool.ArgError{Parser: p, Text: "Options --producer.config and --command-config are mutually exclusive."}
	}
	props := []client.Property{{Key: "bootstrap.servers", Value: n.Get("bootstrap-server")}, {Key: "acks", Value: n.Get("acks")}, {Key: "retries", Value: "0"}}
	path := n.Get("command-config")
	if n.Has("producer.config") {
		e.Warnf("Option --producer.config has been deprecated and will be removed in a future version. Use --command-config instead.\n")
		path = n.Get("producer.config")
	}
	if path != "" {
		more, err := e.ReadProperties(path)
		if err != nil {
			return &tool.ArgError{Parser: p, Text: err.Error()}
		}
		for _, kv := range more {
			props = client.SetProperty(props, kv.Key, kv.Value)
		}
	}
	pr, err := client.NewProducer(e.Stderr, props)
	if err != nil {
		return err
	}
	e.Stoppable()
	v := &verifiableProducer{e: e, topic: n.Get("topic"), throughput: n.Int64("throughput"), began: time.Now()}
	v.run(pr, n)
	// Wait for the results of everything that was sent, even if the tool was asked to stop.
	// Otherwise the counts would be wrong.
	pr.Close(e.Context)
	printEvent(e, event("shutdown_complete"))
	v.mu.Lock()
	defer v.mu.Unlock()
	rate := 0.0
	if ms := time.Since(v.began).Milliseconds(); ms > 0 {
		rate = 1000 * float64(v.acked) / float64(ms)
	}
	printEvent(e, toolData{event("tool_data"), v.sent, v.acked, v.throughput, json.RawMessage(java.FormatDouble(rate))})
	return nil
}

type verifiableProducer struct {
	e          *tool.Env
	topic      string
	throughput int64 // records per second, negative for no limit
	began      time.Time
	sent       int64

	mu    sync.Mutex
	acked int64 // guarded by mu
}

func (v *verifiableProducer) run(pr *client.Producer, n *tool.Namespace) {
	printEvent(v.e, event("startup_complete"))
	most := n.Int64("max-messages")
	created := n.Int64("message-create-time")
	keys, key := n.Int64("repeating-keys"), int64(0)
	for i := int64(0); (most < 0 || i < most) && v.e.Context.Err() == nil; i++ {
		value := strconv.FormatInt(i, 10)
		if n.Has("value-prefix") {
			value = n.Get("value-prefix") + "." + value
		}
		r := &kgo.Record{Topic: v.topic, Value: []byte(value)}
		var shown *string
		if n.Has("repeating-keys") {
			k := strconv.FormatInt(key, 10)
			shown, r.Key = &k, []byte(k)
			key++
			if key == keys {
				key = 0
			}
		}
		if created != -1 {
			r.Timestamp = time.UnixMilli(created)
			created += time.Since(v.began).Milliseconds()
		}
		v.sent++
		pr.Send(v.e.Context, r, func(r *kgo.Record, err error) { v.done(r, shown, value, err) })
		v.throttle(i)
	}
}

func (v *verifiableProducer) done(r *kgo.Record, key *string, value string, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if err != nil {
		class := "org.apache.kafka.common.KafkaException"
		text := err.Error()
		var j *client.JavaError
		if errors.As(err, &j) {
			class = j.Class
		}
		v.e.Failed(text)
		printEvent(v.e, sendError{event("producer_send_error"), v.topic, key, value, "class " + class, text})
		return
	}
	v.acked++
	printEvent(v.e, sendSuccess{event("producer_send_success"), key, value, r.Offset, r.Topic, r.Partition})
}

// throttle waits until record i is due so that at most throughput records are sent per second.
func (v *verifiableProducer) throttle(i int64) {
	if v.throughput < 0 {
		return
	}
	if v.throughput == 0 { // send nothing more until the tool is stopped
		<-v.e.Context.Done()
		return
	}
	wait := time.Until(v.began.Add(time.Duration(float64(i+1) / float64(v.throughput) * float64(time.Second))))
	if wait <= 0 {
		return
	}
	_ = client.Sleep(v.e.Context, wait)
}
