// Package rpc defines the interface between the server, which owns the connections, and the
// handlers in package api.
//
// The server calls the handlers of a connection in the order of its requests. During the call, the
// request's body is still in the connection's buffer. A handler can respond immediately by
// appending the response's body to Response. Alternatively, it can start an asynchronous operation
// and return a *Pending. The connection then continues with its next request. When the Pending is
// complete, its Finish builds the response. Responses are sent in the order of the requests.
package rpc

import (
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/insight/activity"
	"github.com/highwater/highwater/internal/insight/meter"
	"github.com/highwater/highwater/internal/quota/admission"
)

// Request is a single request. It is pooled, so it must not be referenced after the handler has
// returned or, if the handler returned a Pending, after Finish. Body is only valid until the
// handler returns.
type Request struct {
	Key           int16
	Version       int16
	CorrelationID int32
	ClientID      string // memory is reused between requests; "" for null
	HasClientID   bool
	Body          []byte    // everything after the header
	Size          int       // size of the whole frame in bytes, excluding its length field
	Held          int       // bytes of queued.max.request.bytes that are taken until the handler returns
	Needs         [Uses]int // the most bytes that it has passed to Reserve
	Received      time.Time // after the wait for a turn, if there was one
	Now           time.Time // time of the wake-up in which the handler or Finish is called
	Forwarded     bool      // received in an Envelope from a broker
	Conn          *Conn
	Response      Response

	Meter    *meter.API // the counters of this API; nil unless the node serves metrics
	Follower bool       // set by the handler if Meter should count a Fetch as a follower's

	Trace *Trace // nil unless slow requests, or all, are logged

	Notes *activity.Notes // nil unless the request counts for a client

	TimeQuota TimeQuota // nil unless the request's time counts towards a quota
	Uncharged time.Time // start of the work that TimeQuota hasn't charged yet
}

// Conn describes a connection and its client. Only Principal, Token, Node, Software,
// SoftwareVersion, NamesBroker, Hints and OnClose can change, and only between requests.
type Conn struct {
	ID              string // Kafka's connection id, "127.0.0.1:9092-127.0.0.1:50000-0-1"
	Listener        string // listener name
	Controller      bool   // the listener is one of controller.listener.names
	Local           netip.AddrPort
	Remote          netip.AddrPort
	Protocol        string // the listener's security protocol, such as "SASL_SSL"
	Principal       string // "User:alice", or Anonymous
	Token           bool   // the client has logged in with a delegation token
	Node            bool   // a handler has found that the client is another broker
	Software        string // client software name, from ApiVersions
	SoftwareVersion string
	NamesBroker     bool      // the client has said in ApiVersions which broker it means
	Hints           any       // the handlers' state of the hints for this client, or nil
	FirstPurge      time.Time // when Kafka Streams first asked here to delete records after a promotion
	// OnClose, if a handler sets it, is called once after the connection has been closed.
	OnClose func()
	// LogCause, unless it is nil, logs an error of which the client only gets a vague code. It
	// limits its own rate, and any goroutine may call it.
	LogCause func(key int16, cause error)
	// Refusals may be nil.
	Refusals Refusals
	// Reporter may be nil. Handlers use Request.TakeReportTurn.
	Reporter Reporter
	// Converter may be nil. Handlers use Request.Convert.
	Converter Converter
	// MaxConverted is the size at which a Finish with ConversionBytes should stop. 0 is no limit.
	MaxConverted int
	// Budgets may be nil. Handlers use Request.Reserve.
	Budgets Budgets
	// MaxMemory is the most that one decoded request, or one answer, may take. 0 is no limit.
	MaxMemory int
}

// Reporter lets a node build one report at a time, because each may need many megabytes.
type Reporter interface {
	TakeTurn() (turn admission.Turn, now time.Time)
}

