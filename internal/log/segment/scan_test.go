package segment

import (
	"bytes"
	"io"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/record/recordtest"
)

// counted counts the bytes read from a file.
type counted struct {
	io.ReaderAt
	read int64
}

func (c *counted) ReadAt(b []byte, at int64) (int, error) {
	n, err := c.ReaderAt.ReadAt(b, at)
	c.read += int64(n)
	return n, err
}

// TestScanReadsOnce verifies that no byte is read twice, for batches both smaller and larger than
// the read buffer.
func TestScanReadsOnce(t *testing.T) {
	for _, size := range []int{1000, 100_000, ChunkSize, 700_000} {
		data := bytes.Repeat(recordtest.Batch(t, recordtest.Sequenced(7, 0), 1000, strings.Repeat("v", size)), 7)
		c := &counted{ReaderAt: bytes.NewReader(data)}
		scan := ScanBatches(Named(c, "memory"), 0, int64(len(data)))
		batches := 0
		for {
			_, _, ok, err := scan.Next()
			if err != nil {
				t.Fatal(err)
			}
			if !ok {
				break
			}
			batches++
		}
		scan.Close()
		if batches != 7 || c.read != int64(len(data)) {
			t.Errorf("batches of %d bytes: %d of 7, %d bytes of %d were read", size, batches, c.read, int64(len(data)))
		}
	}
}
