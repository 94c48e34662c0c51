package peer

// These tests use a connection belonging to a single goroutine. Two requests are in flight at the
// same time, and a wait is interrupted.

import (
	"errors"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/schema"
)

func TestConn(t *testing.T) {
	n := newNode(t)
	held := make(chan []byte, 1)
	n.handle = func(_ *node, conn net.Conn, req kmsg.Request, id int32) []byte {
		if id == 1 { // delayed until the next request arrives, like a long poll
			held <- answer(id, []byte{0, 1})
			return nil
		}
		select {
		case a := <-held:
			if _, err := conn.Write(a); err != nil {
				t.Error(err)
			}
		default:
		}
		return []byte{byte(id)}
	}
	c, err := newClient(t, Config{ClientID: "me"}).Connect(t.Context(), n.to)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if v, err := c.Version(1, 15); err != nil || v != 15 {
		t.Errorf("version %d, %v", v, err)
	}
	req := kmsg.NewPtrDescribeClusterRequest()
	req.Version = 2
	send := func() {
		t.Helper()
		if err := c.Send(60, 2, time.Minute, func(b []byte) []byte { return schema.AppendMessage(b, req) }); err != nil {
			t.Fatal(err)
		}
	}
	want := func(first byte) {
		t.Helper()
		if b, err := c.Receive(60, 2, time.Minute); err != nil || b[0] != first {
			t.Fatalf("%v, %v", b, err)
		}
	}
	send()
	want(0)
	send()
	time.AfterFunc(time.Millisecond, c.Interrupt)
	if _, err := c.Receive(60, 2, time.Minute); !errors.Is(err, ErrInterrupted) {
		t.Fatalf("%v", err)
	}
	send()
	want(1)
	want(2)
	c.Interrupt()
	if _, err := c.Receive(60, 2, time.Minute); !errors.Is(err, ErrInterrupted) {
		t.Fatalf("an interrupt before the wait: %v", err)
	}
	if _, err := c.Receive(60, 2, time.Millisecond); err == nil {
		t.Fatal("an answer came to nothing")
	}
	c.Close()
	if _, err := c.Receive(60, 2, time.Minute); !errors.Is(err, net.ErrClosed) {
		t.Fatalf("%v", err)
	}
}
