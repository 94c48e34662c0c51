package calls

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
)

// Call is a request with the query Q and the answer A. Both travel as JSON, except for None, Done
// and Code. A new call needs only its Row.
type Call[Q, A any] struct {
	Row

	selects func(Q) bool                   // tells the call from a later row with the same tag
	valid   func(Q) bool                   // false refuses the query as malformed
	needs   func([]byte, Check) Permission // replaces Row.Broker, depending on the query
	subject func(Q) kafka.TopicPartition   // see setOutcome
	payload *payload[Q]

	// refusal returns the answer that goes with an error code, for callers that only read answers.
	// With it, each response of a node that knows the call has an answer.
	refusal func(error) A
	// failure returns the error that an answer reports, or nil.
	failure func(A) error
}

// Row is the part of a call that doesn't depend on its types.
type Row struct {
	Name string
	// Broker and Controller are the permissions on each kind of listener. One that doesn't serve
	// the call has the zero value.
	Broker, Controller Permission
	// MaxQuery limits the bytes of the query. With 0, only the limit of all requests applies.
	MaxQuery int
	Field    extension.Field // from carrier and tag

	carrier *carrier
	tag     uint32
}

// Describe implements Any.
func (r *Row) Describe() *Row { return r }

// Tag returns the tag of the call's field.
func (r *Row) Tag() uint32 { return r.tag }

// Permission is an operation on the cluster.
type Permission struct {
	Operation kmsg.ACLOperation
	// Quiet is for a call that is routinely denied. By default, its denials are not logged. If
	// the answer can report them, they have no error code.
	Quiet bool
	// Filtered lets anybody ask. The handler must leave out what the user may not describe.
	Filtered bool
}

func (p Permission) quietly() Permission {
	p.Quiet = true
	return p
}

// Special queries and answers.
type (
	None struct{} // a query without content, sent as the byte 0
	Done struct{} // an answer without content, sent as the byte 1 beside the error code
	Code struct{} // no answer but the error code
)

// payload is a part of a query that is too large for JSON, and has its own field.
type payload[Q any] struct {
	field extension.Field
	in    func(*Q) *[]byte
}

// Ask sends the call, and returns its Answer.
func (c *Call[Q, A]) Ask(send func(kmsg.Request) (kmsg.Response, error), q Q) (A, error) {
	return c.Answer(send(c.Request(q)))
}

// Request returns the carrier with the query.
func (c *Call[Q, A]) Request(q Q) kmsg.Request {
	req := c.carrier.empty()
	tags := requestTags(req)
	if is[None, Q]() {
		c.Field.Set(tags, []byte{0})
	} else {
		c.Field.SetJSON(tags, q)
	}
	if c.payload != nil {
		c.payload.field.Set(tags, *c.payload.in(&q))
	}
	return req
}

// Answer returns the answer in the outcome of a Request. With an error, the answer is zero.
func (c *Call[Q, A]) Answer(resp kmsg.Response, err error) (A, error) {
	var a, zero A
	if err != nil {
		return zero, err
	}
	p := partsOf(resp)
	refused, answered := p.err(), false
	switch {
	case is[Code, A]():
		answered = p.code != nil && refused == nil
	case is[Done, A]():
		answered = c.Field.IsSet(p.tags) && refused == nil
	default:
		answered = c.Field.GetJSON(p.tags, &a)
	}
	if answered && c.failure != nil {
		err = c.failure(a)
	}
	switch {
	case errors.Is(err, ErrDenied): // it may say more than the code
	case !answered && (refused == nil || c.refusal != nil):
		err = extension.ErrUnsupported
	case errors.Is(refused, kerr.ClusterAuthorizationFailed):
		err = &Denial{Operation: cmp.Or(c.Broker, c.Controller).Operation}
	case !answered && c.carrier.unknown != nil && errors.Is(refused, c.carrier.unknown):
		err = fmt.Errorf("%w (%w)", extension.ErrUnsupported, refused)
	case !answered || c.refusal != nil: // otherwise the code is about the carrier's own response
		err = cmp.Or(err, refused)
	}
	if err != nil {
		return zero, err
	}
	return a, nil
}

