package zkclient

import (
	"encoding/binary"
	"fmt"
	"io"
	"time"

	"github.com/highwater/highwater/internal/duration"
)

// A frame is a length and that many bytes. All numbers are big-endian. Strings and byte arrays
// begin with their length, which is -1 for null. Except for the first frame in each direction, a
// request begins with an xid and an opcode, and a response with the xid, a zxid and an error code.

const (
	maxHandshake = 64 << 10 // a guess: Kerberos tokens have a few kilobytes
	maxRequest   = 4 << 20  // Kafka's jute.maxbuffer. A server's default is 1 MiB.
	maxResponse  = 64 << 20 // the names of 250,000 topics of the greatest length
)

const (
	opCreate      = 1
	opDelete      = 2
	opExists      = 3
	opGetData     = 4
	opSetData     = 5
	opSync        = 9
	opGetChildren = 12 // the variant that returns a stat
	opCheck       = 13
	opMulti       = 14
	opSASL        = 102
	opError       = -1

	pingXid = -2

	codeAuthFailed = -115
	codeNeedsLogin = -124

	statSize = 68
)

// readFrame returns the next frame, with its length.
func readFrame(r io.Reader, limit uint32) ([]byte, error) {
	var length [4]byte
	if _, err := io.ReadFull(r, length[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(length[:])
	if n > limit {
		return nil, fmt.Errorf("%w: it announces %d bytes, and the limit is %d", errMalformed, n, limit)
	}
	frame := make([]byte, 4+n)
	_, err := io.ReadFull(r, frame[copy(frame, length[:]):])
	return frame, err
}

// frameOf returns a frame with some numbers and a byte array.
func frameOf(numbers []int32, data []byte) []byte {
	frame := binary.BigEndian.AppendUint32(nil, uint32(4*len(numbers)+4+len(data)))
	for _, n := range numbers {
		frame = binary.BigEndian.AppendUint32(frame, uint32(n))
	}
	return append(binary.BigEndian.AppendUint32(frame, uint32(len(data))), data...)
}

// connectRequest asks for a new session. The version, the last zxid (64 bits), the session's id
// (64 bits) and its password are zero.
func connectRequest(timeout time.Duration) []byte {
	return frameOf([]int32{0, 0, 0, duration.WireMillis(timeout), 0, 0}, make([]byte, 16))
}

// parseConnectResponse returns the timeout of the session.
func parseConnectResponse(frame []byte) (time.Duration, error) {
	f := fields{rest: frame[4:]}
	version, timeout, idHigh, idLow := f.number(), f.number(), f.number(), f.number()
	f.bytes() // the password
	if f.short || version != 0 {
		return 0, errMalformed
	}
	if timeout <= 0 || idHigh|idLow == 0 {
		return 0, errHungUp
	}
	return time.Duration(timeout) * time.Millisecond, nil
}

func saslRequest(token []byte) []byte { return frameOf([]int32{0, opSASL}, token) }

func parseSASLResponse(frame []byte) (token []byte, err error) {
	f := fields{rest: frame[4:]}
	switch _, code := f.header(); code {
	case 0:
	case codeAuthFailed, codeNeedsLogin:
		return nil, errCredentials
	default:
		return nil, fmt.Errorf("ZooKeeper's error %d", code)
	}
	token = f.bytes()
	if f.short {
		return nil, errMalformed
	}
	return token, nil
}

// checkResponse returns an error unless a frame answers a request, and contains all that its
// lengths and counts announce. The library allocates by these, and panics on some short frames.
func checkResponse(frame []byte, opcodeOf func(xid int32) (int32, bool)) error {
	f := fields{rest: frame[4:]}
	xid, code := f.header()
	opcode, ok := opcodeOf(xid)
	switch {
	case f.short || (!ok && xid != pingXid):
		return errMalformed
	case code == codeNeedsLogin:
		return errNeedsLogin
	case code != 0:
	case opcode == opMulti:
		for !f.short {
			kind, done := f.number(), f.take(1)
			f.number() // the error code
			if f.short || done[0] != 0 {
				break
			}
			f.result(kind)
		}
	default:
		f.result(opcode)
	}
	if f.short {
		return errMalformed
	}
	return nil
}

// fields reads a frame. After its end it returns zeros.
type fields struct {
	rest  []byte
	short bool
}

func (f *fields) take(n int32) (b []byte) {
	f.short = f.short || n < 0 || int(n) > len(f.rest)
	if !f.short {
		b, f.rest = f.rest[:n], f.rest[n:]
	}
	return b
}

func (f *fields) number() int32 {
	b := f.take(4)
	if !f.short {
		return int32(binary.BigEndian.Uint32(b))
	}
	return 0
}

func (f *fields) bytes() []byte { return f.take(max(f.number(), 0)) }

func (f *fields) header() (xid, code int32) {
	xid = f.number()
	f.take(8) // the zxid
	return xid, f.number()
}

// result skips the result of an operation.
func (f *fields) result(opcode int32) {
	switch opcode {
	case opError:
		f.number()
	case opCreate, opSync:
		f.take(f.number())
	case opGetData:
		f.bytes()
		f.take(statSize)
	case opGetChildren:
		for n := uint32(f.number()); n > 0 && !f.short; n-- {
			f.take(f.number())
		}
		f.take(statSize)
	case opExists, opSetData:
		f.take(statSize)
	}
}
