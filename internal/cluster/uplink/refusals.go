package uplink

import (
	"errors"
	"log/slog"
	"time"

	"github.com/highwater/highwater/internal/kerr"
)

// refusals logs why the registration was rejected, once per reason rather than for every attempt.
// It needs no lock because only one registration is in flight at a time.
type refusals struct {
	code    int16     // of the last rejection
	since   time.Time // when that code first occurred
	advised bool
}

func (r *refusals) log(log *slog.Logger, now time.Time, err error, o Options) {
	if err == nil || errors.Is(err, ErrNoController) || errors.Is(err, kerr.NotController) { // during or after an election
		return
	}
	if code := kerr.Code(err); r.since.IsZero() || code != r.code {
		*r = refusals{code: code, since: now}
		log.Info("controller rejected registration; retrying", "error", err)
	}
	// After a restart, the controller may consider the previous process alive until its session
	// ends. If it still rejects the registration after that, another process is running.
	if errors.Is(err, kerr.DuplicateBrokerRegistration) && !r.advised && now.Sub(r.since) > o.Lifecycle.SessionTimeout {
		r.advised = true
		log.Warn("another running broker has the same node.id; give each node its own node.id, and format its directories with it", "nodeId", o.Registration.BrokerID)
	}
}
