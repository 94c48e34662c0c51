package codec

import (
	"bytes"
	"io"
	"sync"

	"github.com/klauspost/compress/gzip"
)

type gzipReader struct {
	src bytes.Reader
	z   gzip.Reader
}

var gzipReaders = sync.Pool{New: func() any { return new(gzipReader) }}

func (g *gzipReader) release() {
	g.src.Reset(nil)
	gzipReaders.Put(g)
}

// gzipPiece is the space to reserve for output if dst is nearly full, namely the size of deflate's
// window.
const gzipPiece = 32 << 10

// gzipMinMember is the size of a member's header and trailer. If no more than that is left, Java
// doesn't look for another member.
const gzipMinMember = 18

func (r *Reader) moreGzip(dst []byte) ([]byte, error) {
	if r.gzip == nil {
		r.gzip = gzipReaders.Get().(*gzipReader)
		r.gzip.src.Reset(r.rest)
		if err := r.gzip.z.Reset(&r.gzip.src); err != nil {
			return dst, corrupt(Gzip, "%v", err)
		}
		r.gzip.z.Multistream(false)
	}
	g := r.gzip
	if cap(dst)-len(dst) < gzipPiece/4 {
		dst = grow(dst, gzipPiece)
	}
	for empty := 0; ; empty++ {
		n, err := g.z.Read(dst[len(dst):cap(dst)])
		dst = dst[:len(dst)+n]
		switch {
		case err == nil && n > 0:
			return dst, nil
		case err == nil && empty < 100:
			continue
		case err == nil:
			return dst, corrupt(Gzip, "no progress")
		case err != io.EOF:
			return dst, corrupt(Gzip, "%v", err)
		}
		// A member has ended. Like Java, continue with the next one if there is enough data left,
		// and ignore trailing data that isn't a member.
		if g.src.Len() <= gzipMinMember || g.z.Reset(&g.src) != nil {
			return dst, io.EOF
		}
		g.z.Multistream(false)
		if n > 0 {
			return dst, nil
		}
		empty = 0
	}
}

// gzipWriters contains a pool for each level from -1 onward.
var gzipWriters [11]sync.Pool

func gzipCompress(dst []byte, level int, src []byte) ([]byte, error) {
	pool := &gzipWriters[level+1]
	out := bytes.NewBuffer(dst)
	z, _ := pool.Get().(*gzip.Writer)
	if z == nil {
		var err error
		if z, err = gzip.NewWriterLevel(out, level); err != nil {
			return dst, err
		}
	} else {
		z.Reset(out)
	}
	_, err := z.Write(src)
	cerr := z.Close()
	if err == nil {
		err = cerr
	}
	if err != nil {
		return dst, err
	}
	z.Reset(nil)
	pool.Put(z)
	return out.Bytes(), nil
}
