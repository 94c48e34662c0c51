package telemetry

// A push is OpenTelemetry's protobuf message MetricsData. OTLP's request has the same encoding.
// Only these fields matter here; all others are copied:
//
//	MetricsData      1: repeated ResourceMetrics
//	ResourceMetrics  1: Resource, 2: repeated ScopeMetrics
//	Resource         1: repeated KeyValue
//	KeyValue         1: key, 2: AnyValue
//	AnyValue         1: string

import (
	"bytes"
	"errors"
	"iter"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/highwater/highwater/internal/kafka"
)

// maxValue limits the bytes of a label, since every series of the client will have it.
const maxValue = 256

var (
	errMalformed = errors.New("the metrics are not in OTLP's format")
	errResources = errors.New("the metrics have too many resources to label each")
)

// Labels returns the labels that KIP-714 suggests. It adds the two attributes by which
// OpenTelemetry tells the senders of equal metrics apart.
func (c *Client) Labels(node kafka.BrokerID) []Attribute {
	return append(c.selectors(), Attribute{"principal", c.Principal}, Attribute{"node_id", strconv.Itoa(int(node))},
		Attribute{"service.name", "kafka-client"}, Attribute{"service.instance.id", c.Instance.String()})
}

// Label returns metrics with labels as attributes of each resource. They replace the client's own
// attributes of the same names, so a client can't claim another principal.
//
// The Java client repeats its resource for each metric. Label joins such runs. It fails if the
// result would still be much longer than maxBytes.
func Label(metrics []byte, labels []Attribute, maxBytes int) ([]byte, error) {
	var encoded []byte
	for _, l := range labels {
		value := strings.ToValidUTF8(l.Value[:min(len(l.Value), maxValue)], "")
		pair := appendField(appendField(nil, 1, []byte(l.Name)), 2, appendField(nil, 1, []byte(value)))
		encoded = appendField(encoded, 1, pair)
	}
	var p parser
	var out []byte
	var run resourceMetrics
	endRun := func() {
		if len(run.scopes) > 0 {
			resource := append(p.withoutAttributes(run.resource, labels), encoded...)
			out = appendField(out, 1, slices.Concat(appendField(nil, 1, resource), run.scopes, run.rest))
		}
	}
	for f := range p.fields(metrics) {
		if f.number != 1 {
			continue
		}
		next := p.resourceMetrics(f.value)
		if bytes.Equal(next.resource, run.resource) && bytes.Equal(next.rest, run.rest) {
			run.scopes = append(run.scopes, next.scopes...)
			continue
		}
		endRun()
		if len(out) > 2*maxBytes {
			return nil, errResources
		}
		run = next
	}
	endRun()
	if p.failed {
		return nil, errMalformed
	}
	return out, nil
}

// resourceMetrics holds the content of a message's resource, and its other fields with their tags.
type resourceMetrics struct{ resource, scopes, rest []byte }

func (p *parser) resourceMetrics(message []byte) (m resourceMetrics) {
	for f := range p.fields(message) {
		switch f.number {
		case 1:
			m.resource = append(m.resource, f.value...) // protobuf merges the repeats of a message
		case 2:
			m.scopes = append(m.scopes, f.whole...)
		default:
			m.rest = append(m.rest, f.whole...)
		}
	}
	return m
}

func (p *parser) withoutAttributes(resource []byte, labels []Attribute) (kept []byte) {
	for f := range p.fields(resource) {
		var key []byte
		if f.number == 1 {
			for part := range p.fields(f.value) {
				if part.number == 1 {
					key = part.value
				}
			}
		}
		if !slices.ContainsFunc(labels, func(l Attribute) bool { return l.Name == string(key) }) {
			kept = append(kept, f.whole...)
		}
	}
	return kept
}

func appendField(dst []byte, number protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(dst, number, protowire.BytesType), value)
}

// field is one field of a message.
type field struct {
	// number and value are only set for a string or a message. Other fields are only copied.
	number protowire.Number
	value  []byte
	whole  []byte // with its tag and length
}

// parser remembers whether any of its messages was malformed.
type parser struct{ failed bool }

func (p *parser) fields(message []byte) iter.Seq[field] {
	return func(yield func(field) bool) {
		for rest := message; len(rest) > 0; {
			f, ok := firstField(rest)
			p.failed = p.failed || !ok
			if p.failed || !yield(f) {
				return
			}
			rest = rest[len(f.whole):]
		}
	}
}

func firstField(b []byte) (f field, ok bool) {
	number, kind, start := protowire.ConsumeTag(b)
	// A receiver may cut a larger number short, or not know groups, and so find a resource where
	// Label has seen none.
	if start < 0 || !number.IsValid() || kind == protowire.StartGroupType {
		return field{}, false
	}
	size := protowire.ConsumeFieldValue(number, kind, b[start:])
	if size < 0 {
		return field{}, false
	}
	f.whole = b[:start+size]
	if kind == protowire.BytesType {
		f.number = number
		f.value, _ = protowire.ConsumeBytes(b[start:])
	}
	return f, true
}
