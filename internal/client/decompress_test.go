package client

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/record/recordtest"
)

// A large batch comes out whole, and uses up its round.
func TestBudget(t *testing.T) {
	recordtest.SmallMemory(t)
	e := recordtest.Entry{Value: make([]byte, 3<<20)}
	want := recordtest.Packing{Magic: 2}.Pack(t, 0, e).Payload()
	for c := codec.Gzip; c <= codec.Zstd; c++ {
		b := FetchBudget{Share: 2 << 20}
		src := recordtest.Packing{Magic: 2, Codec: c}.Pack(t, 0, e).Payload()
		for range 2 {
			if got, err := b.Decompress(src, kgo.CompressionCodecType(c)); err != nil || string(got) != string(want) {
				t.Errorf("%v: %d bytes, %v", c, len(got), err)
			}
			if _, err := b.Decompress(src, kgo.CompressionCodecType(c)); !errors.Is(err, ErrOverBudget) {
				t.Errorf("%v: the second batch gives %v", c, err)
			}
			backoff := b.Backoff(func(int) time.Duration { return time.Second })
			if first, second := backoff(1), backoff(1); first != 0 || second != time.Second {
				t.Errorf("%v: the pauses after a refusal are %v and %v", c, first, second)
			}
			b.Reset(0)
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
		f("ours", Decompressor)
		f("franz-go", kgo.DefaultDecompressor())
	}
}
