package server

import (
	"encoding/binary"
	"errors"
	"syscall"
	"time"

	"github.com/highwater/highwater/internal/transport/rpc"
)

// responseHeader returns the number of bytes that precede the body of a response.
func responseHeader(s *slot) int {
	if s.api.FlexibleResponse(s.req.Version) {
		return 9
	}
	return 8
}

// headroom is the minimum space in out for the body of a response built in place.
const headroom = 1 << 10

// makeRoom points the request's Response.Buf at the position in out where the response's body
// belongs, after its header. If the body fits, it never has to be copied. If it doesn't, append
// allocates new memory for the handler, and put copies the body.
func (c *conn) makeRoom(s *slot) error {
	h := responseHeader(s)
	want := h + max(headroom, c.large)
	if c.out != nil && len(c.out.b)-c.n < want {
		if err := c.flush(); err != nil {
			return err
		}
	}
	if c.out == nil {
		c.out = getBuffer(max(want, window))
	}
	at := c.n + h
	s.req.Response.Buf = c.out.b[at:at]
	return nil
}

// put adds the response of s to out. If the response is large or contains file ranges, put sends
// it.
func (c *conn) put(s *slot) error {
	c.answered(s)
	c.traceResponse(s)
	resp := &s.req.Response
	if c.shares.any() && c.head == nil { // s is the newest request
		c.holdResponse(resp)
		defer c.releaseShares()
	}
	switch {
	case resp.Fail != nil:
		release(resp.Parts)
		return &refusal{resp.Fail}
	case resp.None:
		release(resp.Parts)
	default:
		if err := c.putResponse(s); err != nil {
			c.traceSent(false)
			return err
		}
	}
	c.throttle(s)
	if resp.Reset {
		return errReset
	} else if resp.Close {
		return errAskedFor
	}
	return nil
}

func (c *conn) putResponse(s *slot) error {
	resp, h := &s.req.Response, responseHeader(s)
	body := resp.Buf
	if len(body) > 0 && c.out != nil && c.n+h < len(c.out.b) && &body[0] == &c.out.b[c.n+h] {
		if c.large > 0 {
			c.large -= c.large >> 6 // gradually expect smaller responses again
		}
		if len(resp.Parts) == 0 {
			c.header(s, h, len(body))
			c.n += h + len(body)
			return nil
		}
		// The file ranges must be inserted between these bytes, so move the bytes out of the way
		// first.
		s.buf = append(s.buf[:0], body...)
		body = s.buf
	} else {
		c.large = max(c.large, min(len(body), inPlace))
		if cap(body) > cap(s.buf) {
			s.buf = body[:0] // keep frees it if it is large
		}
	}
	parts := resp.Parts
	if len(parts) > 0 || len(body) > gather {
		c.narrow() // the client may be slow to take this response
	}
	resp.Parts = nil
	err := c.putPieces(s, h, body, parts)
	resp.Parts = parts[:0]
	return err
}

// putPieces sends the header and the body, with file ranges inserted in their positions.
func (c *conn) putPieces(s *slot, h int, body []byte, parts []rpc.Part) error {
	n := len(body)
	for i := range parts {
		n += parts[i].Len()
	}
	if err := c.space(h); err != nil {
		release(parts)
		return err
	}
	c.header(s, h, n)
	c.n += h
	from := 0
	for i := range parts {
		p := &parts[i]
		err := c.putBytes(body[from:p.At])
		from = p.At
		if err == nil {
			err = c.putRange(p)
		}
		if err != nil {
			release(parts[i:])
			return err
		}
		p.Release()
	}
	return c.putBytes(body[from:])
}

// release releases ranges that will not be sent.
func release(parts []rpc.Part) {
	for i := range parts {
		parts[i].Release()
	}
}

// header writes the length and the response header at the end of out.
func (c *conn) header(s *slot, h, body int) {
	b := c.out.b[c.n:]
	binary.BigEndian.PutUint32(b, uint32(h-4+body))
	binary.BigEndian.PutUint32(b[4:], uint32(s.req.CorrelationID))
	if h == 9 {
		b[8] = 0 // no tagged fields
	}
}

// putRaw adds a response without a response header.
func (c *conn) putRaw(b []byte) error {
	if err := c.space(4); err != nil {
		return err
	}
	binary.BigEndian.PutUint32(c.out.b[c.n:], uint32(len(b)))
	c.n += 4
	return c.putBytes(b)
}

// space ensures that n more bytes fit in out.
func (c *conn) space(n int) error {
	if c.out != nil && len(c.out.b)-c.n >= n {
		return nil
	}
	if c.n > 0 {
		if err := c.writeOut(true); err != nil {
			return err
		}
	}
	if c.out != nil && len(c.out.b) < n {
		c.out.put()
		c.out = nil
	}
	if c.out == nil {
		c.out = getBuffer(max(n, window))
	}
	return nil
}

