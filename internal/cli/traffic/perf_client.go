package traffic

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/client/clientconf"
)

// perfClient wraps franz-go's own producer for the performance test. It uses less CPU time than
// type producer, and supports transactions. On the other hand, it must know the size of the largest
// record in advance, and if one record of a partition fails, all of them do.
type perfClient struct {
	ctx    context.Context
	conf   *clientconf.Config
	client *kgo.Client
	ready  string // the topic whose metadata has been loaded
}

// newPerfClient creates a client. batch is the maximum batch size in bytes; the largest record must
// fit in it. The options in more take precedence over the properties.
func newPerfClient(e *tool.Env, props []client.Property, batch int, more ...kgo.Opt) (*perfClient, error) {
	conf, err := client.NewProducerConfig(props)
	if err != nil {
		return nil, err
	}
	opts, err := conf.ProducerOptions(batch)
	if err != nil {
		return nil, client.ConstructError(err)
	}
	opts = append(append(opts, client.PlainOptions(conf, e.Stderr)...), more...)
	p := &perfClient{ctx: e.Context, conf: conf}
	if p.client, err = kgo.NewClient(opts...); err != nil {
		return nil, client.ConstructError(err)
	}
	return p, nil
}

// send sends a record and calls done with the result. Errors are those of the Java client. send
// blocks for up to max.block.ms while the topic is unknown, and also while the buffer is full.
func (p *perfClient) send(r *kgo.Record, done func(*kgo.Record, error)) {
	if err := p.await(r.Topic); err != nil {
		done(r, err)
		return
	}
	if n, most := client.RecordSize(r), p.conf.Int("max.request.size"); int64(n) > most {
		done(r, client.Exception("RecordTooLargeException", fmt.Sprintf("The message is %d bytes when serialized which is larger than %d, which is the value of the max.request.size configuration.", n, most)))
		return
	}
	p.client.Produce(p.ctx, r, func(r *kgo.Record, err error) {
		if err != nil {
			err = p.javaError(r, err)
		}
		done(r, err)
	})
}

// await waits up to max.block.ms for the topic's metadata.
func (p *perfClient) await(topic string) error {
	if topic == p.ready {
		return nil
	}
	limit := p.conf.Duration("max.block.ms")
	ctx, cancel := context.WithTimeout(p.ctx, limit)
	defer cancel()
	for {
		_, err := client.TopicMetadata(ctx, p.client, topic)
		if err == nil {
			p.ready = topic
			return nil
		}
		if final := client.FinalError(err); final != nil {
			return final
		}
		if client.Sleep(ctx, max(p.conf.Duration("retry.backoff.ms"), 20*time.Millisecond)) != nil {
			return client.Exception("TimeoutException", fmt.Sprintf("Topic %s not present in metadata after %d ms.", topic, limit.Milliseconds()))
		}
	}
}

// javaError returns the Java client's exception for a record that failed.
func (p *perfClient) javaError(r *kgo.Record, err error) error {
	var j *client.JavaError
	if errors.As(err, &j) {
		return j
	}
	var k *fkerr.Error
	var dial *net.OpError // franz-go's last error before the record timed out
	switch {
	case errors.As(err, &k):
		if final := client.FinalError(err); final != nil {
			return final
		}
		return client.CodeError(k.Code, nil)
	case errors.Is(err, kgo.ErrRecordTimeout), errors.As(err, &dial):
		return client.Exception("TimeoutException", fmt.Sprintf("Expiring 1 record(s) for %s-%d:%d ms has passed since batch creation", r.Topic, r.Partition, p.conf.Int("delivery.timeout.ms")))
	case errors.Is(err, kgo.ErrClientClosed), errors.Is(err, context.Canceled):
		return &client.JavaError{Class: "org.apache.kafka.common.KafkaException", Text: "Producer is closed forcefully."}
	}
	return &client.JavaError{Class: "org.apache.kafka.common.KafkaException", Text: err.Error()}
}
