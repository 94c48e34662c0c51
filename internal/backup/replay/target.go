package replay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
)

// target is the cluster that gets the topic.
type target struct {
	network   backup.Network
	runtime   backup.Runtime
	bootstrap []string
	retrying  func(error)

	// describe sets these.
	cluster    string
	brokers    map[int32]string // addresses
	controller describe.Broker  // with KRaft, any broker
	turn       int
}

const (
	brokerTimeoutMs = 30_000 // Kafka's request.timeout.ms
	requestTimeout  = 35 * time.Second
	// patience is how long a step may fail. It is long, because giving up loses all the work.
	patience = 10 * time.Minute
)

// transient marks an error that may pass.
type transient struct{ error }

func (t transient) Unwrap() error { return t.error }

func isTransient(err error) bool { return errors.As(err, new(transient)) }

func call[R kmsg.Response](t *target, address string, req kmsg.Request) (none R, _ error) {
	resp, err := t.network.Request(address, req, requestTimeout)
	switch {
	case err == nil:
		return resp.(R), nil
	case errors.Is(err, describe.ErrDenied), errors.Is(err, kerr.UnsupportedVersion):
		return none, err
	}
	return none, transient{err}
}

// errorOf returns the error in a response.
func errorOf(code int16, message *string) error {
	var e *kerr.Error
	if !errors.As(kerr.ForCode(code), &e) {
		return nil
	}
	if describe.Text(message) != "" {
		e = e.With("%s", *message)
	}
	if e.Retriable {
		return transient{e}
	}
	return e
}

// retry repeats a step while its error is transient.
func (t *target) retry(ctx context.Context, step func() error) error {
	r := backup.Retry{Runtime: t.runtime, Transient: isTransient, Waiting: func(why error, stalled time.Duration) {
		if stalled >= time.Second && t.retrying != nil {
			t.retrying(why)
		}
	}}
	return r.Do(ctx, patience, step)
}

// describe returns the metadata of a topic, and updates the brokers. Each call begins with another
// broker, because one may have old metadata.
func (t *target) describe(topic string) (_ *kmsg.MetadataResponseTopic, err error) {
	addresses := slices.Concat(t.bootstrap, slices.Sorted(maps.Values(t.brokers)))
	for range addresses {
		address := addresses[t.turn%len(addresses)]
		t.turn++
		var m *kmsg.MetadataResponse
		m, err = call[*kmsg.MetadataResponse](t, address, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}})
		switch {
		case err != nil:
		case len(m.Brokers) == 0 || len(m.Topics) != 1:
			err = transient{fmt.Errorf("%s has no metadata yet", address)}
		case t.cluster != "" && t.cluster != describe.Text(m.ClusterID):
			err = transient{fmt.Errorf("%s belongs to another cluster than %s", address, t.cluster)}
		default:
			t.setBrokers(m)
			return &m.Topics[0], nil
		}
	}
	return nil, err
}

func (t *target) setBrokers(m *kmsg.MetadataResponse) {
	t.cluster, t.brokers = describe.Text(m.ClusterID), map[int32]string{}
	for i, b := range describe.BrokersOf(m) {
		t.brokers[int32(b.ID)] = b.Address
		if i == 0 || int32(b.ID) == m.ControllerID {
			t.controller = b
		}
	}
}

// ErrMayExist is part of the error of Run if the request to create the topic got no clear answer.
var ErrMayExist = errors.New("it may have been created all the same")

