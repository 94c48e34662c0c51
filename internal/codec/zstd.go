package codec

import (
	"bytes"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"weak"

	"github.com/klauspost/compress/zstd"
)

const (
	// zstdWhole is the maximum output size decompressed in a single call, which is faster than
	// streaming.
	zstdWhole = 1 << 20
	zstdPiece = 64 << 10
)

// zstdReader is the state of a Reader whose data doesn't fit into zstdWhole.
type zstdReader struct {
	stream *zstd.Decoder
	src    bytes.Reader
	window int   // the largest that stream accepts
	given  int64 // number of bytes that the stream has returned
}

// The options are constant and valid, so NewReader cannot fail.
var (
	zstdWholes = sync.Pool{New: func() any {
		d, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
			zstd.WithDecoderMaxMemory(zstdWhole), zstd.WithDecoderMaxWindow(MaxWindow))
		return d
	}}
	zstdStreams = sync.Pool{New: func() any { return newZstdStream(turnBytes) }}
)

func newZstdStream(window int) *zstd.Decoder {
	d, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
		zstd.WithDecoderMaxMemory(uint64(window)), zstd.WithDecoderMaxWindow(uint64(window)), zstd.WithDecodeBuffersBelow(0))
	return d
}

// spareLarge is the last decoder with a large window, until the collector takes it. Without it,
// each batch would leave a whole window as garbage. A pool would keep one for each processor.
var spareLarge atomic.Pointer[spareDecoder]

type spareDecoder struct {
	decoder weak.Pointer[zstd.Decoder]
	window  int
}

func largeZstdStream(window int) *zstd.Decoder {
	if s := spareLarge.Swap(nil); s != nil && s.window == window {
		if d := s.decoder.Value(); d != nil {
			return d
		}
	}
	return newZstdStream(window)
}

func (z *zstdReader) release() {
	if z.stream == nil {
		return
	}
	z.stream.Reset(nil)
	if z.window > turnBytes {
		spareLarge.Store(&spareDecoder{weak.Make(z.stream), z.window})
	} else {
		zstdStreams.Put(z.stream)
	}
	z.stream = nil
}

func exceedsDecoder(err error) bool {
	return errors.Is(err, zstd.ErrDecoderSizeExceeded) || errors.Is(err, zstd.ErrWindowSizeExceeded)
}

func (r *Reader) moreZstd(dst []byte) ([]byte, error) {
	if r.zstd == nil {
		// Like Java's decoder, accept empty input. The caller will detect that the records are
		// missing.
		if len(r.rest) == 0 {
			return dst, io.EOF
		}
		whole := zstdWholes.Get().(*zstd.Decoder)
		out, err := whole.DecodeAll(r.rest, dst)
		zstdWholes.Put(whole)
		switch {
		case err == nil:
			return out, io.EOF
		case !exceedsDecoder(err):
			return dst, corrupt(Zstd, "%v", err)
		}
		r.zstd = new(zstdReader)
		if err := r.openZstd(turnBytes); err != nil {
			return dst, corrupt(Zstd, "%v", err)
		}
	}
	z := r.zstd
	if cap(dst)-len(dst) < zstdPiece/4 {
		dst = grow(dst, zstdPiece)
	}
	for {
		n, err := z.stream.Read(dst[len(dst):min(cap(dst), len(dst)+zstdPiece)])
		z.given += int64(n)
		dst = dst[:len(dst)+n]
		switch {
		case n > 0:
			// If there was an error, the next call returns it again.
			return dst, nil
		case err == io.EOF:
			return dst, io.EOF
		case err == nil:
			return dst, corrupt(Zstd, "no progress")
		case !exceedsDecoder(err) || z.window == MaxWindow:
			return dst, corrupt(Zstd, "%v", err)
		}
		window := CurrentLimits().Window
		if z.window >= window {
			return dst, ErrWindow
		}
		if err := r.openZstd(window); err != nil {
			return dst, corrupt(Zstd, "%v", err)
		}
	}
}

// openZstd starts over with a decoder for windows up to that size, and skips the output that was
// already returned.
func (r *Reader) openZstd(window int) error {
	z := r.zstd
	z.release()
	if r.turn == &usualTurns { // Readers that wait for the large turn must not hold all others
		r.endTurn()
	}
	r.Reserve(window)
	z.window = window
	if window > turnBytes {
		z.stream = largeZstdStream(window)
	} else {
		z.stream = zstdStreams.Get().(*zstd.Decoder)
	}
	z.src.Reset(r.rest)
	if err := z.stream.Reset(&z.src); err != nil {
		return err
	}
	_, err := io.CopyN(io.Discard, z.stream, z.given)
	return err
}

// zstdWriters contains a pool for each speed of the encoder. Kafka's 22 levels and the negative
// ones are mapped to these speeds.
var zstdWriters [5]sync.Pool

func zstdCompress(dst []byte, level int, src []byte) []byte {
	speed := zstd.EncoderLevelFromZstd(level)
	pool := &zstdWriters[speed]
	z, _ := pool.Get().(*zstd.Encoder)
	if z == nil {
		z, _ = zstd.NewWriter(nil, zstdOptions(level)...)
	}
	dst = z.EncodeAll(src, dst)
	pool.Put(z)
	return dst
}

func zstdOptions(level int) []zstd.EOption {
	return []zstd.EOption{
		zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.EncoderLevelFromZstd(level)), zstd.WithEncoderCRC(false),
		zstd.WithZeroFrames(true), zstd.WithWindowSize(2 << 20), zstd.WithLowerEncoderMem(true),
	}
}
