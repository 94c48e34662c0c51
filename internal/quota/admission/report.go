package admission

import (
	"slices"
	"time"

	"github.com/highwater/highwater/internal/vfs/dirhealth"
)

// Resource names what a gate protects, in metrics and on the wire.
type Resource string

// The resources.
const (
	CPU        Resource = "cpu"
	Handshakes Resource = "tls_handshakes"
	DiskWrites Resource = "disk_writes"
	DiskCalls  Resource = "disk_calls"
	DiskReads  Resource = "disk_reads"
)

// Report describes one gate.
type Report struct {
	Resource Resource
	Dir      string // "" unless it is a disk
	Stats
}

// Reports describes all gates. g may be nil.
func (g *Gates) Reports() []Report {
	if g == nil {
		return nil
	}
	all := []Report{{CPU, "", g.Processors.Stats()}, {Handshakes, "", g.Handshakes.Stats()}}
	for _, d := range g.Dirs {
		all = append(all,
			Report{DiskWrites, d.Path, d.Writes.Stats()},
			Report{DiskCalls, d.Path, d.Calls.Stats()},
			Report{DiskReads, d.Path, d.Reads.Stats()})
	}
	return all
}

// Overload is a resource that an operator should look at. Brokers send it to doctor.
type Overload struct {
	Resource Resource `json:"resource"`
	Dir      string   `json:"dir,omitempty"`
	Waiting  int      `json:"waiting"`
	OldestMs int64    `json:"oldestMs"`
	// HangsMs is set if a call has been under way for long. Others may wait behind its locks.
	HangsMs int64 `json:"hangsMs,omitempty"`
}

// A resource is overloaded if work has lately waited for it most of the time, or if one wait is
// long. Both values are guesses.
const (
	highPressure = 0.6
	longWait     = 2 * time.Second
)

// Overloads returns the resources that are overloaded now. g may be nil.
func (g *Gates) Overloads() (all []Overload) {
	for _, r := range g.Reports() {
		o := Overload{Resource: r.Resource, Dir: r.Dir, OldestMs: slices.Max(r.Oldest[:]).Milliseconds()}
		for _, n := range r.Waiting {
			o.Waiting += n
		}
		if r.Longest >= dirhealth.TellDoctorAfter {
			o.HangsMs = r.Longest.Milliseconds()
		}
		busy := r.Resource == DiskWrites && g.Dir(r.Dir).isBusy()
		if busy || o.HangsMs > 0 || r.Pressure >= highPressure || o.OldestMs >= longWait.Milliseconds() {
			all = append(all, o)
		}
	}
	return all
}

// MemoryShortage describes the waits for queued.max.request.bytes. Brokers send it to doctor. It is
// no Overload, because an older doctor takes an unknown resource for a disk.
type MemoryShortage struct {
	LimitBytes int64 `json:"limitBytes"`
	Waiting    int   `json:"waiting"`
	OldestMs   int64 `json:"oldestMs"`
	// Closed counts the stalled connections that the broker has lately closed to get memory back.
	Closed int `json:"closed,omitempty"`
}
