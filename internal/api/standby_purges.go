package api

// Kafka Streams deletes the records of a repartition topic up to the offset that it has committed.
// A promotion may take that commit back, and then the records are needed again. DeleteRecords has
// no epoch, so a request from before the promotion looks like a new one. These rules refuse it:
//
//  1. Nothing is deleted soon after a promotion, while clients still retry their old requests.
//  2. An application may come back later. So its offset must also be beyond the inherited records.
//  3. For a day, a new connection must wait too. An instance that was cut off is fenced meanwhile,
//     and forgets its old offsets.
//
// Streams only logs the error, and asks again after its next commits.

import (
	"strings"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// purgePause is twice the default of task.timeout.ms, after which a thread of Streams that reaches
// no cluster gives up.
const purgePause = 10 * time.Minute

// returnPause is twice the time for which Streams retries a request. returnLimit ends rule 3,
// because an instance that deletes seldom has a new connection each time.
const (
	returnPause = 2 * time.Minute
	returnLimit = 24 * time.Hour
)

var errStalePurge = kerr.PolicyViolation.With("Kafka Streams may need these records again, because the cluster was promoted.")

// checkPurge applies the rules to one partition of a DeleteRecords request.
func (b *Broker) checkPurge(r *rpc.Request, rep *replica.Replica, offset kafka.Offset) error {
	fromStreams := r.Conn.Software == javaClient && offset >= 0 && strings.HasSuffix(rep.Partition().Topic, "-repartition")
	if leads, _ := rep.Leads(); !fromStreams || !leads {
		return nil
	}
	promotion, log := pair.Of(b.Image()).Promotion, rep.Log()
	if promotion.FirstLeaderEpoch == 0 || offset <= log.LogStartOffset() {
		return nil
	}
	if r.Conn.FirstPurge.IsZero() {
		r.Conn.FirstPurge = r.Received
	}
	age := r.Received.Sub(time.UnixMilli(promotion.Time))
	justReturned := age < returnLimit && r.Received.Sub(r.Conn.FirstPurge) < returnPause
	if age < purgePause || justReturned {
		return errStalePurge
	}
	_, inheritedEnd := log.EndOffsetForEpoch(promotion.FirstLeaderEpoch - 1)
	hasInherited := inheritedEnd > log.LogStartOffset()
	// The promotion has appended at most one marker for each producer.
	if producers, _ := log.CountProducers(true); hasInherited && offset <= inheritedEnd+producers {
		return errStalePurge
	}
	return nil
}
