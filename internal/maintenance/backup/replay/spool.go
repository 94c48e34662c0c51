package replay

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/backup"
	"github.com/highwater/highwater/internal/maintenance/backup/archive"
)

// SpoolFile is an empty temporary file.
type SpoolFile interface {
	io.WriterAt
	io.ReaderAt
	Truncate(size int64) error
}

// spool keeps what its first Read gets in a file, so that the later ones need no store. If the file
// can't be written, they read the store again.
//
// The file has a frame for each call of the reader's function. A frame is encrypted with a key that
// only this process has. So the disk gets no readable record, and damage is noticed.
type spool struct {
	contents Contents
	file     SpoolFile // nil after a failure
	cipher   cipher.AEAD
	ends     []int64 // of the frames, after a 0
	whole    bool    // the file has all chunks

	logs    []*backup.Log
	numbers map[*backup.Log]uint32
	buffer  []byte
}

// chunkHeader is the size of a log's number and a length, which precede each chunk in a frame.
const chunkHeader = 4 + 8

// WithSpool returns contents that read the store only once. Their Read takes no offsets.
func WithSpool(c Contents, file SpoolFile) Contents {
	key := make([]byte, 16)
	rand.Read(key)
	block, _ := aes.NewCipher(key)                   // the size is valid
	sealer, _ := cipher.NewGCMWithRandomNonce(block) // and so is the cipher
	return &spool{contents: c, file: file, cipher: sealer, numbers: map[*backup.Log]uint32{}}
}

func (s *spool) Read(ctx context.Context, _ func(*backup.Log) kafka.Offset, each func([]archive.Chunk) error) error {
	if s.whole {
		return s.readFile(ctx, each)
	}
	s.ends = []int64{0}
	err := s.contents.Read(ctx, nil, func(chunks []archive.Chunk) error {
		if s.file != nil && s.write(chunks) != nil {
			_ = s.file.Truncate(0) // the space is free at the end in any case
			s.file = nil
		}
		return each(chunks)
	})
	s.whole = err == nil && s.file != nil
	return err
}

func (s *spool) write(chunks []archive.Chunk) error {
	b := s.buffer[:0]
	for _, c := range chunks {
		if _, known := s.numbers[c.Log]; !known {
			s.numbers[c.Log], s.logs = uint32(len(s.logs)), append(s.logs, c.Log)
		}
		b = binary.BigEndian.AppendUint32(b, s.numbers[c.Log])
		b = append(binary.BigEndian.AppendUint64(b, uint64(len(c.Batches))), c.Batches...)
	}
	b = slices.Grow(b, s.cipher.Overhead())
	begin := s.ends[len(s.ends)-1]
	s.buffer = s.cipher.Seal(b[:0], nil, b, placeOf(begin))
	s.ends = append(s.ends, begin+int64(len(s.buffer)))
	_, err := s.file.WriteAt(s.buffer, begin)
	return err
}

// placeOf ties a frame to its position.
func placeOf(position int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(position)) }

func (s *spool) readFile(ctx context.Context, each func([]archive.Chunk) error) error {
	for i, end := range s.ends[1:] {
		if err := ctx.Err(); err != nil {
			return err
		}
		chunks, err := s.readFrame(s.ends[i], end)
		if err != nil {
			return fmt.Errorf("read the temporary file: %w", err)
		}
		if err := each(chunks); err != nil {
			return err
		}
	}
	return nil
}

func (s *spool) readFrame(begin, end int64) (chunks []archive.Chunk, _ error) {
	s.buffer = slices.Grow(s.buffer[:0], int(end-begin))[:end-begin]
	if _, err := s.file.ReadAt(s.buffer, begin); err != nil {
		return nil, err
	}
	b, err := s.cipher.Open(s.buffer[:0], nil, s.buffer, placeOf(begin))
	for len(b) > 0 {
		log, size := s.logs[binary.BigEndian.Uint32(b)], binary.BigEndian.Uint64(b[4:])
		b = b[chunkHeader:]
		chunks, b = append(chunks, archive.Chunk{Log: log, Batches: b[:size:size]}), b[size:]
	}
	return chunks, err
}
