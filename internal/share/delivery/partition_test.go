package delivery

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/coordinator/share"
	"github.com/highwater/highwater/internal/kerr"
)

// rig is a partition whose log has batches of ten records.
type rig struct {
	*Partition
	t     *testing.T
	now   time.Time
	rules Rules
}

func newRig(t *testing.T) *rig {
	rules := Rules{LockDuration: time.Minute, DeliveryLimit: 5, MaxLocks: 100, Renew: true}
	return &rig{New(share.State{}, rules), t, time.Unix(1000, 0), rules}
}

// acquire checks the acquired ranges, written as first-last*count.
func (r *rig) acquire(d Demand, want string) {
	r.t.Helper()
	var batches []LogBatch
	from, length := r.Next(r.rules, d.MaxRecords)
	for at := from / 10 * 10; length > 0 && at < from+length; at += 10 {
		batches = append(batches, LogBatch{First: at, Last: at + 9})
	}
	var got []string
	for _, b := range r.Acquire(r.now, r.rules, d, from, batches) {
		got = append(got, fmt.Sprintf("%d-%d*%d", b.First, b.Last, b.Count))
	}
	if strings.Join(got, " ") != want {
		r.t.Fatalf("acquired %v, want %s", got, want)
	}
}

func (r *rig) ack(member string, first, last int64, kind int8, want error) {
	r.t.Helper()
	if _, err := r.Acknowledge(r.now, r.rules, member, []Ack{{first, last, []int8{kind}}}); !errors.Is(err, want) {
		r.t.Fatalf("got %v, want %v", err, want)
	}
	r.wait(0)
}

func (r *rig) wait(d time.Duration) {
	r.now = r.now.Add(d)
	r.Tick(r.now, r.rules)
	if _, ok := r.TakeWrite(); ok {
		r.Written(true)
	}
}

func about(member string, n int64) Demand { return Demand{Member: member, MaxRecords: n, BatchSize: n} }

func TestLimits(t *testing.T) {
	r := newRig(t)
	r.acquire(about("a", 15), "0-19*1")
	r.acquire(Demand{Member: "b", MaxRecords: 15, Exact: true}, "20-34*1")
	r.acquire(Demand{Member: "c", MaxRecords: 500, BatchSize: 30}, "35-69*1 70-99*1")
	r.ack("c", 35, 99, Accept, nil)
	r.acquire(about("c", 500), "")
	r.ack("a", 5, 6, Release, nil)
	r.acquire(about("c", 500), "5-6*2")
	r.DropBelow(20)
	r.acquire(about("c", 500), "100-119*1")
	r.ack("a", 0, 4, Accept, nil)
}

func TestLocks(t *testing.T) {
	r := newRig(t)
	r.ack("a", 0, 0, Accept, kerr.InvalidRecordState)
	r.acquire(about("a", 10), "0-9*1")
	r.ack("a", 0, 10, Accept, kerr.InvalidRequest)
	r.ack("b", 0, 9, Accept, kerr.InvalidRecordState)
	r.wait(59 * time.Second)
	r.ack("a", 0, 4, Renew, nil)
	r.wait(time.Second)
	r.ack("a", 0, 9, Accept, kerr.InvalidRecordState)
	r.acquire(about("b", 1), "5-9*2")
	r.rules.Renew = false
	r.ack("a", 0, 4, Renew, kerr.InvalidRecordState)
	r.ack("a", 0, 4, Accept, nil)
}

// TestBadRecord tests that a record that crashes its consumers takes no other record with it.
func TestBadRecord(t *testing.T) {
	r := newRig(t)
	for _, want := range []string{"0-9*1", "0-9*2", "0-9*3", "0-4*4", "0-0*5", "1-1*5"} {
		r.wait(time.Minute)
		r.acquire(about("a", 10), want)
	}
}

func TestValid(t *testing.T) {
	f := func(want bool, acks ...Ack) {
		t.Helper()
		if Valid(acks, Reject) != want {
			t.Errorf("%v: want %v", acks, want)
		}
	}
	f(true, Ack{0, 1, []int8{Gap, Reject}}, Ack{5, math.MaxInt64, []int8{Accept}})
	f(false, Ack{1, 0, []int8{Accept}})
	f(false, Ack{0, 0, nil})
	f(false, Ack{0, 2, []int8{Accept, Accept}})
	f(false, Ack{0, 0, []int8{Renew}})
	f(false, Ack{0, 0, []int8{-1}})
	f(false, Ack{0, 5, []int8{Accept}}, Ack{4, 6, []int8{Accept}})
}
