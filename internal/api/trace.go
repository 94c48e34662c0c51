package api

// This file describes requests for the logs of requests. It does nothing unless such a log is on.

import (
	"reflect"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// Trace makes the handlers of a table say what their requests wait for.
func Trace(t *rpc.Table, kind Listener) {
	for _, a := range t.APIs {
		if a == nil {
			continue
		}
		key, handle := kmsg.Key(a.Key), a.Handle
		what, voluntary := waitOf(key, kind)
		undecoded := kind == BrokerListener && slices.Contains(Forwarded, key)
		a.Handle = func(r *rpc.Request) *rpc.Pending {
			if r.Trace == nil { // the logs are off, or it came in an envelope, which has the trace
				return handle(r)
			}
			r.Trace.WaitsFor, r.Trace.LongPoll = what, voluntary
			if undecoded {
				if !reserveDecoded(r, r.Body) {
					return nil
				}
				req := key.Request()
				req.SetVersion(r.Version)
				if schema.ReadRequest(req, r.Body) == nil {
					traceRequest(r, req)
				}
			}
			return handle(r)
		}
	}
}

// waitOf returns the fields of rpc.Trace for an API.
func waitOf(key kmsg.Key, kind Listener) (what string, voluntary bool) {
	switch {
	case key == kmsg.Fetch || key == kmsg.ShareFetch:
		return "records", true
	case kind == ControllerListener:
		return "quorum", false
	case slices.Contains(Forwarded, key) || slices.Contains(tokenChanges, key):
		return "controller", false
	}
	switch key {
	case kmsg.JoinGroup, kmsg.SyncGroup:
		return "members", true
	case kmsg.Produce, kmsg.DeleteRecords, kmsg.WriteTxnMarkers:
		return "replicas", false
	case kmsg.Metadata, kmsg.FindCoordinator, kmsg.AlterConfigs, kmsg.IncrementalAlterConfigs:
		return "controller", false
	}
	return "coordinator", false
}

// trace notes the partitions of a Produce.
func (c *produceCall) trace(r *rpc.Request) {
	if r.Trace == nil {
		return
	}
	for i := range c.parts {
		if rep := c.parts[i].replica; rep != nil {
			r.Trace.Touch(rpc.Subject{Kind: "partition", Name: rep.Partition().Topic, Partition: rep.Partition().Partition})
		}
	}
}

// trace notes the partitions that a Fetch has read.
func (c *fetchCall) trace(r *rpc.Request) {
	if r.Trace == nil {
		return
	}
	for i := range c.open {
		tp := c.open[i].replica.Partition()
		r.Trace.Touch(rpc.Subject{Kind: "partition", Name: tp.Topic, Partition: tp.Partition})
	}
}

// subjectFields has the names that kmsg gives to the subjects of requests.
var subjectFields = []struct{ name, kind string }{
	{"TransactionalID", "transaction"}, {"Group", "group"}, {"GroupID", "group"}, {"Groups", "group"}, {"GroupIDs", "group"},
	{"Topic", "topic"}, {"Topics", "topic"}, {"TopicNames", "topic"},
}

// traceRequest notes the transaction, groups and topics that a request names.
func traceRequest(r *rpc.Request, req kmsg.Request) {
	if r.Trace != nil && r.Trace.Touched == 0 { // a request may be decoded again for its error
		traceValue(r.Trace, "", reflect.ValueOf(req))
	}
}

func traceValue(t *rpc.Trace, kind string, v reflect.Value) {
	switch v = reflect.Indirect(v); v.Kind() {
	case reflect.String:
		if v.Len() > 0 {
			t.Touch(rpc.Subject{Kind: kind, Name: strings.Clone(v.String())}) // not the body's memory
		}
	case reflect.Slice:
		for i := range v.Len() {
			if t.Touched >= len(t.Subjects) {
				t.Touched += v.Len() - i
				return
			}
			traceValue(t, kind, v.Index(i))
		}
	case reflect.Struct:
		for _, f := range subjectFields {
			traceValue(t, f.kind, v.FieldByName(f.name))
		}
	}
}
