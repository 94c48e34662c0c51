package mirrorloop

import (
	"context"
	"errors"
	"net"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/client/clientconf"
	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/mirror"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
)

// A batch that is too large for the memory pauses its partition, and isn't taken for damage.
func TestBatchTooLargeForMemory(t *testing.T) {
	recordtest.SmallMemory(t)
	f := func(p recordtest.Packing, b record.Batch, records int) {
		t.Helper()
		recordtest.Bounded(t, p.String(), func() {
			got, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{}, &kmsg.FetchResponseTopicPartition{RecordBatches: b}, client.Decompressor, nil)
			paused := record.ExceedsMemory(got.Err) && mirror.FetchFailed(ownError(got.Err)) == mirror.PauseRefused
			if len(got.Records) != records || paused != (records == 0) {
				t.Errorf("%v: %d records, %v", p, len(got.Records), got.Err)
			}
		})
	}
	for _, p := range recordtest.Packings {
		f(p, p.Pack(t, 0, make([]recordtest.Entry, 5000)...), 5000)
		if p.Magic == 2 || p.Codec == codec.LZ4 {
			f(p, p.Pack(t, 0, make([]recordtest.Entry, 100_000)...), 0)
			f(p, p.Bomb(t, 0), 0)
		}
	}
}

// Nothing is decompressed while a round is written that takes much of the memory.
func TestLargeRoundIsAlone(t *testing.T) {
	recordtest.SmallMemory(t)
	consumer, err := kgo.NewClient(kgo.Dialer(func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }))
	if err != nil {
		t.Fatal(err)
	}
	defer consumer.Close()
	f := func(size int, meanwhile error) {
		t.Helper()
		b := &budget{FetchBudget: client.FetchBudget{Share: 1000}}
		src := recordtest.Packing{Magic: 2, Codec: codec.Zstd}.Pack(t, 0, recordtest.Entry{Value: make([]byte, size)}).Payload()
		expect := func(want error) {
			t.Helper()
			if _, err := b.Decompress(src, kgo.CodecZstd); !errors.Is(err, want) {
				t.Errorf("%d bytes: got %v, want %v", size, err, want)
			}
		}
		expect(nil)
		b.nextRound(consumer, []*chunk{{weight: int64(size)}})
		expect(meanwhile)
		b.endRound()
		if meanwhile != nil {
			expect(nil)
		}
	}
	f(1<<20, nil)
	f(3<<20, client.ErrOverBudget)
}

// Fetches grow only until a round has half of its share. From a small start, a copy over a long
// distance would keep a fraction of its speed.
func TestFirstFetchHasFullSize(t *testing.T) {
	conf, err := clientconf.New(clientconf.Consumer, map[string]string{"bootstrap.servers": "unused:1", "fetch.max.bytes": "30000000"})
	if err != nil {
		t.Fatal(err)
	}
	consumer, err := kgo.NewClient(append(new(budget).Configure(conf), kgo.Dialer(func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }))...)
	if err != nil {
		t.Fatal(err)
	}
	defer consumer.Close()
	if got := consumer.OptValue(kgo.FetchMaxBytes); got != int32(30_000_000) {
		t.Errorf("the first fetch has %v bytes", got)
	}
}
