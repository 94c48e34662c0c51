package console

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
)

// The special timestamps of ListOffsets, and its replica id of a consumer.
const (
	latest, earliest = -1, -2
	asConsumer       = -1
)

const (
	quickAnswer = 3 * time.Second // a page must soon say that a node doesn't answer
	retryTime   = 2 * time.Second
)

// connection reaches all brokers as one user. It is not safe for concurrent use.
type connection struct {
	clusterview.Reader
	limited string  // see visitor
	target  *Target // a stream renews it for each reading
	session string
	whole   *wholeReadings
}

// connect returns a connection that works until ctx ends. The caller closes it.
func (v *visitor) connect(ctx context.Context) (*connection, error) {
	return v.connectWithin(ctx, quickAnswer)
}

// connectWithin is like connect, with another limit for each response.
func (v *visitor) connectWithin(ctx context.Context, limit time.Duration) (*connection, error) {
	t := v.target
	secured, err := t.settingsFor(v.keys)
	if err != nil {
		return nil, err
	}
	opts := []kgo.Opt{kgo.Dialer(func(ctx context.Context, _, addr string) (net.Conn, error) {
		conn, err := t.dial(ctx, addr, secured, v.keys != nil && v.sasl == nil)
		if err != nil {
			return nil, inPlainWords(addr, err)
		}
		return plainConn{conn, addr}, nil
	})}
	if v.sasl != nil {
		opts = append(opts, kgo.SASL(v.sasl))
	}
	a, err := client.NewAdmin(ctx, io.Discard, []client.Property{
		{Key: "bootstrap.servers", Value: strings.Join(t.Seeds, ",")}, {Key: "client.id", Value: extension.ConsoleClient},
		{Key: "request.timeout.ms", Value: fmt.Sprint(limit.Milliseconds())},
		{Key: "default.api.timeout.ms", Value: fmt.Sprint((limit + retryTime).Milliseconds())},
	}, opts...)
	if err != nil {
		return nil, err
	}
	a.PlainTimeouts = true
	return &connection{clusterview.Reader{Links: client.NewLinks(a), Lenient: true}, v.limited, t, v.session, v.whole}, nil
}

// layout is one broker's word on the live brokers and on the leaders of some topics.
type layout struct {
	*connection
	links   map[int32]*kgo.Broker
	leaders map[kafka.TopicPartition]int32
	topics  []kmsg.MetadataResponseTopic

	noteOmitted func(note string) // gets those notes of read that name records; may be nil
}

// layout describes the named topics, or all if topics is nil.
func (k *connection) layout(topics []string) (*layout, error) {
	req := client.LookUpAllTopics()
	if topics != nil {
		req = client.LookUpTopics(topics...)
	}
	resp, err := k.Admin.Metadata("metadata", req)
	if err != nil {
		return nil, err
	}
	l := &layout{connection: k, links: map[int32]*kgo.Broker{}, leaders: map[kafka.TopicPartition]int32{}, topics: resp.Topics}
	for _, b := range resp.Brokers {
		if l.links[b.NodeID], err = k.LinkTo(client.JoinAddress(b.Host, b.Port)); err != nil {
			return nil, err
		}
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			l.leaders[kafka.TopicPartition{Topic: text(t.Topic), Partition: p.Partition}] = p.Leader
		}
	}
	return l, nil
}

// topicLayout describes one topic, which must exist.
func (k *connection) topicLayout(name string) (*layout, error) {
	l, err := k.layout([]string{name})
	if err != nil {
		return nil, err
	}
	if len(l.topics) == 0 {
		return nil, fmt.Errorf("the broker's answer lacks the topic %s", name)
	}
	for _, t := range l.topics {
		if t.ErrorCode == kerr.UnknownTopicOrPartition.Code {
			return nil, fmt.Errorf("there is no topic %s", name)
		} else if err := codeError(t.ErrorCode, nil); err != nil {
			return nil, fmt.Errorf("topic %s: %w", name, err)
		}
	}
	return l, nil
}

// askAll calls ask for all brokers at once. It returns their answers, and a note on each failure.
func askAll[T any](l *layout, ask func(id int32, link *kgo.Broker) ([]T, error)) (all []T, notes []string) {
	ids := slices.Sorted(maps.Keys(l.links))
	answers, errs := make([][]T, len(ids)), make([]error, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		wg.Go(func() { answers[i], errs[i] = ask(id, l.links[id]) })
	}
	wg.Wait()
	for i, err := range errs {
		if err != nil {
			notes = append(notes, fmt.Sprintf("The answer of broker %d is missing: %v", ids[i], err))
		}
	}
	return list(slices.Concat(answers...)), list(notes)
}

// ledBy returns the partitions among keys that a broker leads.
func (l *layout) ledBy(id int32, keys []kafka.TopicPartition) []kafka.TopicPartition {
	return slices.DeleteFunc(slices.Clone(keys), func(p kafka.TopicPartition) bool {
		leader, known := l.leaders[p]
		return !known || leader != id
	})
}

// offsets asks the leaders of partitions for the offsets at a time. Those without an answer are
// missing.
func (l *layout) offsets(keys []kafka.TopicPartition, timestamp int64) map[kafka.TopicPartition]int64 {
	parts, _ := askAll(l, func(id int32, link *kgo.Broker) ([]map[kafka.TopicPartition]int64, error) {
		return []map[kafka.TopicPartition]int64{l.Offsets(link, l.ledBy(id, keys), asConsumer, timestamp)}, nil
	})
	all := map[kafka.TopicPartition]int64{}
	for _, part := range parts {
		maps.Copy(all, part)
	}
	return all
}

// offsetsAtTime is like offsets, with the end of each log whose records are all older.
func (l *layout) offsetsAtTime(keys []kafka.TopicPartition, timestamp int64, ends map[kafka.TopicPartition]int64) map[kafka.TopicPartition]int64 {
	offsets := l.offsets(keys, timestamp)
	for key, end := range ends {
		if offsets[key] < 0 {
			offsets[key] = end
		}
	}
	return offsets
}

// ask sends one request to a broker.
func ask[Response kmsg.Response](k *connection, link *kgo.Broker, req kmsg.Request) (Response, error) {
	r, err := k.AskOnce(link, req)
	resp, _ := r.(Response)
	return resp, err
}

// codeError returns the error of a code, or nil.
func codeError(code int16, message *string) error {
	return client.ErrorOf(client.CodeError(code, message))
}

func text(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// list makes JSON show a nil slice as [].
func list[T any](s []T) []T {
	if s == nil {
		return []T{}
	}
	return s
}

// known returns a map's value, or nil, which JSON shows as null.
func known[K comparable](m map[K]int64, key K) *int64 {
	if n, ok := m[key]; ok && n >= 0 {
		return &n
	}
	return nil
}
