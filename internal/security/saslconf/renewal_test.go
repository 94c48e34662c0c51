package saslconf

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// tokenProvider issues the opaque tokens t1, t2 and so on.
type tokenProvider struct {
	delay, lifetime time.Duration
	down            atomic.Bool
	requests        atomic.Int32
}

func (p *tokenProvider) fetch(ctx context.Context) (grant, error) {
	n := p.requests.Add(1)
	if !sleep(ctx, p.delay) || p.down.Load() {
		return grant{}, errors.New("down")
	}
	return grant{fmt.Sprint("t", n), p.lifetime}, nil
}

func wantToken(t *testing.T, r *renewer, want string) {
	t.Helper()
	token, err := r.token(t.Context())
	contains(t, want, token, " ", err)
}

func TestSlowProviderDelaysNoLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &tokenProvider{delay: 9 * time.Second, lifetime: 30 * time.Second}
		r := Properties{}.newRenewer(p.fetch)
		defer r.stop()
		impatient, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := r.token(impatient)
		contains(t, "deadline exceeded", err)
		wantToken(t, r, "t1 <nil>") // that request went on
		for range 300 {
			time.Sleep(time.Second)
			if _, err := r.token(impatient); err != nil {
				t.Fatal(err)
			}
		}
		wantToken(t, r, "t13 <nil>")
	})
}

func TestTokenOutlastsOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		p := &tokenProvider{lifetime: time.Hour}
		r := Properties{Log: slog.New(slog.NewTextHandler(&log, nil))}.newRenewer(p.fetch)
		wantToken(t, r, "t1 <nil>")
		p.down.Store(true)
		time.Sleep(time.Hour - time.Second)
		wantToken(t, r, "t1 <nil>")
		time.Sleep(time.Second)
		for range 1000 {
			wantToken(t, r, "down")
		}
		p.down.Store(false)
		time.Sleep(maxPause)
		wantToken(t, r, "t148 <nil>") // one request in 5 s, for 12 minutes
		r.stop()
		contains(t, "12 warnings", strings.Count(log.String(), "\n"), " warnings")
	})
}

func TestRefusedTokenIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := Properties{}.newRenewer((&tokenProvider{lifetime: time.Hour}).fetch)
		m := bearer{source: r}
		defer Close(m)
		f := func(answer, want string) {
			t.Helper()
			for range 100 {
				session, _, err := m.Authenticate(t.Context(), "")
				if err != nil {
					t.Fatal(err)
				}
				_, _, _ = session.Challenge([]byte(answer))
			}
			time.Sleep(time.Minute)
			wantToken(t, r, want)
		}
		f(`{"status":"invalid_token"}`, "t2 <nil>")
		f("", "t2 <nil>")

		// After a refusal with an error code, the client drops the session.
		if _, _, err := m.Authenticate(t.Context(), ""); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		wantToken(t, r, "t3 <nil>")
	})
}

// synctest fails if a goroutine is left.
func TestRenewalEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := Properties{}.newRenewer((&tokenProvider{delay: time.Second}).fetch)
		m := bearer{source: r}
		Prepare(m)
		synctest.Wait()
		Close(m)      // during the first request
		for range 2 { // further clients with the same mechanism
			wantToken(t, r, "t2 <nil>")
			Close(m)
		}
		closed, cancel := context.WithCancel(t.Context())
		cancel()
		_, _ = r.token(closed)
	})
}

func TestLifetimeOfTokens(t *testing.T) {
	f := func(answer string, want time.Duration) {
		t.Helper()
		url := serve(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, answer) })
		for _, p := range []Properties{
			withStrimzi("oauth.client.id=a oauth.client.secret=b oauth.token.endpoint.uri=" + url),
			properties(oauth, tokenKey+"="+url, "sasl.jaas.config="+loginModules[oauth]+" required clientId=a clientSecret=b;"),
		} {
			m, err := p.Client()
			if err != nil {
				t.Fatal(err)
			}
			g, err := m.(bearer).source.(*renewer).fetch(t.Context())
			if got := g.lifetime(time.Unix(0, 0)); err != nil || got != want {
				t.Errorf("%s: %v, %v; want %v", answer, got, err, want)
			}
		}
	}
	f(`{"access_token":"opaque","expires_in":36000000}`, 10000*time.Hour)
	f(`{"access_token":"opaque","expires_in":"3600"}`, time.Hour)
	f(`{"access_token":"opaque","expires_in":-1}`, assumedLifetime)
	f(`{"access_token":"opaque"}`, assumedLifetime)
	f(`{"access_token":"e30.e30.c","expires_in":3600}`, time.Hour)
	f(`{"access_token":"e30.eyJleHAiOjl9.c","expires_in":3600}`, 9*time.Second) // {"exp":9}
}
