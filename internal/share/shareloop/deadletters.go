package shareloop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/share/delivery"
	"github.com/highwater/highwater/internal/share/sharing"
)

// DeadLetterOptions contains the dependencies of DeadLetters.
type DeadLetterOptions struct {
	Image  func() *metadata.Image
	Config func() *config.Broker
	Send   Send
	// Ask sends a request to the active controller.
	Ask func(req kmsg.Request, deadline time.Time, done func(kmsg.Response, error))
	Log *slog.Logger
}

// DeadLetters writes the records that share groups give up to their dead letter queues (KIP-1191).
type DeadLetters struct {
	opts    DeadLetterOptions
	life    context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
	mu      sync.Mutex // orders Write and Close
}

// NewDeadLetters returns a DeadLetters. Call Close before the logs are closed.
func NewDeadLetters(o DeadLetterOptions) *DeadLetters {
	d := &DeadLetters{opts: o}
	d.life, d.cancel = context.WithCancel(context.Background())
	return d
}

// Close interrupts all writes. The partitions' next leaders repeat them.
func (d *DeadLetters) Close() {
	d.mu.Lock()
	d.cancel()
	d.mu.Unlock()
	d.running.Wait()
}

// Write writes one record for each offset of letters, and calls done unless Close interrupts it. As
// in Kafka, it gives up if the queue is unusable, so that the group can continue.
func (d *DeadLetters) Write(group string, from *replica.Replica, letters []delivery.DeadLetter, done func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.life.Err() != nil {
		return
	}
	d.running.Go(func() {
		rest, err := d.writeAll(group, from, letters)
		if d.life.Err() != nil {
			return
		}
		if leads, _ := from.Leads(); err != nil && leads { // otherwise the next leader writes them
			d.opts.Log.Error("could not write to dead letter queue; the share group skips the records", "group", group,
				"partition", from.Partition().String(), "firstOffset", rest[0].First, "lastOffset", rest[len(rest)-1].Last, "error", err)
		}
		done()
	})
}

// writeAll returns the letters that it could not write.
func (d *DeadLetters) writeAll(group string, from *replica.Replica, letters []delivery.DeadLetter) ([]delivery.DeadLetter, error) {
	var waited time.Duration // for remote storage
	for began := time.Now(); len(letters) > 0; {
		rest, err := d.writeBatch(group, from, letters)
		if err == nil {
			letters, began, waited = rest, time.Now(), 0
			continue
		}
		var known *kerr.Error
		paused := make(chan struct{})
		if leads, _ := from.Leads(); leads && errors.Is(err, sharing.ErrOriginalRemote) {
			// The queue isn't at fault, so this doesn't count towards giving up.
			time.AfterFunc(min(5*time.Millisecond+waited/4, time.Second), func() { close(paused) })
			waited, began = waited+time.Since(began), time.Now()
		} else if !errors.As(err, &known) || !known.Retriable || !retry(began, func() { close(paused) }) {
			return letters, err
		}
		select {
		case <-paused:
		case <-d.life.Done():
			return letters, err
		}
	}
	return nil, nil
}

// writeBatch writes the letters that fit into one batch, and returns the others.
func (d *DeadLetters) writeBatch(group string, from *replica.Replica, letters []delivery.DeadLetter) ([]delivery.DeadLetter, error) {
	c, image := d.opts.Config(), d.opts.Image()
	t, err := d.queue(c, image, group)
	if err != nil {
		return nil, err
	}
	copies := sharing.GroupValue(c, image, group, "errors.deadletterqueue.copy.record.enable").Bool
	limit := int(topicValue(c, image, t.Name, "max.message.bytes").Int)
	batch, rest, err := sharing.DeadLetterBatch(time.Now(), group, from, letters, copies, limit)
	if err != nil {
		return nil, err
	}
	partition := from.Partition().Partition % int32(t.Len())
	p, _ := t.Partition(partition)
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis = -1, int32(patience.Milliseconds())
	req.Topics = []kmsg.ProduceRequestTopic{{
		Topic: t.Name, TopicID: t.ID, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: batch}},
	}}
	resp, ok := d.await(func(done func(kmsg.Response, error)) { d.opts.Send(p.Leader, req, done) }).(*kmsg.ProduceResponse)
	if !ok || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, kerr.NetworkException
	}
	return rest, kerr.ForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// acceptsDeadLetters is the topic config that permits these writes. Without it, the right to
// configure a group would be enough to write to any topic.
const acceptsDeadLetters = "errors.deadletterqueue.group.enable"

// queue returns the topic for a group's dead letters.
func (d *DeadLetters) queue(c *config.Broker, image *metadata.Image, group string) (*metadata.Topic, error) {
	name := sharing.GroupValue(c, image, group, "errors.deadletterqueue.topic.name").Str
	prefix, t := c.ErrorsDeadletterqueueTopicNamePrefix(), image.Topic(name)
	switch {
	case name == "" || strings.HasPrefix(name, "__") || !strings.HasPrefix(name, prefix):
		return nil, fmt.Errorf("topic name %q must begin with %q, and not with two underscores", name, prefix)
	case t == nil && c.ErrorsDeadletterqueueAutoCreateTopicsEnable() && !safeguard.HoldsName(image, name):
		return nil, cmp.Or[error](d.create(name), kerr.LeaderNotAvailable)
	case t == nil:
		return nil, fmt.Errorf("topic %s does not exist", name)
	case !topicValue(c, image, name, acceptsDeadLetters).Bool:
		return nil, fmt.Errorf("topic %s does not have %s=true", name, acceptsDeadLetters)
	}
	return t, nil
}

func (d *DeadLetters) create(name string) error {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version = req.MaxVersion()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: name, NumPartitions: -1, ReplicationFactor: -1,
		Configs: []kmsg.CreateTopicsRequestTopicConfig{
			{Name: acceptsDeadLetters, Value: kmsg.StringPtr("true")},
			{Name: "message.timestamp.type", Value: kmsg.StringPtr("CreateTime")},
		},
	}}
	resp, ok := d.await(func(done func(kmsg.Response, error)) { d.opts.Ask(req, time.Now().Add(patience), done) }).(*kmsg.CreateTopicsResponse)
	if !ok || len(resp.Topics) != 1 {
		return kerr.NetworkException
	}
	t := resp.Topics[0]
	if t.ErrorCode == kerr.TopicAlreadyExists.Code {
		return nil
	}
	err := kerr.ForCode(t.ErrorCode)
	if refusal, refused := errors.AsType[*kerr.Error](err); refused && t.ErrorMessage != nil {
		return refusal.With("%s", *t.ErrorMessage)
	}
	return err
}

// await returns the response to a request, or nil if there is none.
func (d *DeadLetters) await(send func(done func(kmsg.Response, error))) kmsg.Response {
	answered := make(chan kmsg.Response, 1)
	send(func(resp kmsg.Response, err error) {
		if err != nil {
			resp = nil
		}
		answered <- resp
	})
	select {
	case resp := <-answered:
		return resp
	case <-d.life.Done():
		return nil
	}
}

func topicValue(c *config.Broker, image *metadata.Image, topic, key string) config.Value {
	if own, ok := image.ConfigValue(metadata.Resource{Type: metadata.ResourceTopic, Name: topic}, key); ok {
		return c.TopicValue(key, map[string]string{key: own})
	}
	return c.TopicValue(key, nil)
}
