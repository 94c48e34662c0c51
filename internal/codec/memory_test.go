package codec

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

func withLimits(t *testing.T, l Limits) {
	before := CurrentLimits()
	SetLimits(l)
	t.Cleanup(func() { SetLimits(before) })
}

// repetitive returns data with short and long repetitions, of which the last goes back that far.
func repetitive(size, far int) []byte {
	seed := rand.NewChaCha8([32]byte{})
	r, src := rand.New(seed), make([]byte, 100_000, size+1000)
	_, _ = seed.Read(src)
	for len(src) < size {
		from := len(src) - 1 - r.IntN(1<<r.IntN(17))
		for i := range r.IntN(300) {
			src = append(src, src[from+i])
		}
		src = append(src, byte(r.Uint32()))
	}
	_, _ = seed.Read(src[len(src)-far-1000:][:1000])
	return append(src, src[len(src)-far-1000:][:1000]...)
}

func zstdWithWindow(t *testing.T, window int, src []byte) []byte {
	var out bytes.Buffer
	w, err := zstd.NewWriter(&out, zstd.WithWindowSize(window), zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write(src); errors.Join(err, w.Close()) != nil {
		t.Fatal("compress")
	}
	return out.Bytes()
}

func TestLargeSnappyBlock(t *testing.T) {
	src := repetitive(9<<20, 1<<20)
	block := s2.EncodeSnappyBetter(nil, src)
	if got, err := Decompress(nil, Snappy, block, len(src)); err != nil || !bytes.Equal(got, src) {
		t.Fatalf("%d bytes, %v", len(got), err)
	}
	for _, bad := range [][]byte{block[:len(block)-1], block[:len(block)*9/10], append(slices.Clip(block), 0, 'x')} {
		if _, err := Decompress(nil, Snappy, bad, 2*len(src)); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%d of %d bytes: %v", len(bad), len(block), err)
		}
	}

	block = s2.EncodeSnappy(nil, make([]byte, 32<<20))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	size, err := drain(Snappy, block, func(*Reader) {})
	runtime.ReadMemStats(&after)
	if n := after.TotalAlloc - before.TotalAlloc; err != nil || size != 32<<20 || n > 1<<20 {
		t.Errorf("%d bytes allocated for %d, %v", n, size, err)
	}
}

// FuzzLargeSnappy compares the decoder for large blocks with the library's.
func FuzzLargeSnappy(f *testing.F) {
	f.Add(s2.EncodeSnappy(nil, repetitive(200_000, 70_000)))
	f.Add([]byte{8, 3 << 2, 'a', 'b', 'c', 'd', 1, 4})
	f.Add([]byte{8, 3 << 2, 'a', 'b', 'c', 'd', 1, 5})
	f.Fuzz(func(t *testing.T, block []byte) {
		size, err := s2.DecodedLen(block)
		if err != nil || size == 0 || size > snappyRatio*len(block) || !snappyStrict(block) {
			return
		}
		want, wantErr := s2.Decode(nil, block)
		var r Reader
		var got []byte
		for err = r.openLargeSnappy(block, size); err == nil && len(got) < size; {
			got, err = r.snappy.more(got)
		}
		if (err == nil) != (wantErr == nil) || (err == nil && !bytes.Equal(got, want)) {
			t.Errorf("%d bytes and %v, want %d and %v", len(got), err, len(want), wantErr)
		}
	})
}

// drain reads all output, and calls each after each piece.
func drain(c Type, src []byte, each func(*Reader)) (size int, err error) {
	r, _ := NewReader(c, src)
	defer r.Close()
	for piece := []byte(nil); ; size += len(piece) {
		if piece, err = r.More(piece[:0]); err == io.EOF {
			return size, nil
		} else if err != nil {
			return size, err
		}
		each(r)
	}
}

func TestWindowAboveTheLimit(t *testing.T) {
	withLimits(t, Limits{Window: 16 << 20})
	if _, err := drain(Zstd, zstdWithWindow(t, 32<<20, make([]byte, 3<<20)), func(*Reader) {}); !errors.Is(err, ErrWindow) {
		t.Errorf("zstd: %v", err)
	}
	const size = 17 << 20
	block := s2.EncodeSnappy(nil, make([]byte, size))
	block[0]++                                              // one more byte,
	block = append(block, 3, 0, 0, size>>16&0xff, size>>24) // which is a copy of the first
	if _, err := drain(Snappy, block, func(*Reader) {}); !errors.Is(err, ErrWindow) {
		t.Errorf("snappy: %v", err)
	}
}

func TestReadersTakeTurns(t *testing.T) {
	withLimits(t, Limits{Window: MaxWindow, Turns: 2})
	src := make([]byte, 3<<20)
	f := func(c Type, packed []byte, most int32) {
		t.Helper()
		var inside atomic.Int32
		var all sync.WaitGroup
		for range 8 {
			all.Go(func() {
				size, err := drain(c, packed, func(r *Reader) {
					if c == Zstd && r.zstd.given <= freeBytes {
						return // this much needs only the free window
					}
					if n := inside.Add(1); n > most {
						t.Errorf("%v: %d readers at once, want %d", c, n, most)
					}
					runtime.Gosched()
					inside.Add(-1)
				})
				if size != len(src) || err != nil {
					t.Errorf("%v: %d bytes, %v", c, size, err)
				}
			})
		}
		all.Wait()
	}
	f(Zstd, zstdWithWindow(t, 8<<20, src), 2)
	f(Zstd, zstdWithWindow(t, 16<<20, src), 1)
	f(Snappy, s2.EncodeSnappy(nil, src), 2)
	if usualTurns.inside+largeTurn.inside != 0 {
		t.Error("a turn was not returned")
	}
}

