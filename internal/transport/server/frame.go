package server

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/highwater/highwater/internal/transport/rpc"
)

// header is a decoded request header.
type header struct {
	key, version  int16
	correlationID int32
	clientID      []byte // points into the frame; nil for null
	body          []byte
}

var (
	errShortHeader = errors.New("truncated request header")
	errManyTags    = errors.New("more than 10000 tagged fields in request header")
	errVarint      = errors.New("varint in request header is too long")
)

// maxTags is the maximum number of tagged fields, as in Kafka.
const maxTags = 10000

// parseFixed parses the API key, version and correlation id.
func (h *header) parseFixed(frame []byte) error {
	if len(frame) < 8 {
		return errShortHeader
	}
	h.key = int16(binary.BigEndian.Uint16(frame))
	h.version = int16(binary.BigEndian.Uint16(frame[2:]))
	h.correlationID = int32(binary.BigEndian.Uint32(frame[4:]))
	return nil
}

// parseRest parses the client id. The client id has a two-byte length in both header versions. In
// version 2, parseRest also skips the tagged fields, none of which are defined yet.
func (h *header) parseRest(frame []byte, flexible bool) error {
	b := frame[8:]
	if len(b) < 2 {
		return errShortHeader
	}
	n := int(int16(binary.BigEndian.Uint16(b)))
	b = b[2:]
	h.clientID = nil
	if n >= 0 { // like Kafka, treat every negative length as null
		if n > len(b) {
			return errShortHeader
		}
		h.clientID, b = b[:n:n], b[n:]
	}
	if flexible {
		var err error
		if b, err = skipTags(b); err != nil {
			return err
		}
	}
	h.body = b
	return nil
}

func skipTags(b []byte) ([]byte, error) {
	n, b, err := uvarint(b)
	if err != nil {
		return nil, err
	}
	if n > maxTags {
		return nil, errManyTags
	}
	for ; n > 0; n-- {
		var size uint32
		if _, b, err = uvarint(b); err != nil {
			return nil, err
		}
		if size, b, err = uvarint(b); err != nil {
			return nil, err
		}
		if uint64(size) > uint64(len(b)) {
			return nil, errShortHeader
		}
		b = b[size:]
	}
	return b, nil
}

// uvarint parses an unsigned varint of at most five bytes. Like Kafka, it discards bits beyond 32.
func uvarint(b []byte) (uint32, []byte, error) {
	var v uint32
	for i := 0; i < 5; i++ {
		if i == len(b) {
			return 0, nil, errShortHeader
		}
		c := b[i]
		v |= uint32(c&0x7f) << (7 * i)
		if c < 0x80 {
			return v, b[i+1:], nil
		}
	}
	return 0, nil, errVarint
}

// checkSize checks the frame size in the first four bytes, as Kafka does. It is called before any
// memory is allocated for the frame.
func checkSize(size int32, max int32) error {
	switch {
	case size < 0:
		return fmt.Errorf("invalid receive (size = %d)", size)
	case size > max && size>>16 == 0x1603: // the start of a TLS handshake
		return fmt.Errorf("invalid receive (size = %d larger than %d): the client uses TLS, but the listener does not", size, max)
	case size > max:
		return fmt.Errorf("invalid receive (size = %d larger than %d)", size, max)
	}
	return nil
}

// route finds the API of a request. Like Kafka, the server closes the connection if the listener
// doesn't support the API or the version. Only ApiVersions is accepted in any version, because the
// response tells a newer client which versions it can use (KIP-511).
func route(t *rpc.Table, h *header) (*rpc.API, error) {
	a := t.Lookup(h.key)
	if a == nil {
		return nil, fmt.Errorf("received request api key %d which is not enabled", h.key)
	}
	if (h.version < a.Min || h.version > a.Max) && h.key != apiVersionsKey {
		return nil, fmt.Errorf("received request for api %s with version %d which is not supported; %s", a.Name, h.version, versionRemedy(a, h.version))
	}
	return a, nil
}

const apiVersionsKey = 18
