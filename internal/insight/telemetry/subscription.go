package telemetry

import (
	"fmt"
	"hash/crc32"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/java"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// defaultInterval is the default of interval.ms. As in Kafka, no client gets a longer interval.
const defaultInterval = 5 * time.Minute

// allMetrics is the prefix that selects every metric.
const allMetrics = "*"

// Client describes the sender of a request.
type Client struct {
	Instance                  kafka.UUID
	ID                        string // client.id
	Software, SoftwareVersion string
	Source                    netip.AddrPort
	Principal                 string
	Conn                      string // the id of its connection
}

// Attribute is a fact about a client.
type Attribute struct{ Name, Value string }

// selectors returns the facts by which a subscription can select the client.
func (c *Client) selectors() []Attribute {
	return []Attribute{
		{"client_instance_id", c.Instance.String()},
		{"client_id", c.ID},
		{"client_software_name", c.Software},
		{"client_software_version", c.SoftwareVersion},
		{"client_source_address", c.Source.Addr().String()},
		{"client_source_port", strconv.Itoa(int(c.Source.Port()))},
	}
}

// subscription is one resource of the type CLIENT_METRICS.
type subscription struct {
	metrics  []string
	interval time.Duration
	match    map[string]*regexp.Regexp // by selector
}

// parseSubscription returns an error if a pattern has syntax that only Java knows. A controller of
// Kafka accepts such a pattern.
func parseSubscription(c *metadata.Config) (*subscription, error) {
	values := make(map[string]config.Value)
	for _, key := range config.ClientMetricsTable.Keys {
		values[key.Name] = key.DefaultValue()
		if text, ok := c.Get(key.Name); ok {
			v, _, err := key.ParseStored(text)
			if err != nil {
				return nil, err
			}
			values[key.Name] = v
		}
	}
	s := &subscription{
		metrics:  values["metrics"].List,
		interval: duration.Millis(values["interval.ms"].Int),
		match:    make(map[string]*regexp.Regexp),
	}
	for _, pair := range values["match"].List {
		name, text, _ := strings.Cut(strings.TrimRight(pair, "="), "=")
		pattern, err := regexp.Compile(strings.TrimSpace(text))
		if err != nil {
			return nil, fmt.Errorf("match: %w", err)
		}
		pattern.Longest() // so that matches finds a match of the whole value, if there is one
		s.match[strings.TrimSpace(name)] = pattern
	}
	return s, nil
}

// matches reports whether each pattern matches the whole value of its selector.
func (s *subscription) matches(selectors []Attribute) bool {
	matched := 0
	for _, a := range selectors {
		if p := s.match[a.Name]; p != nil && slices.Equal(p.FindStringIndex(a.Value), []int{0, len(a.Value)}) {
			matched++
		}
	}
	return matched == len(s.match)
}

// prefixes returns the union of the subscriptions' metrics, in the order of Kafka's HashSet.
func prefixes(subscriptions []*subscription) []string {
	var union []string
	seen := make(map[string]bool)
	for _, s := range subscriptions {
		for _, m := range s.metrics {
			if !seen[m] {
				seen[m] = true
				union = append(union, m)
			}
		}
	}
	if seen[allMetrics] {
		return []string{allMetrics}
	}
	return java.StringOrder(union, 0)
}

// subscriptionID is Kafka's checksum of what a client should push. Every broker computes the same
// one, so a client can push to a broker that has never seen it.
func subscriptionID(metrics []string, interval time.Duration, instance kafka.UUID) int32 {
	text := fmt.Appendf(nil, "[%s]%d", strings.Join(metrics, ", "), interval.Milliseconds())
	id := crc32.Checksum(text, crc32.MakeTable(crc32.Castagnoli))
	for i, b := range instance { // Uuid.hashCode
		id ^= uint32(b) << (24 - i%4*8)
	}
	return int32(id)
}
