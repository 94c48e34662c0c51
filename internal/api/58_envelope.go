package api

// Envelope, version 0 (KIP-590). A broker forwards a client's request, including its header, to the
// active controller on behalf of the client's principal.

import (
	"encoding/binary"
	"errors"
	"math"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/partition/wire"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// Ask sends a request to the active controller, whichever node that currently is. It calls done
// exactly once, either with the response or with an error, no later than the deadline.
type Ask func(req kmsg.Request, deadline time.Time, done func(kmsg.Response, error))

// Forward returns a handler that forwards requests to the active controller. timeout limits how
// long it searches for one (request.timeout.ms).
func Forward(ask Ask, timeout time.Duration) rpc.Handler {
	return func(r *rpc.Request) *rpc.Pending {
		if size, ok := sizeOf(r, r.Body); !ok || !reserveDecoded(r, r.Body) || !reserveForwarded(r, size) {
			return nil
		}
		sent := inCurrentVersion(r)
		if sent == nil {
			return nil
		}
		env, version := wrap(sent), sent.Version
		body := slices.Clone(r.Body) // for our own error, if the controller doesn't respond

		var envelope *kmsg.EnvelopeResponse
		var err error
		p := &rpc.Pending{Finish: func(r *rpc.Request, expired bool) {
			if err == nil {
				err = kerr.ForCode(envelope.ErrorCode)
			}
			if err == nil {
				var data []byte
				if data, err = responseBody(r, envelope.ResponseData); err == nil && version != r.Version {
					err = relayInOldVersion(r, version, data)
				} else if err == nil {
					countForwarded(r, data)
					relay(r, data)
				}
			}
			if err != nil {
				respondError(r, body, err)
			}
		}}
		ask(env, r.Received.Add(timeout), func(m kmsg.Response, e error) {
			envelope, _ = m.(*kmsg.EnvelopeResponse)
			if err = e; err == nil && envelope == nil {
				err = errNoEnvelope
			}
			p.Complete()
		})
		return p
	}
}

// inCurrentVersion returns a request in a version that every controller knows, also one of Kafka 4.
// The first such version only adds fields to the dropped ones, and has the same header. It returns
// nil if the request can't be decoded.
func inCurrentVersion(r *rpc.Request) *rpc.Request {
	current := schema.LookupAPI(r.Key).Min
	if r.Version >= current {
		return r
	}
	req := kmsg.RequestForKey(r.Key)
	if !decode(r, req) {
		return nil
	}
	req.SetVersion(current)
	raised := *r
	raised.Version, raised.Body = current, schema.AppendMessage(nil, req)
	return &raised
}

// relayInOldVersion is relay for a body that has a later version than the client's request.
func relayInOldVersion(r *rpc.Request, version int16, body []byte) error {
	resp := kmsg.ResponseForKey(r.Key)
	resp.SetVersion(version)
	if err := schema.ReadResponse(resp, body); err != nil {
		return err
	}
	if t, ok := resp.(kmsg.ThrottleResponse); ok {
		ms, _ := t.Throttle()
		r.Response.Throttle = time.Duration(ms) * time.Millisecond
	}
	respond(r, resp)
	return nil
}

var errNoEnvelope = kerr.UnknownServerError.With("the controller's response is not an envelope")

func wrap(r *rpc.Request) *kmsg.EnvelopeRequest {
	env := kmsg.NewPtrEnvelopeRequest()
	env.RequestData = appendRequest(nil, r)
	env.RequestPrincipal = appendPrincipal(nil, r.Conn)
	env.ClientHostAddress = r.Conn.Remote.Addr().Unmap().AsSlice()
	return env
}

// wrappedID is the correlation id of the requests that Wrap makes. Clients count up from 0.
const wrappedID = math.MinInt32

// Repeatable reports whether a new controller may get an envelope that the old one may have
// executed. A client's change may not: it could undo a later one, or fail because of itself.
func Repeatable(env *kmsg.EnvelopeRequest) bool {
	var inner rpc.Request
	if !readRequest(&inner, env.RequestData) {
		return false
	}
	key := kmsg.Key(inner.Key)
	onlyReads := key == kmsg.DescribeQuorum || key == kmsg.ListPartitionReassignments
	createsAutomatically := key == kmsg.CreateTopics && inner.CorrelationID == wrappedID
	return onlyReads || createsAutomatically
}

// Wrap puts a request on behalf of a client into an Envelope. The request's version must be set.
func Wrap(req kmsg.Request, clientID string, client *rpc.Conn) *kmsg.EnvelopeRequest {
	r := &rpc.Request{Key: req.Key(), Version: req.GetVersion(), CorrelationID: wrappedID, ClientID: clientID, HasClientID: true, Conn: client, Body: schema.AppendMessage(nil, req)}
	return wrap(r)
}

// Unwrap returns the response to a request wrapped by Wrap.
func Unwrap(req kmsg.Request, env *kmsg.EnvelopeResponse) (kmsg.Response, error) {
	if env.ErrorCode != 0 {
		return nil, kerr.ForCode(env.ErrorCode)
	}
	body, err := responseBody(&rpc.Request{Key: req.Key(), Version: req.GetVersion(), CorrelationID: wrappedID}, env.ResponseData)
	if err != nil {
		return nil, err
	}
	resp := req.ResponseKind()
	return resp, schema.ReadResponse(resp, body)
}

// appendRequest appends the request as received, with its header and body.
func appendRequest(dst []byte, r *rpc.Request) []byte {
	dst = binary.BigEndian.AppendUint16(dst, uint16(r.Key))
	dst = binary.BigEndian.AppendUint16(dst, uint16(r.Version))
	dst = binary.BigEndian.AppendUint32(dst, uint32(r.CorrelationID))
	if r.HasClientID {
		dst = binary.BigEndian.AppendUint16(dst, uint16(len(r.ClientID)))
		dst = append(dst, r.ClientID...)
	} else {
		dst = append(dst, 0xff, 0xff)
	}
	if flexible(r.Key, r.Version) {
		dst = append(dst, 0)
	}
	return append(dst, r.Body...)
}

func flexible(key, version int16) bool {
	a := schema.LookupAPI(key)
	return a != nil && a.Flexible >= 0 && version >= a.Flexible
}

// responseBody removes the header from a forwarded response.
func responseBody(r *rpc.Request, data []byte) ([]byte, error) {
	if len(data) < 4 || int32(binary.BigEndian.Uint32(data)) != r.CorrelationID {
		return nil, kerr.UnknownServerError.With("the controller's response belongs to another request")
	}
	data = data[4:]
	if flexible(r.Key, r.Version) {
		if len(data) == 0 || data[0] != 0 {
			return nil, kerr.UnknownServerError.With("the controller's response has unexpected tagged fields in its header")
		}
		data = data[1:]
	}
	return data, nil
}

// appendPrincipal appends the principal as Kafka's DefaultPrincipalData, version 0.
func appendPrincipal(dst []byte, client *rpc.Conn) []byte {
	kind, name, _ := strings.Cut(client.Principal, ":")
	p := kmsg.NewDefaultPrincipalData()
	p.Type, p.Name, p.TokenAuthenticated = kind, name, client.Token
	return p.AppendTo(dst)
}

// Envelope handles API 58 on a controller listener. It unwraps the client's request and passes it
// to the controller's table, as if the client had sent it directly.
func (c *Controller) Envelope(r *rpc.Request) *rpc.Pending {
	var req kmsg.EnvelopeRequest
	if !decode(r, &req) {
		return nil
	}
	fail := func(err error) *rpc.Pending {
		resp := kmsg.NewPtrEnvelopeResponse()
		causesOf(r).log(err)
		resp.ErrorCode = kerr.Code(err)
		respond(r, resp)
		return nil
	}
	var principal kmsg.DefaultPrincipalData
	if err := principal.ReadFrom(req.RequestPrincipal); err != nil {
		return fail(kerr.PrincipalDeserializationFailure)
	}
	host, ok := netip.AddrFromSlice(req.ClientHostAddress)
	if !ok {
		return fail(kerr.InvalidRequest)
	}
	inner := &rpc.Request{Received: r.Received, Forwarded: true, Conn: &rpc.Conn{
		LogCause: r.Conn.LogCause, Refusals: r.Conn.Refusals, MaxMemory: r.Conn.MaxMemory,
		ID: r.Conn.ID, Listener: r.Conn.Listener, Controller: true, Local: r.Conn.Local, Remote: netip.AddrPortFrom(host, r.Conn.Remote.Port()),
		Principal: principal.Type + ":" + principal.Name, Token: principal.TokenAuthenticated, Protocol: r.Conn.Protocol,
	}}
	if !readRequest(inner, slices.Clone(req.RequestData)) {
		return fail(kerr.InvalidRequest)
	}
	a := c.Table.Lookup(inner.Key)
	if s := schema.LookupAPI(inner.Key); a == nil || s == nil || !s.Forwardable || inner.Version < a.Min || inner.Version > a.Max {
		return fail(kerr.InvalidRequest)
	}
	finish := func(out *rpc.Request) {
		resp := kmsg.NewPtrEnvelopeResponse()
		switch {
		case errors.Is(inner.Response.Fail, kerr.NotController):
			resp.ErrorCode = kerr.NotController.Code // makes the broker look for the new controller
		case inner.Response.Fail != nil:
			causesOf(r).logAny(inner.Response.Fail)
			resp.ErrorCode = kerr.InvalidRequest.Code
		default:
			resp.ResponseData = binary.BigEndian.AppendUint32(nil, uint32(inner.CorrelationID))
			if a.FlexibleResponse(inner.Version) {
				resp.ResponseData = append(resp.ResponseData, 0)
			}
			resp.ResponseData = append(resp.ResponseData, inner.Response.Buf...)
		}
		respond(out, resp)
	}
	pending := a.Handle(inner)
	if pending == nil {
		finish(r)
		return nil
	}
	p := &rpc.Pending{Deadline: pending.Deadline, Abandon: pending.Abandon}
	p.Finish = func(out *rpc.Request, expired bool) {
		inner.Response = rpc.Response{}
		pending.Finish(inner, expired)
		finish(out)
	}
	wake := p.Complete
	pending.OnDone(&wake)
	return p
}

// readRequest decodes a request's header like the server does for a frame and returns false if the
// header is malformed.
func readRequest(r *rpc.Request, data []byte) bool {
	d := wire.Decode(data)
	r.Size = len(data)
	r.Key, r.Version, r.CorrelationID = d.Int16(), d.Int16(), d.Int32()
	if id := d.String(false, true); id != nil {
		r.ClientID, r.HasClientID = string(id), true
	}
	if flexible(r.Key, r.Version) {
		d.SkipTags()
	}
	r.Body = d.Rest()
	return !d.Failed()
}
