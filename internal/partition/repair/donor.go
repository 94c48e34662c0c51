package repair

// A donor's log is right as a whole. This log lacks no record from the cut on, so it has each later
// tombstone and marker. The donor's part below the cut and this log's part above it therefore make
// a log that is right again, and nothing needs to be compared.

import (
	"errors"
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
)

// Refusals has the offsets at which the logs of donors could not be read. Each of them is passed
// over for as long as that lasts.
type Refusals map[kafka.BrokerID]kafka.Offset

// acceptOne is the way out if no replica can be a donor.
const acceptOne = "if this lasts, restore one replica from a backup, or accept one as it is; see highwater docs runbooks/records-damaged"

// findDonor returns the first holder that is a donor, or why there is none.
func (q *inquiry) findDonor() (kafka.BrokerID, error) {
	if !q.mayBeCompacted() || q.isEmptyOldGap() {
		return kafka.NoBroker, errors.New("no donor is needed")
	}
	reasons := slices.Clone(q.held.refusals)
	for _, id := range slices.Concat(q.held.holders, q.held.misfits) {
		why := q.whyNoDonor(id)
		if why == nil {
			return id, nil
		}
		reasons = append(reasons, why)
	}
	return kafka.NoBroker, fmt.Errorf("no replica provably has the same batches, and none can replace the compacted part of the log: %w; %s", joined(reasons), acceptOne)
}

func (q *inquiry) whyNoDonor(id kafka.BrokerID) error {
	switch {
	case id == q.Self || !slices.Contains(q.ISR, id):
		return fmt.Errorf("%s is not in sync", Name(id))
	case q.Lagging && id != q.Leader && id != Primary: // the leader may have dropped its tombstones
		return fmt.Errorf("%s is not the leader, and this replica is still catching up", Name(id))
	}
	if offset, refused := q.Refused[id]; refused {
		if batches, err := q.read(id, offset); err != nil && (len(batches) == 0 || IsFinal(err)) {
			return err
		}
	}
	// Kafka passes over a lost file or a damaged batch, which a silent replica may have.
	_, sent, err := q.BorderOf(id)
	if err == nil && !sent {
		return q.held.unknown
	}
	return err
}
