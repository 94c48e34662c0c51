package restore

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/standby"
)

// A follower stays in the ISR only if it reaches its leader's end now and then. A limit on its lag
// wouldn't ensure that. So a restore sends in rounds, and waits for the followers after each.

const (
	// roundTime is far below the default of replica.lag.time.max.ms.
	roundTime     = 2 * time.Second
	maxRoundBytes = 256 << 20
)

// sendRound describes the current round.
type sendRound struct {
	began       time.Time
	sent, limit int64 // bytes
}

// keepPace is called after batches were sent. It returns when the next ones may follow.
func (r *Restore) keepPace(ctx context.Context, bytes int64) error {
	rt := r.target.o.Runtime
	r.pace.sent += bytes
	round := r.pace
	if rate := r.choices.BytesPerSecond; rate > 0 {
		due := round.began.Add(time.Duration(float64(round.sent) / float64(rate) * float64(time.Second)))
		rt.Sleep(max(due.Sub(rt.Now()), 0))
	}
	if round.sent < round.limit && rt.Now().Sub(round.began) < roundTime {
		return ctx.Err()
	}
	err := r.awaitFollowers(ctx)
	if rt.Now().Sub(round.began) < roundTime {
		r.pace.limit = min(2*round.sent, maxRoundBytes)
	} else {
		r.pace.limit = round.sent / 2
	}
	return err
}

// awaitFollowers waits until each ISR has its leader's log, and then begins a round.
func (r *Restore) awaitFollowers(ctx context.Context) error {
	rt := r.target.o.Runtime
	for began := rt.Now(); ctx.Err() == nil; {
		answers, errs := r.target.askAll(standby.RestoreLag, r.order.Point.PointID)
		if err := cmp.Or(errs...); err != nil {
			return err
		}
		lag := ""
		for _, a := range answers {
			lag = cmp.Or(lag, a.Restore.Waiting)
		}
		if lag == "" {
			break
		}
		waited := rt.Now().Sub(began)
		if waited >= explainAfter { // that broker may have been replaced as the leader
			return errors.New(lag)
		}
		rt.Sleep(backup.ShortestPause + waited/8)
	}
	r.pace.began, r.pace.sent = rt.Now(), 0
	return ctx.Err()
}