// streamed returns a frame like those of Java's encoder, which names its window but not its size.
func streamed(t testing.TB, window int, src []byte) []byte {
	var out bytes.Buffer
	w, err := zstd.NewWriter(&out, zstd.WithWindowSize(window), zstd.WithEncoderConcurrency(1), zstd.WithEncoderCRC(false))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write(src); errors.Join(err, w.Flush(), w.Close()) != nil {
		t.Fatal("compress")
	}
	return out.Bytes()
}

// inLargeBlocks returns an lz4 frame like those of Go's clients, whose blocks may have 4 MiB.
func inLargeBlocks(t *testing.T, src []byte) []byte {
	var out bytes.Buffer
	w := lz4.NewWriter(&out)
	if _, err := w.Write(src); errors.Join(err, w.Close()) != nil {
		t.Fatal("compress")
	}
	return out.Bytes()
}

// What a header allows costs nothing. Only output that needs the memory takes a turn.
func TestOnlyLargeOutputTakesATurn(t *testing.T) {
	withLimits(t, Limits{Window: 16 << 20, Turns: 2})
	f := func(name string, c Type, packed, want []byte, wantTurn bool) {
		t.Helper()
		turn := false
		if _, err := drain(c, packed, func(r *Reader) { turn = turn || r.turn != nil }); err != nil || turn != wantTurn {
			t.Errorf("%s, %d bytes: took a turn: %t, %v", name, len(want), turn, err)
		}
		if got, err := Decompress(nil, c, packed, len(want)); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: %d of %d bytes, %v", name, len(got), len(want), err)
		}
	}
	large := repetitive(3<<20, 5<<19)
	copy(large[len(large)-50_000:], large) // a repetition that no free window reaches
	for _, src := range [][]byte{large[:100], large[:1<<20], large[:freeBytes], large} {
		isLarge := len(src) > freeBytes
		for _, c := range compressed {
			packed, _ := Compress(nil, c, DefaultLevel, src)
			f(c.String(), c, packed, src, false)
		}
		f("Java's default level", Zstd, streamed(t, 2<<20, src), src, false)
		f("a high level", Zstd, streamed(t, 8<<20, src), src, isLarge)
		f("an ultra level", Zstd, streamed(t, 16<<20, src), src, isLarge)
		oneCall, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
		f("a frame with its size", Zstd, oneCall.EncodeAll(src, nil), src, isLarge)
		f("large lz4 blocks", LZ4, inLargeBlocks(t, src), src, isLarge)
		f("one snappy block", Snappy, s2.EncodeSnappy(nil, src), src, isLarge)
	}
	small := streamed(t, 8<<20, large[:100])
	f("two frames", Zstd, slices.Concat(small, small), slices.Concat(large[:100], large[:100]), true)
	small[zstdWindowAt] = 17 << 3
	f("a window above the limit", Zstd, small, large[:100], false)
	small[zstdWindowAt]++
	if _, err := Decompress(nil, Zstd, small, 100); err == nil {
		t.Error("a window above Kafka's limit was accepted")
	}
}

func TestWaiterGivesUpItsTurnAndWindow(t *testing.T) {
	withLimits(t, Limits{Window: MaxWindow, Turns: 1})
	src := repetitive(3<<20, 1<<20)
	packed := streamed(t, 8<<20, src)
	holder, _ := NewReader(None, nil)
	holder.Reserve(turnBytes + 1)
	waiter, _ := NewReader(Zstd, packed)
	defer waiter.Close()
	var got []byte
	var err error
	for waiter.turn == nil && err == nil {
		got, err = waiter.More(got)
	}
	synctest.Test(t, func(t *testing.T) {
		go waiter.Reserve(turnBytes + 1)
		synctest.Wait()
		if usualTurns.inside != 0 || waiter.zstd.stream != nil {
			t.Errorf("the waiter has %d turns, and a window: %t", usualTurns.inside, waiter.zstd.stream != nil)
		}
		holder.Close()
	})
	for err == nil {
		got, err = waiter.More(got)
	}
	if err != io.EOF || !bytes.Equal(got, src) {
		t.Errorf("%d of %d bytes, %v", len(got), len(src), err)
	}
}

func TestTurnsComeInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g gate
		var order []int
		pass := func(i int) {
			g.enter(1)
			order = append(order, i)
			g.leave()
		}
		g.enter(1)
		for i := range 5 {
			go pass(i)
			synctest.Wait()
		}
		g.leave()
		pass(5)
		synctest.Wait()
		if !slices.IsSorted(order) {
			t.Error(order)
		}
	})
}