// create is never repeated. A topic that exists at the second attempt may be somebody else's.
func (p *Plan) create(configs map[string]string, validateOnly bool) (*kmsg.CreateTopicsResponseTopic, error) {
	topic := kmsg.CreateTopicsRequestTopic{Topic: p.o.As, NumPartitions: p.Partitions, ReplicationFactor: p.Factor}
	if p.Resumes { // it only validates, and a broker looks at no config if the name is in use
		const longestName, suffix = 249, "-resumed"
		topic.Topic = p.o.As[:min(len(p.o.As), longestName-len(suffix))] + suffix
	}
	for _, key := range slices.Sorted(maps.Keys(configs)) {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: new(configs[key])})
	}
	req := &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{topic}, TimeoutMillis: brokerTimeoutMs, ValidateOnly: validateOnly}
	extension.CreatesRestored.SetIf(&req.UnknownTags, true)
	resp, err := call[*kmsg.CreateTopicsResponse](p.target, p.target.controller.Address, req)
	if err == nil && len(resp.Topics) != 1 {
		err = errIncomplete
	} else if err == nil {
		err = errorOf(resp.Topics[0].ErrorCode, resp.Topics[0].ErrorMessage)
	}
	switch {
	case err == nil:
		return &resp.Topics[0], nil
	case errors.Is(err, kerr.TopicAlreadyExists):
		return nil, ErrExists
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		return nil, fmt.Errorf("the login needs Create, Write and AlterConfigs on the topic %s", p.o.As)
	case errors.Is(err, kerr.PolicyViolation):
		err = fmt.Errorf("%w Highwater's rules for topics don't stop the restore of a login with AlterConfigs on the cluster", err)
	case isTransient(err) && !validateOnly:
		err = fmt.Errorf("%w; %w", err, ErrMayExist)
	}
	return nil, fmt.Errorf("create the topic %s: %w", p.o.As, err)
}

var errIncomplete error = transient{errors.New("the broker's response is incomplete")}

// validate asks whether the topic could be created, and returns the configs that it would have.
func (p *Plan) validate(configs map[string]string) (map[string]string, error) {
	topic, err := p.create(configs, true)
	if err != nil {
		return nil, err
	}
	values := map[string]string{}
	for _, c := range topic.Configs {
		values[c.Name] = describe.Text(c.Value)
	}
	return values, nil
}

// alter changes the configs of the topic that Run has created.
func (p *Plan) alter(change Change) error {
	if _, err := p.describeCreated(); err != nil {
		return err
	}
	of := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: p.o.As}
	for _, key := range slices.Sorted(maps.Keys(change.Set)) {
		of.Configs = append(of.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Value: new(change.Set[key])})
	}
	for _, key := range change.Delete {
		of.Configs = append(of.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Op: kmsg.IncrementalAlterConfigOpDelete})
	}
	req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{of}}
	extension.AltersRestored.SetIf(&req.UnknownTags, true)
	resp, err := call[*kmsg.IncrementalAlterConfigsResponse](p.target, p.target.controller.Address, req)
	if err != nil || len(resp.Resources) != 1 {
		return cmp.Or(err, errIncomplete)
	}
	return errorOf(resp.Resources[0].ErrorCode, resp.Resources[0].ErrorMessage)
}

// describeCreated fails for another topic of the same name. A broker may still show an older one.
func (p *Plan) describeCreated() (*kmsg.MetadataResponseTopic, error) {
	topic, err := p.target.describe(p.o.As)
	switch {
	case err != nil:
		return nil, err
	case topic.ErrorCode != 0:
		return nil, fmt.Errorf("describe the topic %s: %w", p.o.As, errorOf(topic.ErrorCode, nil))
	case topic.TopicID != p.topicID:
		return nil, transient{fmt.Errorf("%s is not the topic that this restore has created", p.o.As)}
	}
	return topic, nil
}

// fetchBatch asks for the batch of the new topic that has an offset.
func (p *Plan) fetchBatch(leader string, partition int32, offset kafka.Offset) (*kmsg.FetchResponseTopicPartition, error) {
	req, from := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	from.Partition, from.FetchOffset, from.PartitionMaxBytes = partition, offset, 1
	req.Topics = []kmsg.FetchRequestTopic{{Topic: p.o.As, TopicID: p.topicID, Partitions: []kmsg.FetchRequestTopicPartition{from}}}
	resp, err := call[*kmsg.FetchResponse](p.target, leader, req)
	if err != nil || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, cmp.Or(err, errIncomplete)
	}
	return &resp.Topics[0].Partitions[0], nil
}
