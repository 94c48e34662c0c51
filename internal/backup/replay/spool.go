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

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/kafka"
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
// The file has a frame for each call of the reader's function. Each chunk is encrypted with a key
// that only this process has. So the disk gets no readable record, and damage is noticed.
type spool struct {
	contents Contents
	runtime  backup.Runtime
	file     SpoolFile // nil after a failure
	failed   func(error)
	cipher   cipher.AEAD
	ends     []int64 // of the frames, after a 0
	whole    bool    // the file has all chunks

	logs    []*backup.Log
	numbers map[*backup.Log]uint32
	buffers [framesAtOnce][]byte
}

const (
	// framesAtOnce lets the disk work beside the reader's function.
	framesAtOnce = 3
	// chunkHeader is the size of a log's number and a length, which precede each chunk in a frame.
	chunkHeader = 4 + 8
)

// WithSpool returns contents that read the store only once. Their Read takes no offsets.
// failed gets the error if the file can't be written.
func WithSpool(c Contents, rt backup.Runtime, file SpoolFile, failed func(error)) Contents {
	key := make([]byte, 16)
	rand.Read(key)
	block, _ := aes.NewCipher(key)    // the size is valid
	sealer, _ := cipher.NewGCM(block) // and so is the cipher
	return &spool{contents: c, runtime: rt, file: file, failed: failed, cipher: sealer, ends: []int64{0}, numbers: map[*backup.Log]uint32{}}
}

func (s *spool) Read(ctx context.Context, _ func(*backup.Log) kafka.Offset, each func([]archive.Chunk) error) error {
	switch {
	case s.whole:
		return s.readFile(ctx, each)
	case s.file == nil:
		return s.contents.Read(ctx, nil, each)
	}
	writes := backup.NewQueue(s.runtime, framesAtOnce)
	err := s.contents.Read(ctx, nil, func(chunks []archive.Chunk) error {
		if writes.Err() == nil {
			s.write(writes, chunks)
		}
		return each(chunks)
	})
	unwritten := writes.Wait()
	if unwritten != nil {
		s.failed(unwritten)
	}
	s.whole = unwritten == nil && err == nil
	if !s.whole {
		_ = s.file.Truncate(0) // the space is free at the end in any case
		s.file = nil
	}
	return err
}

// nonceAt returns the nonce of a chunk. No position of the file is written twice.
func nonceAt(position int64) []byte {
	return binary.BigEndian.AppendUint64(make([]byte, 4, 12), uint64(position))
}

func (s *spool) write(writes *backup.Queue, chunks []archive.Chunk) {
	number := len(s.ends) - 1
	begin, frame := s.ends[number], s.buffers[number%framesAtOnce][:0]
	for _, c := range chunks {
		if _, known := s.numbers[c.Log]; !known {
			s.numbers[c.Log], s.logs = uint32(len(s.logs)), append(s.logs, c.Log)
		}
		size, nonce := len(c.Batches)+s.cipher.Overhead(), nonceAt(begin+int64(len(frame)))
		header := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(nil, s.numbers[c.Log]), uint64(size))
		frame = s.cipher.Seal(slices.Grow(append(frame, header...), size), nonce, c.Batches, header)
	}
	s.ends, s.buffers[number%framesAtOnce] = append(s.ends, begin+int64(len(frame))), frame
	var err error
	writes.Add(func() { _, err = s.file.WriteAt(frame, begin) }, func() error { return err })
}

func (s *spool) readFile(ctx context.Context, each func([]archive.Chunk) error) error {
	reads := backup.NewQueue(s.runtime, framesAtOnce)
	for number := range len(s.ends) - 1 {
		var chunks []archive.Chunk
		var err error
		reads.Add(func() { chunks, err = s.readFrame(number) }, func() error {
			if err != nil {
				return fmt.Errorf("read the temporary file: %w", err)
			}
			if err := ctx.Err(); err != nil {
				return err
			}
			return each(chunks)
		})
	}
	return reads.Wait()
}

func (s *spool) readFrame(number int) (chunks []archive.Chunk, _ error) {
	position, end, buffer := s.ends[number], s.ends[number+1], &s.buffers[number%framesAtOnce]
	*buffer = slices.Grow((*buffer)[:0], int(end-position))[:end-position]
	if _, err := s.file.ReadAt(*buffer, position); err != nil {
		return nil, err
	}
	for rest := *buffer; len(rest) > 0; {
		header := rest[:chunkHeader]
		sealed := rest[chunkHeader:][:min(binary.BigEndian.Uint64(header[4:]), uint64(len(rest)-chunkHeader))]
		batches, err := s.cipher.Open(sealed[:0], nonceAt(position), sealed, header)
		if err != nil {
			return nil, err
		}
		chunks = append(chunks, archive.Chunk{Log: s.logs[binary.BigEndian.Uint32(header)], Batches: slices.Clip(batches)})
		position, rest = position+int64(chunkHeader+len(sealed)), rest[chunkHeader+len(sealed):]
	}
	return chunks, nil
}
