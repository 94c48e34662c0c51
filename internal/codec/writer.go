package codec

import (
	"bytes"
	"fmt"
	"io"
	"math/bits"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
)

// Writer compresses data that is too large to be in memory at once. The result is a single stream
// with the framing of Compress, because not all clients read several in a row.
type Writer struct {
	t      Type
	level  int
	out    bytes.Buffer
	stream io.WriteCloser // for gzip and zstd
}

// NewWriter returns a Writer. level is as for Compress. If the data comes from a compressed
// original, which a Reader has open, the Writer looks as far back for repetitions as that does,
// within the Limits. Otherwise original is nil.
func NewWriter(t Type, level int, original []byte) (w *Writer, err error) {
	if level, err = actualLevel(t, level); err != nil {
		return nil, err
	}
	w = &Writer{t: t, level: level}
	switch t {
	case None:
	case Gzip:
		w.stream, err = gzip.NewWriterLevel(&w.out, level)
	case Snappy:
		w.out.WriteString(xerialHeader)
	case LZ4:
		w.out.Write(lz4Header[:])
	case Zstd:
		w.stream, err = zstd.NewWriter(&w.out, append(zstdOptions(level), zstdWindowLike(original)...)...)
	default:
		err = fmt.Errorf("unknown compression type id: %d", int8(t))
	}
	return w, err
}

// zstdWindowLike returns the options for the window of other data, if that is a large one. The turn
// of its Reader covers the memory. The encoder takes twice the window, because with less it would
// move the whole window for each block.
func zstdWindowLike(original []byte) []zstd.EOption {
	var h zstd.Header
	if h.Decode(original) != nil {
		return nil
	}
	window := h.WindowSize
	if h.SingleSegment {
		window = h.FrameContentSize
	}
	window = min(window, uint64(CurrentLimits().Held/2), MaxWindow)
	if window < 2*freeBytes {
		return nil
	}
	return []zstd.EOption{zstd.WithWindowSize(1 << (bits.Len64(window) - 1)), zstd.WithLowerEncoderMem(false)}
}

// Add compresses the next piece. Pieces should be large, because each one ends a block.
func (w *Writer) Add(p []byte) (err error) {
	switch w.t {
	case None:
		w.out.Write(p)
	case Snappy:
		w.out.Write(snappyChunks(w.out.AvailableBuffer(), p))
	case LZ4:
		w.out.Write(lz4Blocks(w.out.AvailableBuffer(), w.level, p))
	default:
		_, err = w.stream.Write(p)
	}
	return err
}

// Len returns the size of the output so far.
func (w *Writer) Len() int { return w.out.Len() }

// Finish ends the stream and returns it.
func (w *Writer) Finish() (_ []byte, err error) {
	if w.stream != nil {
		err = w.stream.Close()
	} else if w.t == LZ4 {
		w.out.WriteString(lz4EndMark)
	}
	return w.out.Bytes(), err
}
