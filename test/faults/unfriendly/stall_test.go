//go:build integration

package unfriendly

import (
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/wait"
)

// maxStalled limits the test's sockets. Most of the older ones have lost their broker anyway.
const maxStalled = 1000

// stalledConn is a connection that the test uses up to some point, and then leaves open.
type stalledConn struct {
	socket net.Conn
	secure *tls.Conn
}

// stall leaves a connection to a broker behind at each point at which a client can stop.
func (w *world) stall(addr string) {
	large := encode(&kmsg.MetadataRequest{Version: 8, Topics: slices.Repeat([]kmsg.MetadataRequestTopic{{Topic: new(strings.Repeat("x", 200))}}, 500)})
	fetch := &kmsg.FetchRequest{Version: 8, ReplicaID: -1, MaxBytes: 1 << 20, SessionEpoch: -1, Topics: []kmsg.FetchRequestTopic{{Topic: libraries[0]}}}
	for p := range int32(partitions) {
		fetch.Topics[0].Partitions = append(fetch.Topics[0].Partitions, kmsg.FetchRequestTopicPartition{Partition: p, PartitionMaxBytes: 1 << 20})
	}
	// The responses must be larger than the sockets' buffers.
	unread := slices.Concat(encode(fetch), slices.Repeat(large, 10))
	for point, reach := range map[string]func(c *stalledConn) error{
		"before the handshake":  func(*stalledConn) error { return nil },
		"inside the handshake":  func(c *stalledConn) error { return send(c.socket, []byte{22, 3, 1}) },
		"inside the login":      (*stalledConn).beginLogin,
		"inside a request":      func(c *stalledConn) error { return errors.Join(c.login(), send(c.secure, large[:len(large)-1])) },
		"after a large request": func(c *stalledConn) error { return errors.Join(c.login(), c.exchange(large, nil)) },
		"without reading":       func(c *stalledConn) error { return errors.Join(c.login(), c.flood(unread)) },
	} {
		wait.For(w.t, "a connection that stalls "+point, func() error {
			socket, err := net.Dial("tcp", addr)
			if err != nil {
				return err
			}
			c := &stalledConn{socket, tls.Client(socket, w.clientTLS())}
			w.stalled = append(w.stalled, c)
			return errors.Join(socket.SetDeadline(time.Now().Add(wait.Patience)), reach(c))
		})
		w.counts["stalled connection"]++
	}
	w.closeStalled(maxStalled)
}

// closeStalled closes all but the newest connections.
func (w *world) closeStalled(keep int) {
	for ; len(w.stalled) > keep; w.stalled = w.stalled[1:] {
		w.stalled[0].socket.Close()
	}
}

func encode(req kmsg.Request) []byte { return kmsg.NewRequestFormatter().AppendRequest(nil, req, 1) }

func send(conn net.Conn, data []byte) error {
	_, err := conn.Write(data)
	return err
}

// flood sends requests until the broker has them all, or stops reading.
func (c *stalledConn) flood(requests []byte) error {
	err := errors.Join(c.socket.(*net.TCPConn).SetReadBuffer(4096), c.socket.SetDeadline(time.Now().Add(time.Second)), send(c.secure, requests))
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return nil
	}
	return err
}

// exchange sends a request without tagged fields, and decodes the response unless resp is nil.
func (c *stalledConn) exchange(request []byte, resp kmsg.Response) error {
	var size uint32
	if err := errors.Join(send(c.secure, request), binary.Read(c.secure, binary.BigEndian, &size)); err != nil {
		return err
	}
	body := make([]byte, size)
	if _, err := io.ReadFull(c.secure, body); err != nil || resp == nil {
		return err
	}
	return resp.ReadFrom(body[4:])
}

func (c *stalledConn) beginLogin() error {
	return c.exchange(encode(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"}), nil)
}

func (c *stalledConn) login() error {
	var resp kmsg.SASLAuthenticateResponse
	err := errors.Join(c.beginLogin(), c.exchange(encode(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00app\x00" + password)}), &resp))
	return errors.Join(err, kerr.ErrorForCode(resp.ErrorCode))
}
