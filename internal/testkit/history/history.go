package history

import (
	"encoding/json"
	"fmt"
)

// Kind is the kind of an operation.
type Kind string

const (
	// Send sends one record.
	Send Kind = "send"
	// Poll returned records to the client, in this order.
	Poll Kind = "poll"
	// Commit commits a transaction, the offsets of a group, or both. A transaction without a commit
	// was aborted, or its client died before the commit started.
	Commit Kind = "commit"
	// Fetch returned the committed offsets of a group.
	Fetch Kind = "fetch"
	// Assign assigned partitions to the client. Their next poll may start anywhere, unless the
	// partition's offset is specified. Without partitions, it applies to all of the client's
	// partitions.
	Assign Kind = "assign"
)

// Result is the outcome of an operation.
type Result string

const (
	// Unknown indicates that the operation may or may not have had an effect.
	Unknown Result = ""
	// OK indicates that the operation succeeded.
	OK Result = "ok"
	// Failed indicates that the operation has had no effect and never will.
	Failed Result = "failed"
)

// Partition identifies a partition of a topic.
type Partition struct {
	Topic     string `json:"t"`
	Partition int32  `json:"p"`
}

func (p Partition) String() string { return fmt.Sprintf("%s-%d", p.Topic, p.Partition) }

// Record is a record, or only an offset in a partition.
type Record struct {
	Partition
	// Offset is negative if it is unknown.
	Offset int64 `json:"o"`
	// Value is unique among all sent records.
	Value int64 `json:"v,omitempty"`
	// Source is the value of the record of which this one is a copy, or 0.
	Source int64 `json:"s,omitempty"`
}

// Op is a client's operation.
type Op struct {
	// Client identifies a run of a client. A restarted client has a new number.
	Client int `json:"c"`
	// ID identifies an operation of the client.
	ID int `json:"i"`
	// Txn identifies a transaction of the client. It is 0 outside of transactions.
	Txn    int    `json:"x,omitempty"`
	Kind   Kind   `json:"k"`
	Result Result `json:"r,omitempty"`
	// Begin and End are readings of the same clock, in nanoseconds. End is only valid if the result
	// is OK.
	Begin   int64    `json:"b"`
	End     int64    `json:"e,omitempty"`
	Records []Record `json:"l,omitempty"`
	// Group is set for commits and fetches of offsets, and for assignments by a group.
	Group string `json:"g,omitempty"`
	// Member is the same for all runs of a static member. Epoch is the group's generation or the
	// member's epoch.
	Member string `json:"m,omitempty"`
	Epoch  int32  `json:"n,omitempty"`
}

// Recording collects the operations of many clients.
type Recording struct {
	ops []Op
	at  map[[2]int]int // client and id → index in ops
}

// Add adds an operation, replacing the client's previous operation with the same id.
func (r *Recording) Add(op Op) {
	if r.at == nil {
		r.at = map[[2]int]int{}
	}
	key := [2]int{op.Client, op.ID}
	if i, ok := r.at[key]; ok {
		r.ops[i] = op
		return
	}
	r.at[key] = len(r.ops)
	r.ops = append(r.ops, op)
}

// AddLine adds an operation that a client printed as JSON.
func (r *Recording) AddLine(line []byte) error {
	var op Op
	if err := json.Unmarshal(line, &op); err != nil {
		return fmt.Errorf("operation %.200q: %w", line, err)
	}
	r.Add(op)
	return nil
}

// Ops returns the operations. Those of a single client are in the order in which they started.
func (r *Recording) Ops() []Op { return r.ops }