// TakeReportTurn waits until no other report is being built, and advances r.Now. The holder must
// only compute.
func (r *Request) TakeReportTurn() admission.Turn {
	if r.Conn.Reporter == nil {
		return admission.Turn{}
	}
	turn, now := r.Conn.Reporter.TakeTurn()
	r.Now = now
	return turn
}

// Converter limits the processors that convert records for old clients.
type Converter interface {
	Convert(class admission.Class, size RecordSize, work func())
}

// RecordSize says how much memory a step of a conversion may need.
type RecordSize int8

// Only one step with LargeRecords runs at a time for each class.
const (
	UsualRecords RecordSize = iota
	LargeRecords
)

// Convert waits for a turn, and runs one step of a conversion. The step must only compute. The
// class is Client for a producer, and Background for a consumer. The wait doesn't count as work.
func (r *Request) Convert(class admission.Class, size RecordSize, work func()) {
	switch converter := r.Conn.Converter; {
	case converter == nil:
		work()
	case r.TimeQuota == nil:
		converter.Convert(class, size, work)
	default:
		asked := r.TimeQuota.Now()
		converter.Convert(class, size, func() {
			r.Uncharged = r.Uncharged.Add(r.TimeQuota.Now().Sub(asked))
			work()
		})
	}
}

// Anonymous is the principal of a client that has neither a certificate nor a login.
const Anonymous = "User:ANONYMOUS"

// Response collects the body of a response: bytes, and ranges of files. The server sends the ranges
// without copying them if possible. The zero value is ready to use.
type Response struct {
	Buf   []byte // append the body here; the server adds the length and header
	Parts []Part // file ranges inserted between the bytes of Buf, in ascending order of At
	None  bool   // send no response (acks=0)
	Close bool   // close the connection after this response, or immediately if None is set
	Reset bool   // with Close and None: send a TCP reset
	// Throttle is how long the connection is muted after the response (KIP-219). The handler has
	// already written it to the body. If a handler sets it and returns a Pending, the connection is
	// muted at once.
	Throttle time.Duration
	// Fail, if not nil, closes the connection without a response, as Kafka does for requests it
	// can't decode. The server logs the error.
	Fail error
}

// Source is a range of a file, in practice a *storage.Slice. The file may be truncated during the
// read. ReadAt and sendfile then return fewer than Len bytes, and the connection must be closed.
type Source interface {
	Len() int
	// Fd returns the open file and the position of the range in it, for sendfile. ok is false if
	// there is no descriptor.
	Fd() (fd uintptr, pos int64, ok bool)
	// ReadAt reads from the range. off is relative to its start.
	ReadAt(p []byte, off int64) (int, error)
	// Release releases the file. The server calls it exactly once, after sending the range or after
	// deciding not to send it.
	Release()
}

// DiskSource is a Source whose disk limits the calls under way. Its ReadAt takes care of that. A
// user of the descriptor needs these methods.
type DiskSource interface {
	// Load waits until n bytes from off on are in the page cache. After an error, they must not be
	// sent. Call it again after any wait for the client.
	Load(off int64, n int) error
	// EnterCall returns a turn for one system call. It must not be held while a socket is full.
	EnterCall() admission.Turn
}

// Part is a file range that precedes Buf[At] in the response.
type Part struct {
	At int // index into Buf
	Source
}

// AppendSource adds a file range at the current end of the response.
func (r *Response) AppendSource(s Source) { r.Parts = append(r.Parts, Part{At: len(r.Buf), Source: s}) }

// Len returns the size of the body in bytes, including file ranges.
func (r *Response) Len() int {
	n := len(r.Buf)
	for i := range r.Parts {
		n += r.Parts[i].Len()
	}
	return n
}

// Handler handles the requests of one API and returns nil if the response is already in the
// request's Response.
type Handler func(*Request) *Pending

