package raftloop

import (
	"fmt"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// A follower refuses damaged data and asks for it again. If the leader didn't check what it sends,
// one flipped bit on its disk would keep followers from ever catching up. So a leader that finds
// damage ends, and a voter with a good copy takes over.

// checkBatches verifies the result of reading the log at offset. The metadata log has no gaps,
// which protects the base offsets: the checksums don't cover them.
func checkBatches(buf []byte, offset kafka.Offset) error {
	for first := true; first || len(buf) > 0; first = false {
		b, rest, err := record.Next(buf)
		if err == nil && b != nil {
			err = b.Check()
		}
		switch {
		case err != nil:
			return fmt.Errorf("the batch at offset %d is damaged: %w", offset, err)
		case b == nil:
			return fmt.Errorf("the batch at offset %d is incomplete", offset)
		case b.BaseOffset() != offset && !(first && b.BaseOffset() < offset && offset <= b.LastOffset()):
			return fmt.Errorf("the batch at offset %d is damaged: its base offset is %d", offset, b.BaseOffset())
		}
		buf, offset = rest, b.NextOffset()
	}
	return nil
}

// snapshotCursor is the first batch of a snapshot that was not verified for the newest download.
type snapshotCursor struct {
	id   kafka.OffsetAndEpoch
	pos  int64
	next kafka.Offset
}

// check verifies the batches that begin in a piece of a snapshot. Verifying a large file at once
// would take too long.
func (c *snapshotCursor) check(f vfs.File, size int64, piece *raft.SnapshotRead) error {
	if piece.Position == 0 {
		*c = snapshotCursor{id: piece.ID}
	}
	if c.id != piece.ID || c.pos < piece.Position {
		return nil // the piece belongs to an older download
	}
	s := SnapshotReader{file: f, size: size, pos: c.pos, next: c.next}
	for s.pos < min(size, piece.Position+int64(piece.MaxBytes)) {
		if _, err := s.nextBatch(); err != nil {
			return &SnapshotError{f.Name(), err}
		}
	}
	c.pos, c.next = s.pos, s.next
	return nil
}

// replaceable reports whether another voter could lead. The only voter goes on despite damage: its
// memory has the only good copy, and its next snapshot saves that.
func (r *Replica) replaceable() bool { return r.Status().Voters.Len() > 1 }