// putBytes adds b to out. Large data is written directly instead of being copied, except for its
// end. The end must remain for flush, because its write tells the kernel that nothing follows.
func (c *conn) putBytes(b []byte) error {
	if len(b) == 0 {
		return nil
	}
	if len(b) > gather {
		if err := c.writeOut(true); err != nil {
			return err
		}
		if err := c.write(b[:len(b)-headroom], true); err != nil {
			return err
		}
		b = b[len(b)-headroom:]
	}
	if err := c.space(len(b)); err != nil {
		return err
	}
	c.n += copy(c.out.b[c.n:], b)
	return nil
}

// remoteChunk replaces chunk for records from remote storage. They are always copied, and each
// client that pauses keeps this much memory.
const remoteChunk = 64 << 10

// putRange sends a file range. Large ranges go from the page cache to the socket without being
// copied, if the file and the connection support it. Otherwise putRange reads the range into out.
func (c *conn) putRange(p *rpc.Part) error {
	size := p.Len()
	var off int64
	if c.raw != nil && size >= copyRange {
		if fd, pos, ok := p.Fd(); ok {
			if err := c.writeOut(true); err != nil {
				return err
			}
			var err error
			off, err = c.sendfile(p.Source, fd, pos)
			c.l.metrics.FileBytesOut.Add(off)
			// sendfile(2) advises copying after these errors. They may only concern this file
			// system.
			if !errors.Is(err, syscall.EINVAL) && !errors.Is(err, errors.ErrUnsupported) {
				return err
			}
			if !c.s.copiesFiles.Swap(true) {
				c.s.log.Warn("sendfile is not supported for a log file; copying records instead, which takes more CPU time", "error", err)
			}
		}
	}
	step := chunk
	if s, ok := p.Source.(interface{ Remote() bool }); ok && s.Remote() {
		step = remoteChunk
	}
	for left := size - int(off); left > 0; {
		n := min(left, step)
		if err := c.space(n); err != nil {
			return err
		}
		got, err := p.ReadAt(c.out.b[c.n:c.n+n], off)
		if got < n {
			if err == nil {
				err = errShortFile
			}
			return &fileError{err}
		}
		c.n += n
		off += int64(n)
		left -= n
	}
	return nil
}

// fileError is the reason why a range could not be read: the file was too short, or the disk
// failed.
type fileError struct{ err error }

func (f *fileError) Error() string { return "read file range: " + f.err.Error() }

func (f *fileError) Unwrap() []error { return []error{errShortFile, f.err} }

// flush writes everything in out and returns its memory to the pool.
func (c *conn) flush() error {
	if c.out == nil {
		return nil
	}
	var err error
	if c.n > 0 {
		c.l.metrics.Flushes.Add(1)
		err = c.writeOut(false)
	}
	c.traceSent(err == nil)
	c.out.put()
	c.out = nil
	return err
}

// writeOut writes everything in out but keeps its memory. more is set if the rest of a response
// follows.
func (c *conn) writeOut(more bool) error {
	if c.n == 0 {
		return nil
	}
	b := c.out.b[:c.n]
	c.n = 0
	return c.write(b, more)
}

func (c *conn) write(b []byte, more bool) error {
	if r := c.progress; r != nil { // the next request now waits for its client, not for the broker
		r.begun.Add(-1)
		defer r.begun.Add(1)
	}
	if c.timed > 0 {
		defer c.sentSince(time.Now())
	}
	if c.cork != nil {
		return c.writeWrapped(b)
	}
	c.awaitClient()
	defer c.holder.end()
	if c.raw != nil {
		return c.raw.Write(b, more)
	}
	n, err := c.nc.Write(b)
	c.sent(n)
	return err
}

// loadStep is how much of a range is loaded at a time. More could leave the page cache again before
// a slow client has taken it.
const loadStep = 1 << 20

// sendfile sends a source that begins at pos in the file fd.
func (c *conn) sendfile(source rpc.Source, fd uintptr, pos int64) (sent int64, err error) {
	if c.timed > 0 {
		defer c.sentSince(time.Now())
	}
	disk, _ := source.(rpc.DiskSource)
	for size := int64(source.Len()); sent < size && err == nil; {
		n := min(size-sent, loadStep)
		if disk != nil {
			if err := disk.Load(sent, int(n)); err != nil {
				return sent, &fileError{err}
			}
		}
		c.awaitClient()
		n, err = c.raw.Sendfile(disk, fd, pos, sent, int(n))
		c.holder.end()
		sent += n
	}
	return sent, err
}

// sent counts bytes that were sent. While a peer is still receiving parts of a large response, its
// connection is not idle.
func (c *conn) sent(n int) {
	c.bytesOut += int64(n)
	c.countMoved(n)
	c.lastSent = c.now
	if n >= window {
		c.active.Store(stamp(time.Now()))
	}
}
