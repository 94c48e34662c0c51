package peer

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/wait"
)

// roleCall is a call whose node the test can replace.
type roleCall struct {
	replaced atomic.Bool
	reviews  atomic.Int64
	result   chan error
}

func sendToRole(c *Client, to Endpoint, repeatable bool, timeout time.Duration) *roleCall {
	k := &roleCall{result: make(chan error, 1)}
	role := Role{Repeatable: repeatable, Replaced: func() bool {
		k.reviews.Add(1)
		return k.replaced.Load()
	}}
	c.SendToRole(to, role, kmsg.NewPtrDescribeClusterRequest(), Range{}, timeout, func(_ kmsg.Response, err error) { k.result <- err })
	return k
}

func (k *roleCall) expect(t *testing.T, want error) {
	t.Helper()
	if err := <-k.result; !errors.Is(err, want) {
		t.Fatalf("got %v, want %v", err, want)
	}
}

func (k *roleCall) expectWaiting(t *testing.T) {
	t.Helper()
	enough := k.reviews.Load() + 2
	wait.Until(t, "two reviews", func() bool { return k.reviews.Load() >= enough || len(k.result) > 0 })
	if len(k.result) > 0 {
		t.Fatalf("the call ended: %v", <-k.result)
	}
}

// frozenSocket loses the requests that are written once it is frozen.
type frozenSocket struct {
	net.Conn
	frozen, reset atomic.Bool
	full          bool // such writes block
	lost, closed  chan struct{}
}

func (s *frozenSocket) Write(b []byte) (int, error) {
	if !s.frozen.Load() {
		return s.Conn.Write(b)
	}
	s.lost <- struct{}{}
	if s.full {
		<-s.closed
		return 0, net.ErrClosed
	}
	return len(b), nil
}

func (s *frozenSocket) SetLinger(seconds int) error {
	s.reset.Store(seconds == 0)
	return nil
}

func (s *frozenSocket) Close() error {
	close(s.closed)
	return s.Conn.Close()
}

// frozenClient returns a client whose first connection has frozen. Later ones work.
func frozenClient(t *testing.T, full bool) (*Client, Endpoint, *frozenSocket) {
	t.Helper()
	n, s := newNode(t), &frozenSocket{full: full, lost: make(chan struct{}, 2), closed: make(chan struct{})}
	c := newClient(t, Config{Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil || s.frozen.Load() {
			return conn, err
		}
		s.Conn = conn
		return s, nil
	}})
	sendToRole(c, n.to, true, wait.Patience).expect(t, nil)
	s.frozen.Store(true)
	return c, n.to, s
}

func TestReplacedWhileConnecting(t *testing.T) {
	c := newClient(t, Config{ConnectTimeout: wait.Patience, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}})
	first, second := sendToRole(c, Endpoint{}, false, wait.Patience), sendToRole(c, Endpoint{}, false, wait.Patience)
	second.replaced.Store(true)
	second.expect(t, ErrReplaced)
	first.expectWaiting(t)
}

func TestReplacedWhileWriting(t *testing.T) {
	c, to, socket := frozenClient(t, true)
	blocked := sendToRole(c, to, true, wait.Patience)
	<-socket.lost
	queued := sendToRole(c, to, true, wait.Patience)
	blocked.replaced.Store(true)
	blocked.expect(t, ErrReplaced)
	if !socket.reset.Load() {
		t.Error("TCP may still deliver the first attempt")
	}
	queued.expect(t, nil)
}

func TestReplacedInFlight(t *testing.T) {
	for _, repeatable := range []bool{true, false} {
		c, to, socket := frozenClient(t, false)
		first := sendToRole(c, to, true, wait.Patience)
		<-socket.lost
		second := sendToRole(c, to, repeatable, wait.Patience)
		<-socket.lost
		first.replaced.Store(true)
		first.expectWaiting(t)
		second.replaced.Store(true)
		if !repeatable {
			first.expectWaiting(t)
			continue
		}
		first.expect(t, ErrReplaced)
		second.expect(t, ErrReplaced)
		sendToRole(c, to, true, wait.Patience).expect(t, nil)
	}
}

func TestTimeoutResets(t *testing.T) {
	c, to, socket := frozenClient(t, false)
	for len(socket.lost) == 0 { // a call may time out before it is sent
		sendToRole(c, to, true, 10*time.Millisecond).expect(t, ErrTimeout)
	}
	if !socket.reset.Load() {
		t.Error("TCP may still deliver the request")
	}
}
