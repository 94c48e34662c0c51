package api

import (
	"errors"
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// decode reads the body of r into req, and reserves the memory for it and for its answer. If the
// body is too large, or not valid for this API and version, decode returns false and the connection
// is closed, as in Kafka.
func decode(r *rpc.Request, req kmsg.Request) bool { return decodeBody(r, req, r.Body) }

// decodeBody is decode for a copy of the body. Use it if the decoded request is still needed after
// the handler has returned.
func decodeBody(r *rpc.Request, req kmsg.Request, body []byte) bool {
	return reserveDecoded(r, body) && read(r, req, body) && r.Reserve(rpc.Answer, expectedAnswer(req))
}

// read decodes a body whose memory has been reserved.
func read(r *rpc.Request, req kmsg.Request, body []byte) bool {
	req.SetVersion(r.Version)
	if err := schema.ReadRequest(req, body); err != nil {
		r.Response.Fail = err
		return false
	}
	dropRepeats(req)
	traceRequest(r, req)
	return true
}

// respond appends the body of resp to the request's Response.
func respond(r *rpc.Request, resp kmsg.Response) {
	resp.SetVersion(r.Version)
	countErrors(r, resp)
	setThrottleTime(r, resp)
	if r.Needs[rpc.Decoded] > manyElements {
		dropMessages(reflect.Indirect(reflect.ValueOf(resp)), new(maxMessages))
	}
	n := len(r.Response.Buf)
	r.Response.Buf = schema.AppendMessage(r.Response.Buf, resp)
	if len(r.Response.Buf) == n {
		r.Response.Fail = errTooLong
	}
}

var errTooLong = errors.New("a string or a list is too long for the response")

// respondError responds to a request that failed as a whole. body is the request's body.
func respondError(r *rpc.Request, body []byte, err error) {
	causesOf(r).log(err)
	req := kmsg.RequestForKey(r.Key)
	if !read(r, req, body) {
		return
	}
	if resp := schema.ErrorResponse(req, err); resp != nil {
		respond(r, resp)
	} else {
		r.Response.Fail = err
	}
}
