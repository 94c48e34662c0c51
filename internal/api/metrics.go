package api

// This file counts the error codes and the traffic of responses. Without metrics, it only fills
// the notes for the table of clients, and counts what consumers read.

import (
	"reflect"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/insight/meter"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// count counts the error codes of a finished Produce.
func (c *produceCall) count(r *rpc.Request) {
	if r.Meter == nil {
		return
	}
	codes := meter.Codes{API: r.Meter}
	for i := range c.parts {
		codes.Add(c.parts[i].ErrorCode)
	}
	codes.Flush()
}

// count counts the error codes and the bytes of a finished Fetch.
func (c *fetchCall) count(r *rpc.Request) {
	c.noteTopics(r)
	c.countBytes(r)
	if r.Meter == nil {
		return
	}
	r.Follower = c.reader.Follower >= 0
	for i := range c.open {
		c.open[i].replica.Count(replica.Fetches, 1)
	}
	codes := meter.Codes{API: r.Meter}
	codes.Add(c.resp.ErrorCode)
	for i := range c.resp.Topics {
		for j := range c.resp.Topics[i].Partitions {
			codes.Add(c.resp.Topics[i].Partitions[j].ErrorCode)
		}
	}
	codes.Flush()
}

func (c *fetchCall) countBytes(r *rpc.Request) {
	for i := range c.resp.Topics {
		for j := range c.resp.Topics[i].Partitions {
			switch s, ok := c.resp.Topics[i].Partitions[j].Source.(*records); {
			case !ok:
			case c.reader.Follower >= 0:
				s.from.Count(replica.ReplicationBytesOut, int64(s.Len()))
				s.from.CountReassigned(replica.ReassignmentBytesOut, c.reader.Follower, int64(s.Len()))
			case c.reader.Repairing && !c.reader.Standby: // a standby is a lasting load, like a consumer
				s.from.Count(replica.BytesOut, int64(s.Len()))
			default:
				s.from.CountConsumed(r.Now, s.Len())
			}
		}
	}
}

// countWrongMagic counts refused records if they have an old format.
func countWrongMagic(rep *replica.Replica, records []byte) {
	if b, _, err := record.Next(records); err == nil && b != nil && b.Magic() < 2 {
		rep.Count(replica.WrongMagics, 1)
	}
}

// countVerification counts a finished verification. errs has the result for each of its parts.
func (c *produceCall) countVerification(r *rpc.Request, v *verification, errs []error) {
	if r.Meter == nil {
		return
	}
	r.Meter.Verification.Add(r.Now.Sub(v.began), 1)
	for i, part := range v.parts {
		if errs[i] != nil {
			c.parts[part.index].replica.Count(replica.FailedVerifications, 1)
		}
	}
}

// count counts a finished ShareFetch or ShareAcknowledge once for each topic, as Kafka does.
func (c *shareCall) count(r *rpc.Request) {
	if r.Meter == nil {
		return
	}
	replicas := c.Broker.Replicas()
	if replicas == nil {
		return
	}
	counted := map[topicCounter]bool{}
	for _, p := range c.parts {
		t := c.Broker.Image().TopicByID(p.TopicID)
		if t == nil {
			continue
		}
		rep, err := replicas.Lookup(t.Name, p.Partition)
		if err != nil {
			continue
		}
		once := func(counter replica.Counter, happened bool) {
			if key := (topicCounter{p.TopicID, counter}); happened && !counted[key] {
				counted[key] = true
				rep.Count(counter, 1)
			}
		}
		once(replica.ShareFetches, p.from != nil || p.fetchErr.code != 0)
		once(replica.FailedShareFetches, p.fetchErr.code != 0)
		once(replica.ShareAcknowledgements, len(p.acks) > 0)
		once(replica.FailedShareAcknowledgements, p.ackErr.code != 0)
	}
}

type topicCounter struct {
	topic   kafka.TopicID
	counter replica.Counter
}

// countFailedRead counts a read that failed through the broker's fault.
func countFailedRead(rep *replica.Replica, err error) {
	switch kerr.Code(err) {
	case kerr.UnknownServerError.Code, kerr.CorruptMessage.Code, kerr.KafkaStorageError.Code:
		rep.Count(replica.Fetches, 1)
		rep.Count(replica.FailedFetches, 1)
	}
}

// countForwarded counts the error codes in a response from the controller.
func countForwarded(r *rpc.Request, body []byte) {
	if r.Meter == nil && r.Notes == nil {
		return
	}
	if resp := kmsg.ResponseForKey(r.Key); resp != nil {
		resp.SetVersion(r.Version)
		if schema.ReadResponse(resp, body) == nil {
			countErrors(r, resp)
		}
	}
}

// countErrors counts every field named ErrorCode in a response, at any depth.
func countErrors(r *rpc.Request, resp kmsg.Response) {
	v := reflect.Indirect(reflect.ValueOf(resp))
	if (r.Meter == nil && r.Notes == nil) || v.Kind() != reflect.Struct {
		return
	}
	fields, ok := errorFieldsByType.Load(v.Type())
	if !ok {
		fields, _ = errorFieldsByType.LoadOrStore(v.Type(), findErrorFields(v.Type()))
	}
	codes := meter.Codes{API: r.Meter, Notes: r.Notes}
	addErrorFields(&codes, v, fields.([]errorField))
	codes.Flush()
}

// errorField is a field of a struct: an error code, or a slice of structs that contain some.
type errorField struct {
	index  int
	inside []errorField // nil for an error code
}

var errorFieldsByType sync.Map

func findErrorFields(t reflect.Type) (found []errorField) {
	for i := range t.NumField() {
		switch f := t.Field(i); {
		case f.Name == "ErrorCode":
			found = append(found, errorField{index: i})
		case f.Type.Kind() == reflect.Slice && f.Type.Elem().Kind() == reflect.Struct:
			if inside := findErrorFields(f.Type.Elem()); inside != nil {
				found = append(found, errorField{i, inside})
			}
		}
	}
	return found
}

func addErrorFields(codes *meter.Codes, v reflect.Value, fields []errorField) {
	for _, f := range fields {
		field := v.Field(f.index)
		if f.inside == nil {
			codes.Add(int16(field.Int()))
			continue
		}
		for i := range field.Len() {
			addErrorFields(codes, field.Index(i), f.inside)
		}
	}
}
