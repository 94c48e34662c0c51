package client

import (
	"math"
	"sync"
)

// Allowance is the number of records that some share consumers may still acquire together. A fetch
// takes a part of it, and gives back what it hasn't used. It is safe for concurrent use.
type Allowance struct {
	limited bool
	// free has the number that no fetch has taken, unless it is 0. A channel serves its receivers
	// in order, so a consumer without records can't keep the number from one that has some.
	free chan int64
	mu   sync.Mutex // makes calls of Give take turns
}

// NewAllowance returns an allowance of n records. A negative n means no limit.
func NewAllowance(n int64) *Allowance {
	a := &Allowance{limited: n >= 0, free: make(chan int64, 1)}
	if n < 0 {
		n = math.MaxInt64 / 2 // leaves space for Give
	}
	a.Give(n)
	return a
}

// Give allows n more records.
func (a *Allowance) Give(n int64) {
	if n <= 0 {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	select {
	case rest := <-a.free:
		n += rest
	default:
	}
	a.free <- n // it is empty, and only Give sends
}
