package tiered

import (
	"context"
	"errors"
	"io"

	"github.com/highwater/highwater/internal/kafka"
)

// Store keeps segments in remote storage. It has the job of Kafka's RemoteStorageManager. Its
// methods may be called concurrently, and return soon after their context has ended. A call that
// returned an error may still take effect later.
type Store interface {
	// Copy uploads a segment durably, and returns its custom metadata or nil.
	Copy(ctx context.Context, s *Segment, u Upload) ([]byte, error)
	// Read fills into with the bytes of the segment file from a position on. The range lies within
	// s.Size.
	Read(ctx context.Context, s *Segment, position int64, into []byte) error
	// Part returns one of the small files. A transaction index that was never uploaded is empty.
	Part(ctx context.Context, s *Segment, p Part) ([]byte, error)
	// Verify asks the store, and no cache, whether it has all objects of a segment in their full
	// length. Any error other than ErrMissing and ErrUnreadable leaves that open.
	Verify(ctx context.Context, s *Segment) error
	// Delete removes all objects of a segment. It succeeds if they don't exist.
	Delete(ctx context.Context, s *Segment) error
	// ReadHeartbeat returns ErrMissing if WriteHeartbeat was never called for a cluster's broker.
	ReadHeartbeat(ctx context.Context, cluster string, broker kafka.BrokerID) (Heartbeat, error)
	WriteHeartbeat(ctx context.Context, cluster string, broker kafka.BrokerID, h Heartbeat) error
}

// ErrMissing means that the store has answered, and an object doesn't exist.
var ErrMissing = errors.New("the object does not exist")

// ErrUnreadable means that the store has answered, and this broker can't use a segment's objects.
var ErrUnreadable = errors.New("the object can't be used")

// ErrDamaged means that the store has returned bytes of a segment that fail their check.
var ErrDamaged = errors.New("damaged")

// ErrRefused means that the store works, but doesn't say whether it has a segment.
var ErrRefused = errors.New("refused")

// ErrOtherPrefix means that a deletion has left a segment's objects, because they may belong to the
// cluster from which this one's disks were copied.
var ErrOtherPrefix = errors.New("the objects were uploaded with another rsm.config.key.prefix; delete them yourself if no other cluster uses them")

// Upload is the content of a segment.
type Upload struct {
	Log   io.ReaderAt   // the segment file
	Parts [Parts][]byte // the transaction index is nil if the segment has none
}

// Part is one of the small files that go with a segment.
type Part int

// The parts, each in the format of Kafka's local file.
const (
	OffsetIndex Part = iota
	TimeIndex
	ProducerSnapshot
	EpochHistory
	TransactionIndex
	Parts // their number
)
