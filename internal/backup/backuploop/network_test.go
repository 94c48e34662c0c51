package backuploop

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// Requests to a broker that doesn't answer each have a connection, and end with the context.
func TestWaitingRequests(t *testing.T) {
	broker, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must.Succeed(t, err)
	defer broker.Close()
	must.Succeed(t, broker.SetDeadline(time.Now().Add(wait.Patience)))
	login, err := NewLogin(map[string]string{"socket.connection.setup.timeout.ms": "3600000"}, nil)
	must.Succeed(t, err)
	ctx, stop := context.WithCancel(t.Context())
	n, results := NewNetwork(ctx, login, ""), make(chan error)
	defer n.Close()
	for range 3 {
		go func() {
			_, err := n.Request(broker.Addr().String(), kmsg.NewPtrFetchRequest(), time.Hour)
			results <- err
		}()
		conn, err := broker.Accept()
		must.Succeed(t, err)
		defer conn.Close()
	}
	stop()
	for range 3 {
		if err := <-results; !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
	}
}
