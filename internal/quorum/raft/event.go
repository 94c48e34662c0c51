package raft

import (
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
)

// Event is an input to the state machine. The types are listed below.
type Event interface{ event() }

// Tick notifies the state machine that time has passed. It is required at the Deadline and allowed
// at any time.
type Tick struct{}

// Request is a request from another replica or a client. Msg is one of kmsg's VoteRequest,
// BeginQuorumEpochRequest, EndQuorumEpochRequest, FetchRequest, FetchSnapshotRequest,
// DescribeQuorumRequest, AddRaftVoterRequest, RemoveRaftVoterRequest or UpdateRaftVoterRequest. The
// state machine retains Msg until it has responded, so the caller must not modify it.
type Request struct {
	ID       uint64 // chosen by the loop, and repeated in the Reply
	Listener string // the listener that received it; responses name endpoints of that listener
	Msg      kmsg.Request
}

// Response is the response to a Send, or an error if there is none.
type Response struct {
	Corr uint64
	Msg  kmsg.Response // nil if Err is set
	Err  error
	// Batches describes the batches in a Fetch response, in order. An incomplete batch is omitted.
	Batches []BatchInfo
}

// ErrRefused is wrapped by Response.Err if the connection was refused, which means that the
// receiver's process has exited. A follower whose leader refuses connections does not wait for the
// rest of its fetch timeout, and a leader that is shutting down does not wait for voters that
// refuse them.
var ErrRefused = errors.New("connection refused")

// BatchInfo is what the state machine needs to know about a batch: its offsets, epoch, size and
// control records.
type BatchInfo struct {
	BaseOffset kafka.Offset
	LastOffset kafka.Offset
	Epoch      kafka.LeaderEpoch
	Size       int
	Control    []ControlAt // those that this package decodes, ascending by offset
}

// Flushed reports that the log is durable up to EndOffset (exclusive).
type Flushed struct{ EndOffset kafka.Offset }

// Truncated reports where the log ends after Persist.Truncate. Since only whole batches are kept,
// this is below the requested offset if that offset was inside a batch.
type Truncated struct{ EndOffset kafka.Offset }

// SnapshotCreated reports that this node has written and frozen a snapshot of its own, at or below
// the high watermark.
type SnapshotCreated struct{ ID kafka.OffsetAndEpoch }

// SnapshotFetched is the response to the last Persist.SnapshotChunk, once the file is complete,
// verified and in place. Control contains its voters and kraft.version, if any. If Err is set, the
// file was not a valid snapshot and has been deleted.
type SnapshotFetched struct {
	ID      kafka.OffsetAndEpoch
	Control []ControlRecord
	Err     error
}

// LogStart reports that the records below Offset were deleted, along with the snapshots older than
// the one at Offset. Snapshots lists the remaining ones.
type LogStart struct {
	Offset    kafka.Offset
	Snapshots []kafka.OffsetAndEpoch
}

// Resign asks a leader to step down, as Kafka's controller does when it cannot continue.
type Resign struct{ Epoch kafka.LeaderEpoch }

// Shutdown starts a graceful shutdown. A leader resigns and sends its preferred successors to the
// other voters. It then waits for a new leader until Timeout, or not at all if too few voters are
// left to elect one. Every other replica can stop immediately. The replica no longer stands for
// election, but continues to vote and fetch. Status().Stopped is true once the process may exit.
type Shutdown struct{ Timeout time.Duration }

func (Tick) event()            {}
func (Request) event()         {}
func (Response) event()        {}
func (Flushed) event()         {}
func (Truncated) event()       {}
func (SnapshotCreated) event() {}
func (SnapshotFetched) event() {}
func (LogStart) event()        {}
func (Resign) event()          {}
func (Shutdown) event()        {}

// Ready is the work for the loop to do, in the order of its fields. All of Persist must be durable
// before any Send or Reply leaves the node. Otherwise a restarted node could vote twice, or a
// leader could count records that are later lost (KIP-595). There is one exception: a Reply with
// Read may be sent before Persist.Flush, but only after the rest of Persist.
type Ready struct {
	Persist Persist
	Send    []Send
	Reply   []Reply
	// HighWatermark is one past the last committed record. Committed is true if it moved.
	HighWatermark kafka.Offset
	Committed     bool
	// Role is set if the role, the epoch or the leader changed.
	Role *RoleChange
	// Notes are messages for the operator's log, oldest first.
	Notes []Note
}

