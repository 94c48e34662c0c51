package rpc

// Trace is what handlers add to the logs of requests. A request has one only if such a log is on.
type Trace struct {
	// WaitsFor names what a Pending of this request waits for, such as "replicas".
	WaitsFor string
	// LongPoll is set if the client expects the wait, as in a long poll. Until the Pending's
	// deadline, it doesn't make the request slow.
	LongPoll bool

	Subjects [4]Subject // the first ones
	Touched  int        // the number of all subjects
}

// Subject is something that a request concerns.
type Subject struct {
	Kind      string // "partition", "topic", "group" or "transaction"
	Name      string
	Partition int32
}

// Touch adds a subject.
func (t *Trace) Touch(s Subject) {
	if t.Touched < len(t.Subjects) {
		t.Subjects[t.Touched] = s
	}
	t.Touched++
}
