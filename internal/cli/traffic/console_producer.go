package traffic

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/client/clientconf"
)

// RunConsoleProducer implements kafka-console-producer.
func RunConsoleProducer(e *tool.Env) int {
	return tool.Run(func() error { return consoleProducer(e) }, func(err error) {
		var o *tool.OptionError
		if errors.As(err, &o) {
			e.Errorf("%s", err.Error())
			return
		}
		tool.PrintTrace(e, err)
	})
}

// lineReader parses lines of text into records.
type lineReader struct {
	topic                                             string
	parseKey, parseHeaders, ignoreError               bool
	keySeparator                                      string
	headersDelimiter, headersSeparator, headersKeySep string
	nullMarker                                        string
	hasNull                                           bool
	line                                              int
}

func newLineReader(topic string, props []client.Property) (*lineReader, error) {
	r := &lineReader{topic: topic, keySeparator: "\t", headersDelimiter: "\t", headersSeparator: ",", headersKeySep: ":"}
	for _, p := range props {
		on := strings.EqualFold(strings.TrimSpace(p.Value), "true")
		switch p.Key {
		case "topic":
			r.topic = p.Value
		case "parse.key":
			r.parseKey = on
		case "key.separator":
			r.keySeparator = p.Value
		case "parse.headers":
			r.parseHeaders = on
		case "headers.delimiter":
			r.headersDelimiter = p.Value
		case "headers.separator":
			r.headersSeparator = p.Value
		case "headers.key.separator":
			r.headersKeySep = p.Value
		case "ignore.error":
			r.ignoreError = on
		case "null.marker":
			r.nullMarker, r.hasNull = p.Value, true
		}
	}
	clash := func(a, aName, b, bName string) error {
		if a == b {
			return &client.JavaError{Class: "org.apache.kafka.common.KafkaException", Text: aName + " and " + bName + " may not be equal"}
		}
		return nil
	}
	type pair struct{ a, aName, b, bName string }
	pairs := []pair{
		{r.headersDelimiter, "headers.delimiter", r.headersSeparator, "headers.separator"},
		{r.headersDelimiter, "headers.delimiter", r.headersKeySep, "headers.key.separator"},
		{r.headersSeparator, "headers.separator", r.headersKeySep, "headers.key.separator"},
	}
	if r.hasNull {
		pairs = append(pairs,
			pair{r.nullMarker, "null.marker", r.keySeparator, "key.separator"},
			pair{r.nullMarker, "null.marker", r.headersSeparator, "headers.separator"},
			pair{r.nullMarker, "null.marker", r.headersDelimiter, "headers.delimiter"},
			pair{r.nullMarker, "null.marker", r.headersKeySep, "headers.key.separator"})
	}
	for _, p := range pairs {
		if err := clash(p.a, p.aName, p.b, p.bName); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// record parses one line into a record.
func (r *lineReader) record(line string) (*kgo.Record, error) {
	r.line++
	rest := line
	cut := func(on bool, sep, name string) (string, bool, error) {
		if !on {
			return "", false, nil
		}
		before, after, ok := strings.Cut(rest, sep)
		if !ok {
			if r.ignoreError {
				return "", false, nil
			}
			return "", false, &client.JavaError{Class: "org.apache.kafka.common.KafkaException", Text: fmt.Sprintf("No %s found on line number %d: '%s'", name, r.line, line)}
		}
		rest = after
		return before, true, nil
	}
	headers, hasHeaders, err := cut(r.parseHeaders, r.headersDelimiter, "headers delimiter")
	if err != nil {
		return nil, err
	}
	key, hasKey, err := cut(r.parseKey, r.keySeparator, "key separator")
	if err != nil {
		return nil, err
	}
	rec := &kgo.Record{Topic: r.topic, Value: r.bytes(rest)}
	if hasKey {
		rec.Key = r.bytes(key)
	}
	if hasHeaders && !(r.hasNull && headers == r.nullMarker) {
		if rec.Headers, err = r.headers(headers); err != nil {
			return nil, err
		}
	}
	return rec, nil
}

// bytes returns s as a record's key or value. The null marker becomes nil.
func (r *lineReader) bytes(s string) []byte {
	if r.hasNull && s == r.nullMarker {
		return nil
	}
	return []byte(s)
}

func (r *lineReader) headers(s string) ([]kgo.RecordHeader, error) {
	list := strings.Split(s, r.headersSeparator)
	for len(list) > 1 && list[len(list)-1] == "" { // Java's split drops empty strings at the end
		list = list[:len(list)-1]
	}
	var out []kgo.RecordHeader
	for _, pair := range list {
		k, v, ok := strings.Cut(pair, r.headersKeySep)
		if !ok {
			if !r.ignoreError {
				return nil, &client.JavaError{Class: "org.apache.kafka.common.KafkaException", Text: fmt.Sprintf("No header key separator found in pair '%s' on line number %d", pair, r.line)}
			}
			out = append(out, kgo.RecordHeader{Key: pair})
			continue
		}
		if r.hasNull && k == r.nullMarker {
			return nil, &client.JavaError{Class: "org.apache.kafka.common.KafkaException", Text: fmt.Sprintf("Header keys should not be equal to the null marker '%s' as they can't be null", r.nullMarker)}
		}
		out = append(out, kgo.RecordHeader{Key: k, Value: r.bytes(v)})
	}
	return out, nil
}

// lines splits a stream into lines like Java's BufferedReader: at \n, \r or \r\n. It calls each for
// every line until each returns false or the input ends.
func lines(in io.Reader, each func(string) bool) error {
	r := bufio.NewReaderSize(in, 1<<16)
	for {
		s, err := r.ReadString('\n')
		if s != "" {
			s = strings.TrimSuffix(strings.TrimSuffix(s, "\n"), "\r")
			for _, l := range strings.Split(s, "\r") {
				if !each(l) {
					return nil
				}
			}
		}
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

func consoleProducer(e *tool.Env) error {
	a := tool.NewCommandLine(e)
	topic := a.Value("topic", "topic", "REQUIRED: The topic to produce to.")
	bootstrap := a.Value("bootstrap-server", "server to connect to", "REQUIRED: The servers to connect to, HOST1:PORT1,HOST2:PORT2.")
	sync := a.Flag("sync", "Send one record at a time and wait for each.")
	codec := a.Optional("compression-codec", "compression-codec", "none, gzip, snappy, lz4 or zstd; the default is gzip if the option has no value.")
	batchSize := a.Value("batch-size", "size", "Maximum size of a batch in bytes.").Default("16384")
	retries := a.Value("message-send-max-retries", "Integer", "How often to retry a record after a temporary failure.").Default("3")
	backoff := a.Value("retry-backoff-ms", "Long", "Backoff between retries in milliseconds.").Default("100")
	linger := a.Value("timeout", "timeout_ms", "How long a record waits for others to fill a batch, in milliseconds.").Default("1000")
	acks := a.Value("request-required-acks", "request required acks", "Required acknowledgements: 0, 1, all or -1.").Default("-1")
	requestTimeout := a.Value("request-timeout-ms", "request timeout ms", "How long to wait for an acknowledgement.").Default("1500")
	metadataExpiry := a.Value("metadata-expiry-ms", "metadata expiration interval", "How long to cache metadata.").Default("300000")
	maxBlock := a.Value("max-block-ms", "max block on send", "How long a send may block.").Default("60000")
	memory := a.Value("max-memory-bytes", "total memory in bytes", "Memory for buffered records (buffer.memory).").Default("33554432")
	partitionMemory := a.Value("max-partition-memory-bytes", "memory in bytes per partition", "(Deprecated) use --batch-size.").Default("16384")
	reader := a.Value("line-reader", "reader_class", "The class that reads records from standard input. Only Kafka's own class is supported.").Default("org.apache.kafka.tools.LineMessageReader")
	socket := a.Value("socket-buffer-size", "size", "TCP send buffer (send.buffer.bytes).").Default("102400")
	property := a.Value("property", "prop", "(DEPRECATED) use --reader-property.")
	readerProperty := a.Value("reader-property", "prop", "A property of the line reader, key=value: parse.key, key.separator, parse.headers, headers.delimiter, headers.separator, headers.key.separator, ignore.error, null.marker.")
	readerConfig := a.Value("reader-config", "config file", "A file with reader properties; --reader-property takes precedence.")
	producerProperty := a.Value("producer-property", "producer_prop", "(DEPRECATED) use --command-property.")
	commandProperty := a.Value("command-property", "producer_prop", "A producer property, key=value.")
	producerConfig := a.Value("producer.config", "config file", "(DEPRECATED) use --command-config.")
	commandConfig := a.Value("command-config", "config file", "A file with producer properties.")
	if err := a.ParseOrUsage(); err != nil {
		return err
	}
	if err := a.HelpOrVersion("This tool helps to read data from standard input and publish it to Kafka."); err != nil {
		return err
	}
	if err := a.Require(topic); err != nil {
		return err
	}
	for _, c := range [][2]*tool.Option{{commandConfig, producerConfig}, {commandProperty, producerProperty}, {readerProperty, property}} {
		if a.Has(c[0]) && a.Has(c[1]) {
			return a.Usage(fmt.Sprintf("Options --%s and --%s cannot be specified together.", c[0].Names[0], c[1].Names[0]))
		}
	}
	for _, c := range [][2]*tool.Option{{producerProperty, commandProperty}, {producerConfig, commandConfig}, {property, readerProperty}} {
		if a.Has(c[0]) {
			e.Warnf("Warning: --%s is deprecated and will be removed in a future version. Use --%s instead.\n", c[0].Names[0], c[1].Names[0])
		}
	}
	if a.Has(partitionMemory) {
		e.Warnf("Warning: --max-partition-memory-bytes is deprecated and will be removed in Apache Kafka 5.0. Use --batch-size instead.\n")
	}
	if !a.Has(bootstrap) {
		return a.Usage("Error while validating the bootstrap address\n")
	}
	servers, err := a.Get(bootstrap)
	if err != nil {
		return err
	}
	if !clientconf.ValidHostPorts(servers) {
		return a.Usage("Please provide valid host:port like host1:9091,host2:9092\n")
	}
	name, err := a.Get(topic)
	if err != nil {
		return err
	}

	// the reader
	class, err := a.Get(reader)
	if err != nil {
		return err
	}
	if class != "org.apache.kafka.tools.LineMessageReader" && class != "kafka.tools.ConsoleProducer$LineMessageReader" {
		return &client.JavaError{Class: "java.lang.ClassNotFoundException", Text: class}
	}
	var readerProps []client.Property
	if a.Has(readerConfig) {
		path, err := a.Get(readerConfig)
		if err != nil {
			return err
		}
		if readerProps, err = e.ReadProperties(path); err != nil {
			return err
		}
	}
	readerProps = client.SetProperty(readerProps, "topic", name)
	for _, p := range tool.ParseKeyValueArgs(append(a.All(property), a.All(readerProperty)...)) {
		readerProps = client.SetProperty(readerProps, p.Key, p.Value)
	}
	lr, err := newLineReader(name, readerProps)
	if err != nil {
		return err
	}

	// the producer
	var props []client.Property
	for _, o := range []*tool.Option{producerConfig, commandConfig} {
		if a.Has(o) {
			path, err := a.Get(o)
			if err != nil {
				return err
			}
			if props, err = e.ReadProperties(path); err != nil {
				return err
			}
		}
	}
	for _, p := range tool.ParseKeyValueArgs(append(a.All(producerProperty), a.All(commandProperty)...)) {
		props = client.SetProperty(props, p.Key, p.Value)
	}
	props = client.SetProperty(props, "bootstrap.servers", servers)
	compression := "none"
	if a.Has(codec) {
		if compression, err = a.Get(codec); err != nil {
			return err
		}
		if compression == "" {
			compression = "gzip"
		}
	}
	props = client.SetProperty(props, "compression.type", compression)
	if !client.HasProperty(props, "client.id") {
		props = append(props, client.Property{Key: "client.id", Value: "console-producer"})
	}
	for _, m := range []struct {
		key    string
		option *tool.Option
		number bool
	}{
		{"linger.ms", linger, true}, {"acks", acks, false}, {"request.timeout.ms", requestTimeout, true}, {"retries", retries, true},
		{"retry.backoff.ms", backoff, true}, {"send.buffer.bytes", socket, true}, {"buffer.memory", memory, true},
		{"batch.size", batchSize, true}, {"batch.size", partitionMemory, true}, {"metadata.max.age.ms", metadataExpiry, true}, {"max.block.ms", maxBlock, true},
	} {
		if m.number {
			if _, _, err := a.Long(m.option); err != nil {
				return err
			}
		}
		if a.Has(m.option) || !client.HasProperty(props, m.key) {
			v, err := a.Get(m.option)
			if err != nil {
				return err
			}
			props = client.SetProperty(props, m.key, v)
		}
	}
	if a.Has(sync) { // with one record at a time, there is nothing to wait for
		props = client.SetProperty(props, "linger.ms", "0")
	}
	p, err := client.NewProducer(e.Stderr, props)
	if err != nil {
		return err
	}
	return produceLines(e, p, lr, a.Has(sync))
}

// produceLines sends the lines of standard input until the input ends or the process receives a
// signal. In both cases, it also sends the lines still waiting in its channel if the cluster
// accepts them; see producer.close.
func produceLines(e *tool.Env, p *client.Producer, lr *lineReader, sync bool) error {
	e.Stoppable()
	defer p.Close(e.Context)
	log := e.Log()
	prompt := func() {}
	if f, ok := e.Stdin.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode()&os.ModeCharDevice != 0 {
			prompt = func() { e.Printf(">"); e.Flush() }
		}
	}
	input := make(chan string, 256)
	readErr := make(chan error, 1)
	quit := make(chan struct{})
	// This goroutine ends with the input or with the process because a read from standard input
	// can't be cancelled.
	go func() {
		defer close(input)
		prompt()
		readErr <- lines(e.Stdin, func(l string) bool {
			select {
			case input <- l:
				prompt()
				return true
			case <-quit:
				return false
			}
		})
	}()
	defer close(quit)
	send := func(l string) error {
		r, err := lr.record(l)
		if err != nil {
			return err
		}
		r.Timestamp = time.Now()
		if sync {
			done := make(chan error, 1)
			p.Send(e.Context, r, func(_ *kgo.Record, err error) { done <- err })
			select {
			case err := <-done:
				if err != nil {
					return client.ExecutionError(err)
				}
				return nil
			case <-e.Context.Done():
				return e.Stopped()
			}
		}
		p.Send(e.Context, r, func(r *kgo.Record, err error) {
			if err != nil {
				e.Failed(err.Error())
				log.Line("ERROR", "org.apache.kafka.clients.producer.internals.ErrorLoggingCallback",
					fmt.Sprintf("Error when sending message to topic %s with key: %s, value: %s with error:", r.Topic, byteCount(r.Key), byteCount(r.Value)), client.JavaLine(err))
			}
		})
		return nil
	}
	for {
		select {
		case <-e.Context.Done():
			for range len(input) {
				if err := send(<-input); err != nil {
					return err
				}
			}
			return e.Stopped()
		case l, ok := <-input:
			if !ok {
				return <-readErr
			}
			if err := send(l); err != nil {
				return err
			}
		}
	}
}

func byteCount(b []byte) string {
	if b == nil {
		return "null"
	}
	return fmt.Sprintf("%d bytes", len(b))
}
