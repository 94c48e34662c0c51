package saslconf

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/backoff"
	"github.com/highwater/highwater/internal/security/sasl"
)

// The values are guesses.
const (
	// The pause after a failed request for a token or for keys doubles from minPause to maxPause.
	minPause, maxPause = time.Second, 5 * time.Second
	// warnInterval is the minimum time between two warnings about the same endpoint.
	warnInterval = time.Minute
	// assumedLifetime applies if neither a token nor its provider says when it expires.
	assumedLifetime = time.Minute
)

var providerBackoff = backoff.Backoff{First: minPause, Max: maxPause}

// grant is the answer of a token endpoint (RFC 6749, section 5.1).
type grant struct {
	token     string
	expiresIn time.Duration // 0 if unknown
}

func grantOf(from *endpoint, answer map[string]any) (grant, error) {
	token, _ := answer["access_token"].(string)
	if token == "" {
		return grant{}, fmt.Errorf("%s: the response has no access_token", from.key)
	}
	// Some providers send the number as a string. Anything else leaves the lifetime unknown.
	expiresIn, _ := time.ParseDuration(fmt.Sprintf("%vs", answer["expires_in"]))
	return grant{token, expiresIn}, nil
}

// lifetime returns how long a token that has just arrived can be used. If it seems to have expired
// already, our clock may be wrong, so the listener gets to judge it.
func (g grant) lifetime(now time.Time) time.Duration {
	if claims, err := sasl.ParseClaims(g.token); err == nil {
		if expires, _ := claims.Time("exp"); expires.After(now) {
			return expires.Sub(now)
		}
	}
	if g.expiresIn > 0 {
		return g.expiresIn
	}
	return assumedLifetime
}

// renewAfter returns 80% of a lifetime, which is Kafka's default. A short-lived token is renewed
// earlier, to leave time for two slow requests.
func renewAfter(lifetime time.Duration) time.Duration {
	return max(min(lifetime/5*4, lifetime-2*providerTimeout), lifetime/2, minPause)
}

// renewer is a tokenSource that gets each token before the previous one expires. Only its goroutine
// asks the provider, so a login that has a valid token never waits, and one that gives up cancels
// no request.
type renewer struct {
	fetch    func(context.Context) (grant, error)
	log      *slog.Logger
	refusals chan struct{} // has an element if the current token was refused

	mu    sync.Mutex // guards the fields below
	state renewal
	end   func() // stops the goroutine; nil without one
}

// renewal is what the requests have achieved so far.
type renewal struct {
	token        string
	due, expires time.Time
	failure      error         // of the last request
	changed      chan struct{} // closed when this state is replaced
}

func (p Properties) newRenewer(fetch func(context.Context) (grant, error)) *renewer {
	r := &renewer{fetch: fetch, log: slog.New(slog.DiscardHandler), refusals: make(chan struct{}, 1)}
	if p.Log != nil {
		r.log = p.Log
	}
	r.state.changed = make(chan struct{})
	return r
}

// start does nothing after the end of ctx, so a closed client's late login leaves no goroutine.
func (r *renewer) start(ctx context.Context) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.end == nil && ctx.Err() == nil {
		r.end = inBackground(r.run)
	}
}

// stop keeps the token, and the next login starts the goroutine again. A tool may make several
// clients from the same options, and each of them closes the mechanism.
func (r *renewer) stop() {
	if end := r.takeEnd(); end != nil {
		end()
	}
}

func (r *renewer) takeEnd() (end func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	end, r.end = r.end, nil
	r.publishLocked(nil)
	return end
}

func (r *renewer) token(ctx context.Context) (string, error) {
	for {
		s := r.current()
		r.start(ctx)
		if time.Now().Before(s.expires) {
			return s.token, nil
		}
		if s.failure != nil {
			return "", s.failure
		}
		select {
		case <-s.changed:
		case <-ctx.Done():
			return "", fmt.Errorf("wait for a token from the identity provider: %w", ctx.Err())
		}
	}
}

// refused brings the renewal forward. The provider may have forgotten the token, or withdrawn its
// key. The token stays in use until then, because the fault may also be the listener's.
func (r *renewer) refused(token string) {
	if token != r.current().token {
		return
	}
	select {
	case r.refusals <- struct{}{}:
	default:
	}
}

func (r *renewer) current() renewal {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state
}

func (r *renewer) run(ctx context.Context) {
	for r.awaitRenewal(ctx) {
		r.renew(ctx)
	}
}

// awaitRenewal waits until the token is due or refused, and returns false if ctx ends. A listener
// that refuses every token must not make us flood the provider, so that only counts after maxPause.
func (r *renewer) awaitRenewal(ctx context.Context) bool {
	due := r.current().due
	sleep(ctx, min(time.Until(due), maxPause))
	select {
	case <-time.After(time.Until(due)):
	case <-r.refusals:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// renew asks until it has a new token, or ctx ends.
func (r *renewer) renew(ctx context.Context) {
	var warned time.Time
	for pause := time.Duration(0); sleep(ctx, pause); pause = providerBackoff.Next(pause) {
		g, err := r.fetch(ctx)
		if ctx.Err() != nil {
			return
		}
		r.record(time.Now(), g, err)
		if err == nil {
			return
		}
		if time.Since(warned) >= warnInterval {
			warned = time.Now()
			left := max(time.Until(r.current().expires), 0)
			r.log.Warn("could not get a token for OAUTHBEARER; trying again", "previousValidFor", left.Round(time.Second), "error", err)
		}
	}
}

func (r *renewer) record(now time.Time, g grant, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil {
		lifetime := g.lifetime(now)
		r.state.token, r.state.due, r.state.expires = g.token, now.Add(renewAfter(lifetime)), now.Add(lifetime)
		select {
		case <-r.refusals: // that was about the previous token
		default:
		}
	}
	r.publishLocked(err)
}

// publishLocked wakes the logins that wait.
func (r *renewer) publishLocked(failure error) {
	close(r.state.changed)
	r.state.failure, r.state.changed = failure, make(chan struct{})
}

// inBackground runs work in a goroutine. stop ends its context, and waits for it.
func inBackground(work func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { work(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
