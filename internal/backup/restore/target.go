package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/standby"
)

// The values are guesses.
const (
	queryTimeout  = 15 * time.Second
	appendTimeout = time.Minute
	stepTimeout   = time.Minute
	// explainAfter is how long an obstacle lasts before the operator hears of it.
	explainAfter = 10 * time.Second
	// Before the plan, a mistake is more likely than a fault. Later a broker may be restarting.
	planPatience = 15 * time.Second
	patience     = 10 * time.Minute
)

// Options says how to reach the cluster that is restored.
type Options struct {
	Network   backup.Network
	Runtime   backup.Runtime
	Bootstrap []string
	// Waiting is called now and then while an obstacle lasts. It may be nil.
	Waiting func(why error)
}

// Target is the cluster that is restored. Its fields are as of the last answer.
type Target struct {
	Cluster string
	State   pair.State
	Empty   bool
	Holds   bool              // retention and compaction are off
	Brokers []describe.Broker // those that run

	o         Options
	address   string // of the broker that has given that answer
	retry     backup.Retry
	explained time.Time // when Waiting was last called
}

// Connect asks a cluster for its state.
func Connect(ctx context.Context, o Options) (*Target, error) {
	t := &Target{o: o}
	t.retry = backup.Retry{Runtime: o.Runtime, Transient: func(err error) bool { return !isFinal(err) }, Waiting: t.explain}
	return t, t.retry.Do(ctx, planPatience, t.refresh)
}

// refresh takes the state from the first broker that has the current one.
func (t *Target) refresh() error {
	var addresses []string
	if t.address != "" {
		addresses = append(addresses, t.address)
	}
	for _, b := range t.Brokers {
		addresses = append(addresses, b.Address)
	}
	addresses = append(addresses, t.o.Bootstrap...)
	failure := errors.New("the cluster has no address")
	for i, address := range addresses {
		if slices.Index(addresses, address) < i {
			continue
		}
		a, err := t.ask(address, standby.RestoreState, standby.RestoreQuery{}, queryTimeout)
		if err == nil {
			t.Cluster, t.State, t.Brokers, t.address = a.ClusterID, a.State, a.Brokers, address
			t.Empty, t.Holds = a.Restore.Empty, a.Restore.HoldsDeletions
			return nil
		}
		if !isFinal(failure) {
			failure = err
		}
	}
	return failure
}

func (t *Target) ask(address string, kind standby.Kind, q standby.RestoreQuery, timeout time.Duration) (*standby.Answer, error) {
	q.TargetClusterID = t.Cluster
	a, err := standby.ForRestore(calls.Standby.Answer(t.o.Network.Request(address, calls.Standby.Request(standby.Query{Kind: kind, Restore: q}), timeout)))
	if err != nil {
		return nil, fmt.Errorf("the broker at %s: %w", address, err)
	}
	return a, nil
}

// askAll returns an answer or an error for each of the Brokers.
func (t *Target) askAll(kind standby.Kind, point string) ([]*standby.Answer, []error) {
	n := len(t.Brokers)
	answers, errs := make([]*standby.Answer, n), make([]error, n)
	backup.Each(t.o.Runtime, n, n, func(i int) {
		answers[i], errs[i] = t.ask(t.Brokers[i].Address, kind, standby.RestoreQuery{PointID: point}, queryTimeout)
	})
	return answers, errs
}

// final is an error that waiting doesn't end.
type final struct{ error }

func (f final) Unwrap() error { return f.error }

func isFinal(err error) bool {
	return errors.As(err, new(final)) || errors.Is(err, describe.ErrDenied) || errors.Is(err, standby.ErrCannotRestore)
}

// explain tells the operator of an obstacle that lasts, once a minute.
func (t *Target) explain(why error, stalled time.Duration) {
	now := t.o.Runtime.Now()
	if t.o.Waiting != nil && stalled >= explainAfter && now.Sub(t.explained) >= time.Minute {
		t.explained = now
		t.o.Waiting(why)
	}
}