// Pending is a response that isn't ready yet. Its creator must set Finish, and also Deadline if the
// wait has a timeout. Call Complete when the result is available. It may be called more than once,
// from any goroutine and with any lock held.
type Pending struct {
	// Deadline is when the wait times out. The zero value means never.
	Deadline time.Time
	// Finish builds the response in r.Response, which is empty again, even if the handler added
	// something. The server calls Finish exactly once, on the goroutine that runs the connection's
	// handlers, when this Pending is the connection's oldest outstanding request. expired is set if
	// the deadline passed before Complete was called. If the connection is closed, the server may
	// call Abandon instead.
	Finish func(r *Request, expired bool)
	// Abandon is called instead of Finish if the connection is closed or the server stops. It may
	// be nil.
	Abandon func()
	// Resume makes the connection wait: no later request is handled until this Pending is complete
	// or its deadline has passed. The server then calls Resume instead of Finish, as if it were the
	// request's handler, even if earlier requests are still outstanding. This preserves the order
	// of requests when one of them must first wait for another node. Request.Body is empty in this
	// case.
	Resume func(r *Request, expired bool) *Pending
	// ConversionBytes is the memory that Finish expects to need for converted records. The server
	// waits until so much is free, and then counts the response until it is sent.
	ConversionBytes int32

	state atomic.Int32
	wake  atomic.Pointer[func()]
}

const (
	waiting int32 = iota
	completed
	expired
)

// Complete signals that Finish can be called. It never blocks.
func (p *Pending) Complete() {
	if p.state.CompareAndSwap(waiting, completed) {
		p.fire()
	}
}

// Expire ends the wait because the deadline has passed. Only the server calls it. It does so early
// for a Fetch or ShareFetch if others wait for the memory of its connection.
func (p *Pending) Expire() {
	if p.state.CompareAndSwap(waiting, expired) {
		p.fire()
	}
}

func (p *Pending) fire() {
	if f := p.wake.Load(); f != nil {
		(*f)()
	}
}

// Done reports whether the wait is over and whether it ended because of the deadline.
func (p *Pending) Done() (done, byDeadline bool) {
	s := p.state.Load()
	return s != waiting, s == expired
}

// OnDone sets the function called when the wait is over. Only the server uses it. If the wait is
// already over, wake is called immediately. wake may be called twice and must not block, because
// the caller of Complete may hold any lock. wake is a pointer to avoid an allocation per call.
func (p *Pending) OnDone(wake *func()) {
	p.wake.Store(wake)
	if done, _ := p.Done(); done {
		(*wake)()
	}
}

// API is one entry of a Table.
type API struct {
	Key      int16
	Name     string // Kafka's name, such as "CreateTopics"
	Min, Max int16  // supported versions
	// The versions from Oldest up to, but without, Current are those that Kafka 4 has dropped. Min
	// is one of the two.
	Oldest, Current int16
	// Advertised is the minimum version in the ApiVersions response. It only differs from Min for
	// Produce, where it is 0.
	Advertised int16
	Flexible   int16 // first flexible version, or -1 if there is none
	Urgent     bool  // under overload, it comes before the reads and writes of clients
	Handle     Handler
}

// Table contains the APIs that a kind of listener supports, by API key. A nil entry means that the
// API is not supported.
type Table struct {
	APIs [MaxKey + 1]*API
}

// MaxKey is the highest API key in Kafka 4.4.
const MaxKey = 94

// Lookup returns the entry for key, or nil.
func (t *Table) Lookup(key int16) *API {
	if key < 0 || key > MaxKey {
		return nil
	}
	return t.APIs[key]
}

// FlexibleRequest reports whether the request header has tagged fields (header version 2).
func (a *API) FlexibleRequest(version int16) bool { return a.Flexible >= 0 && version >= a.Flexible }

// FlexibleResponse reports whether the response header has tagged fields. The header of an
// ApiVersions response never does (KIP-511).
func (a *API) FlexibleResponse(version int16) bool { return a.Key != 18 && a.FlexibleRequest(version) }