// AskedController corrects the Denial of a call that both kinds of listeners serve, because Answer
// takes the node for a broker. It returns other errors unchanged.
func (r *Row) AskedController(err error) error {
	if _, ok := errors.AsType[*Denial](err); ok {
		return &Denial{Operation: r.Controller.Operation}
	}
	return err
}

// Check returns a *Denial unless the sender of a request has a permission.
type Check func(Permission) error

// Listener is where a call has arrived. The zero value checks nothing, and is for a node that has
// checked the carrier's permission already.
type Listener struct {
	Controller bool
	Check      Check
}

// Reply returns the response with an answer, or with the code of an error.
type Reply[A any] func(A, error) kmsg.Response

// Serve handles req if it carries the call. It returns a refusal, or else the result of handle,
// which may be nil if that replies later. A payload in the query is only valid as long as req.
func (c *Call[Q, A]) Serve(req kmsg.Request, on Listener, handle func(Q, Reply[A]) kmsg.Response) (_ kmsg.Response, carried bool) {
	tags := requestTags(req)
	if tags == nil || !c.Field.IsSet(tags) || req.Key() != c.carrier.empty().Key() {
		return nil, false
	}
	var q Q
	if c.selects != nil && !(c.decode(tags, &q) && c.selects(q)) {
		return nil, false
	}
	resp := req.ResponseKind()
	quiet, err := c.authorize(c.Field.Get(tags), on)
	if err != nil && quiet && c.refusal != nil { // a code would count in the error metrics
		return c.AddAnswer(resp, c.refusal(err)), true
	}
	if err == nil && !c.decode(tags, &q) {
		err = errMalformed
	}
	reply := func(a A, err error) kmsg.Response {
		c.fill(resp, q, a, err)
		return resp
	}
	if err != nil {
		return reply(*new(A), err), true
	}
	return handle(q, reply), true
}

func (c *Call[Q, A]) authorize(query []byte, on Listener) (quiet bool, _ error) {
	needed := c.Broker
	switch {
	case on.Check == nil:
		return false, nil
	case on.Controller:
		needed = c.Controller
	case c.needs != nil:
		needed = c.needs(query, on.Check)
	case needed.Filtered:
		return false, nil
	}
	return needed.Quiet, on.Check(needed)
}

func (c *Call[Q, A]) decode(tags *kmsg.Tags, q *Q) bool {
	if is[None, Q]() {
		return true
	}
	query := c.Field.Get(tags)
	tooLarge := c.MaxQuery > 0 && len(query) > c.MaxQuery
	if tooLarge || json.Unmarshal(query, q) != nil {
		return false
	}
	if c.payload != nil {
		*c.payload.in(q) = c.payload.field.Get(tags)
	}
	return c.valid == nil || c.valid(*q)
}

func (c *Call[Q, A]) fill(resp kmsg.Response, q Q, a A, err error) {
	if err != nil || is[Code, A]() {
		var subject kafka.TopicPartition
		if c.subject != nil {
			subject = c.subject(q)
		}
		setOutcome(resp, subject, err)
	}
	switch {
	case is[Code, A]():
	case is[Done, A]():
		c.Field.SetIf(partsOf(resp).tags, true)
	case err == nil:
		c.AddAnswer(resp, a)
	case c.refusal != nil:
		c.AddAnswer(resp, c.refusal(err))
	}
}

// AddAnswer adds an answer to the carrier's usual response, and returns that.
func (c *Call[Q, A]) AddAnswer(resp kmsg.Response, a A) kmsg.Response {
	c.Field.SetJSON(partsOf(resp).tags, a)
	return resp
}

// is reports whether T is the type Special.
func is[Special, T any]() bool {
	_, ok := any((*T)(nil)).(*Special)
	return ok
}
