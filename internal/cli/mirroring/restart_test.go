package mirroring

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/must"
)

// TestRestartNeedsFewFetches guards the start of a session. With a round trip for each partition,
// a large flow between regions would not start within admin.timeout.ms.
func TestRestartNeedsFewFetches(t *testing.T) {
	const partitions = 100
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	proxy, err := net.Listen("tcp", "127.0.0.1:0")
	must.Succeed(t, err)
	t.Cleanup(func() { proxy.Close() })
	b := newBedWith(t, []string{"advertised.listeners=PLAINTEXT://" + proxy.Addr().String()}, "emit.checkpoints.enabled=false")
	var fetches atomic.Int64
	wg.Go(func() {
		for c, err := proxy.Accept(); err == nil; c, err = proxy.Accept() {
			wg.Go(func() { countFetches(c, b.b.Addr, &fetches) })
		}
	})
	_, err = b.a.admin.CreateTopic(t.Context(), partitions, 1, nil, "wide")
	must.Succeed(t, err)
	var records []*kgo.Record
	for i := range 10 * partitions {
		records = append(records, &kgo.Record{Topic: "wide", Key: fmt.Append(nil, i)})
	}
	must.Succeed(t, b.a.client.ProduceSync(t.Context(), records...).FirstErr())
	b.a.put("wide", "needs the second pass", strings.Repeat("v", 100<<10))
	b.a.put("wide", "needs its own fetch", strings.Repeat("v", 500<<10))
	stop := b.copied()
	b.await(b.command("status"), fmt.Sprintf("A->B %d 0 ", partitions+1))
	stop()
	fetches.Store(0)
	b.a.produce("t", 1, 1)
	b.start()
	b.awaitEnd("A.t", 11)
	if n := fetches.Load(); n > partitions/4 || strings.Contains(b.logged(), "gap in the") || strings.Contains(b.logged(), "could not copy a") {
		t.Errorf("%d fetches from the target:\n%s", n, b.logged())
	}
}

// countFetches forwards a connection until one side ends it.
func countFetches(client net.Conn, addr string, fetches *atomic.Int64) {
	defer client.Close()
	broker, err := net.Dial("tcp", addr)
	if err != nil {
		return
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	defer broker.Close()
	wg.Go(func() {
		_, _ = io.Copy(client, broker) // the client reports a failure
		client.Close()
	})
	for err == nil {
		var head struct {
			Size int32
			Key  kmsg.Key
		}
		if binary.Read(io.TeeReader(client, broker), binary.BigEndian, &head) != nil {
			return
		}
		if head.Key == kmsg.Fetch {
			fetches.Add(1)
		}
		_, err = io.CopyN(broker, client, int64(head.Size-2))
	}
}
