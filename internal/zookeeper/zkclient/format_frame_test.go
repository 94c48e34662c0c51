package zkclient

import (
	"bytes"
	"errors"
	"testing"
)

var noStat = make([]byte, statSize)

// responses contains the body of a response for each request.
var responses = map[int32][]byte{
	opSync:        encode("/"),
	opExists:      noStat,
	opGetData:     encode(-1, noStat),
	opGetChildren: encode(2, "a", "bc", noStat),
	opMulti:       encode(opCreate, false, 0, "/a", opSetData, false, 0, noStat, opCheck, false, 0, opError, false, -2, -2, endOfMulti),
}

func check(opcode int32, response []byte) error {
	return checkResponse(encode(string(response)), func(xid int32) (int32, bool) { return opcode, xid == 1 })
}

func TestCheckResponse(t *testing.T) {
	for opcode, body := range responses {
		response := encode(1, int64(0), 0, body)
		for n := range len(response) + 1 {
			if err := check(opcode, response[:n]); (err == nil) != (n == len(response)) {
				t.Errorf("opcode %d, %d of %d bytes: %v", opcode, n, len(response), err)
			}
		}
	}
	if check(opGetChildren, encode(1, int64(0), 0, -1, noStat)) == nil || check(opSync, encode(2, int64(0), 0, "/")) == nil {
		t.Error("a negative count or an unknown xid has passed")
	}
	if err := check(0, encode(pingXid, int64(0), 0)); err != nil {
		t.Errorf("a ping: %v", err)
	}
	if _, err := readFrame(bytes.NewReader([]byte("HTTP/1.1 400")), maxResponse); !errors.Is(err, errMalformed) {
		t.Errorf("another protocol: %v", err)
	}
}

func FuzzResponse(f *testing.F) {
	for opcode, body := range responses {
		f.Add(opcode, encode(1, int64(0), 0, body))
	}
	f.Fuzz(func(t *testing.T, opcode int32, response []byte) {
		_ = check(opcode, response)
		_, _ = parseSASLResponse(encode(string(response)))
		if timeout, err := parseConnectResponse(encode(string(response))); err == nil && timeout <= 0 {
			t.Errorf("a session with the timeout %v", timeout)
		}
	})
}