// Empty reports whether there is nothing to do.
func (r *Ready) Empty() bool {
	return r.Persist.Empty() && len(r.Send) == 0 && len(r.Reply) == 0 && !r.Committed && r.Role == nil && len(r.Notes) == 0
}

// Persist contains the writes to perform, in the order of its fields. Flush comes last.
type Persist struct {
	Election *Election // replace quorum-state, durably
	// Truncate is the offset to which the log must be truncated. The loop responds with Truncated.
	Truncate      *kafka.Offset
	SnapshotChunk *SnapshotChunk
	// ResetTo empties the log, which then starts and ends at this snapshot. The snapshot is already
	// in place.
	ResetTo *kafka.OffsetAndEpoch
	Append  []Append
	// Flush asks the loop to sync the log and respond with Flushed.
	Flush bool
}

// Empty reports whether there is nothing to write.
func (p *Persist) Empty() bool {
	return p.Election == nil && p.Truncate == nil && p.SnapshotChunk == nil && p.ResetTo == nil && len(p.Append) == 0 && !p.Flush
}

// Append is a single append to the log. Followers set Raw, which contains whole batches as sent by
// the leader. Otherwise the loop builds one uncompressed batch from Records or Control, with this
// epoch.
type Append struct {
	BaseOffset kafka.Offset
	LastOffset kafka.Offset
	Epoch      kafka.LeaderEpoch
	Timestamp  time.Time
	Records    [][]byte // values; keys are null
	Control    []ControlRecord
	Raw        []byte
}

// SnapshotChunk is a piece of a snapshot that is being fetched. Position 0 starts a new file. After
// the last piece, the loop verifies the file, syncs it, moves it into place, and responds with
// SnapshotFetched.
type SnapshotChunk struct {
	ID       kafka.OffsetAndEpoch
	Position int64
	Data     []byte
	Last     bool
}

// Send is a request to another node. The loop must respond with exactly one Response with the same
// Corr, even if it only contains an error.
type Send struct {
	Corr uint64
	To   Node
	Msg  kmsg.Request
	// Timeout is controller.quorum.request.timeout.ms, after which the state machine stops waiting
	// for the response. The connection may do the same.
	Timeout time.Duration
}

// MinVersion returns the lowest version in which a request retains its meaning. Vote requests below
// version 2 have no pre-vote flag, so a pre-vote would count as a real vote. If the receiver
// doesn't support version 2, the sender must fail with UNSUPPORTED_VERSION, upon which the state
// machine continues without pre-votes.
func MinVersion(m kmsg.Request) int16 {
	switch m := m.(type) {
	case *kmsg.VoteRequest:
		for _, t := range m.Topics {
			for _, p := range t.Partitions {
				if p.PreVote {
					return 2
				}
			}
		}
	case *kmsg.FetchRequest:
		return 12 // has the last fetched epoch, which the leader needs to compare the logs
	}
	return 0
}

// Reply is the response to a Request. Before sending it, the loop adds the bytes requested by Read
// or Snapshot.
type Reply struct {
	ID       uint64
	Msg      kmsg.Response
	Read     *Read         // Fetch: whole batches from Offset onward go into RecordBatches
	Snapshot *SnapshotRead // FetchSnapshot: bytes go into UnalignedRecords, the file's size into Size
}

// Read is a range of the log. The loop may return fewer bytes than MaxBytes, but always at least
// one batch, however large.
type Read struct {
	Offset   kafka.Offset
	MaxBytes int32
}

// SnapshotRead is a range of a snapshot file. The error is SNAPSHOT_NOT_FOUND if there is no such
// file, and POSITION_OUT_OF_RANGE if Position is not inside it.
type SnapshotRead struct {
	ID       kafka.OffsetAndEpoch
	Position int64
	MaxBytes int32
}

// RoleChange describes the replica's new role.
type RoleChange struct {
	Role   Role
	Epoch  kafka.LeaderEpoch
	Leader kafka.BrokerID // NoBroker if unknown
	// EpochStart is the offset of a leader's first record in its epoch, the LeaderChange. The
	// leader may act as controller once that record is committed and everything up to it has been
	// applied.
	EpochStart kafka.Offset
}

// Note is a message for the operator's log: a constant text followed by key-value pairs, as in
// slog.
type Note struct {
	Warn bool
	Text string
	Args []any
}
