package rpc

import "time"

// TimeQuota measures the time spent on the requests of clients with a request_percentage quota.
type TimeQuota interface {
	Now() time.Time
	// Charge adds the time since r.Uncharged to the client's usage, and returns how long the client
	// must pause.
	Charge(r *Request) time.Duration
}

// Continue must be called before Finish or Resume, so that the wait doesn't count as work.
func (r *Request) Continue() {
	if r.TimeQuota != nil {
		r.Uncharged = r.TimeQuota.Now()
	}
}
