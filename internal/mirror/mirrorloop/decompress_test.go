package mirrorloop

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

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
			got, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{}, &kmsg.FetchResponseTopicPartition{RecordBatches: b}, decompressor, nil)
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

// BenchmarkDecompress compares the decompressor with that of franz-go, which has no useful limit.
func BenchmarkDecompress(b *testing.B) {
	var src []byte
	for r := rand.New(rand.NewPCG(1, 2)); len(src) < 100<<10; {
		src = fmt.Appendf(src, `{"level":"INFO","trace":"%016x","message":"order %d accepted","amount":%d}`, r.Uint64(), r.IntN(1e6), r.IntN(1000))
	}
	for c := codec.Gzip; c <= codec.Zstd; c++ {
		packed, _ := codec.Compress(nil, c, codec.DefaultLevel, src)
		f := func(name string, d kgo.Decompressor) {
			b.Run(fmt.Sprintf("%v/%s", c, name), func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					if _, err := d.Decompress(packed, kgo.CompressionCodecType(c)); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
		f("ours", decompressor)
		f("franz-go", kgo.DefaultDecompressor())
	}
}
