package repair

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// Answer is a replica's response to a fetch.
type Answer struct {
	Err           error
	HighWatermark kafka.Offset
	Batches       []Batch      // up to the first one that is damaged or incomplete
	Damaged       bool         // a damaged batch follows them
	Next          kafka.Offset // the base offset of an incomplete batch after them, or -1
	// Resume, if it is above the requested offset, is where the damage ends or the log starts. It
	// is NoEnd beyond the end of the log.
	Resume kafka.Offset
	// GapEnd, if it is above the requested offset, is the log end of a follower that has no batch
	// from that offset on. Kafka gives an empty answer there instead.
	GapEnd kafka.Offset
}

// Batch is a batch with the right checksum.
type Batch struct {
	First, Last   kafka.Offset
	Epoch         kafka.LeaderEpoch
	Full          bool // it has a record for each of its offsets
	Transactional bool
	Digest        uint64 // see record.Batch.Digest
	Bytes         []byte
	Body          int // the position after the checksum, from which that covers the batch
}

// ErrUncommitted says that a replica's next batch can't be used before it is committed.
var ErrUncommitted = errors.New("has not committed")

// read returns the usable batches of a replica from offset on, and why the one after them is not.
// Without batches there is always an error.
func (r *Replicas) read(id kafka.BrokerID, offset kafka.Offset) ([]Batch, error) {
	a := r.fetchBatch(id, offset)
	return r.usable(id, &a, offset)
}

// fetchBatch is like Fetch, but also finds the batch inside which DeleteRecords has put the
// replica's log start. The replica still has all of that batch.
func (r *Replicas) fetchBatch(id kafka.BrokerID, offset kafka.Offset) Answer {
	a := r.Fetch(id, offset)
	if !errors.Is(a.Err, kerr.OffsetOutOfRange) {
		return a
	}
	start, err := r.StartOf(id)
	if err != nil {
		return Answer{Err: err}
	}
	a.Resume = NoEnd
	if start > offset {
		first := r.Fetch(id, start)
		hasOffset := len(first.Batches) > 0 && first.Batches[0].First <= offset
		if first.Err != nil || hasOffset {
			first.Resume = max(first.Resume, start)
			return first
		}
		a.Resume = start
	}
	return a
}

func (r *Replicas) usable(id kafka.BrokerID, a *Answer, offset kafka.Offset) ([]Batch, error) {
	switch {
	case errors.Is(a.Err, kerr.CorruptMessage), a.Err == nil && a.Damaged && len(a.Batches) == 0:
		return nil, lacks(id, "is damaged at offset %d", offset)
	case errors.Is(a.Err, kerr.OffsetOutOfRange):
		return nil, lacks(id, "doesn't have offset %d", offset)
	case a.Err != nil:
		return nil, &failedFetch{id, a.Err}
	case len(a.Batches) == 0:
		// A follower that could never copy the damaged batch ends right before it.
		if errors.Is(r.Fetch(id, offset+1).Err, kerr.OffsetOutOfRange) {
			return nil, lacks(id, "ends before offset %d", offset)
		}
		// A leader's log can end with a gap, until it appends again.
		theirs, _, err := r.BorderOf(id)
		if gap, _ := theirs.NextGivenUp(offset); err == nil && gap.Contains(offset) {
			a.Resume = gap.End
			return nil, lacks(id, "has given up offset %d", offset)
		}
		return nil, fmt.Errorf("%s %w offset %d", Name(id), ErrUncommitted, offset)
	}
	for i := range a.Batches {
		if err := r.refuse(id, a, i, offset); err != nil {
			return a.Batches[:i], err
		}
	}
	if a.Damaged {
		return a.Batches, lacks(id, "is damaged after offset %d", a.Batches[len(a.Batches)-1].Last)
	}
	return a.Batches, nil
}

// refuse returns why batch i of an answer must not be used, or nil. The other replica may be
// damaged without knowing it, also in the fields that no checksum covers.
func (r *Replicas) refuse(id kafka.BrokerID, a *Answer, i int, offset kafka.Offset) error {
	b, next := a.Batches[i], a.Next
	if i+1 < len(a.Batches) {
		next = a.Batches[i+1].First
	}
	confirmed := i > 0 && a.Batches[i-1].Last+1 == b.First
	overlapsPrevious := i > 0 && b.First <= a.Batches[i-1].Last
	mayHaveMoved := !confirmed && next >= 0 && next <= b.Last
	if b.Last < offset || overlapsPrevious || mayHaveMoved {
		return lacks(id, "has batches out of order at offset %d", offset)
	}
	own, ok := r.EpochAt(b.Last)
	if same := r.TakesUncommitted() && ok && b.Epoch == own; !same && b.Last >= a.HighWatermark {
		return fmt.Errorf("%s %w offset %d", Name(id), ErrUncommitted, b.Last)
	}
	if r.contradictsEpochs(b) {
		return final{&otherEpoch{id, b, own}}
	}
	if r.planned.Doubt.rulesOut(b) {
		return lacks(id, "has other records at offset %d", r.planned.Doubt.Offset)
	}
	return nil
}

// final is an answer which shows that a replica has no good copy. Asking again won't help soon.
type final struct{ error }

func (f final) Unwrap() error { return f.error }

// failedFetch is an error that says nothing about a replica's records, such as a timeout.
type failedFetch struct {
	id  kafka.BrokerID
	err error
}

func (e *failedFetch) Error() string { return fmt.Sprintf("%s: %v", Name(e.id), e.err) }
func (e *failedFetch) Unwrap() error { return e.err }

// otherEpoch is the answer of a replica whose batch contradicts this log's leader epochs.
type otherEpoch struct {
	id    kafka.BrokerID
	batch Batch
	own   kafka.LeaderEpoch
}

func (e *otherEpoch) Error() string {
	return fmt.Sprintf("%s has leader epoch %d at offset %d, not %d", Name(e.id), e.batch.Epoch, e.batch.Last, e.own)
}

func lacks(id kafka.BrokerID, format string, args ...any) error {
	return final{fmt.Errorf("%s %s", Name(id), fmt.Sprintf(format, args...))}
}

// IsFinal reports whether an error shows that a replica has no good copy. After any other error,
// that is unknown.
func IsFinal(err error) bool {
	_, ok := err.(final)
	return ok
}

func allFinal(answers []error) bool {
	return !slices.ContainsFunc(answers, func(err error) bool { return !IsFinal(err) })
}

// joined puts the answers of all replicas on one line.
func joined(answers []error) error {
	if len(answers) == 0 {
		return errors.New("there is no other replica")
	}
	var texts []string
	for _, err := range answers {
		texts = append(texts, err.Error())
	}
	return errors.New(strings.Join(texts, "; "))
}
