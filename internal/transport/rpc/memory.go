package rpc

import "time"

// Use is a kind of memory that a request needs beside its frame. Each has a budget.
type Use int

// A request reserves them in this order, so no two requests can wait for each other.
const (
	Decoded Use = iota // the request's structs, and the work on each of its entries
	Answer             // an answer that can be far larger than its request
	Uses
)

// free is what a request may need without a share of the budget. The values are guesses that spare
// the requests of ordinary producers and consumers.
var free = [Uses]int{Decoded: 512 << 10, Answer: 256 << 10}

// Budgets hands out the shares of a connection.
type Budgets interface {
	// Reserve waits for a share, and returns the time afterwards. It fails if the connection has
	// been closed.
	Reserve(use Use, bytes int) (now time.Time, err error)
}

// Reserve waits until the request may use so much memory. The server takes it back when the
// response has been sent. A request gets one share of each use, so later calls don't wait. If
// Reserve returns false, it has set Response.Fail.
//
// Only a handler or a Resume may reserve, and it must not hold a lock. The wait doesn't count as
// work.
func (r *Request) Reserve(use Use, bytes int) bool {
	r.Needs[use] = max(r.Needs[use], bytes)
	return bytes <= free[use] || r.reserve(use, bytes)
}

func (r *Request) reserve(use Use, bytes int) bool {
	if r.Conn == nil || r.Conn.Budgets == nil {
		return true
	}
	if r.TimeQuota != nil {
		asked := r.TimeQuota.Now()
		defer func() { r.Uncharged = r.Uncharged.Add(r.TimeQuota.Now().Sub(asked)) }()
	}
	r.Now, r.Response.Fail = r.Conn.Budgets.Reserve(use, bytes)
	return r.Response.Fail == nil
}

// Piece is a Source in memory. A large response consists of pieces, so that it is never copied as
// it grows.
type Piece struct{ Bytes []byte }

// Len implements Source.
func (p *Piece) Len() int { return len(p.Bytes) }

// Fd implements Source.
func (*Piece) Fd() (fd uintptr, pos int64, ok bool) { return 0, 0, false }

// ReadAt implements Source.
func (p *Piece) ReadAt(b []byte, off int64) (int, error) { return copy(b, p.Bytes[off:]), nil }

// Release implements Source.
func (p *Piece) Release() { p.Bytes = nil }

// InMemory returns the size of the body without its ranges of files.
func (r *Response) InMemory() int {
	n := len(r.Buf)
	for i := range r.Parts {
		if p, ok := r.Parts[i].Source.(*Piece); ok {
			n += p.Len()
		}
	}
	return n
}

// Joined returns a body without ranges of files, in one slice.
func (r *Response) Joined() []byte {
	if len(r.Parts) == 0 {
		return r.Buf
	}
	body, at := make([]byte, 0, r.Len()), 0
	for _, p := range r.Parts {
		body = append(append(body, r.Buf[at:p.At]...), p.Source.(*Piece).Bytes...)
		at = p.At
	}
	return append(body, r.Buf[at:]...)
}
