package saslconf

import (
	"context"
	"errors"
	"log/slog"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestKeysAreRefreshedWithoutLogins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var document atomic.Value // "" while the provider is down
		var log strings.Builder
		k := &keySet{
			from: &endpoint{url: &url.URL{Scheme: "https"}}, log: slog.New(slog.NewTextHandler(&log, nil)),
			maxAge: 5 * time.Minute, expiry: 6 * time.Minute, pause: time.Second,
			read: func(ctx context.Context) ([]byte, error) {
				if !sleep(ctx, 9*time.Second) || document.Load() == "" {
					return nil, errors.New("down")
				}
				return []byte(document.Load().(string)), nil
			},
		}
		stop := k.maintain()
		defer stop()
		f := func(text string, d time.Duration, want int) {
			t.Helper()
			document.Store(text)
			time.Sleep(d)
			now := time.Now()
			if got := len(k.find(t.Context(), now, "1")); got != want || (want > 0 && time.Since(now) > 0) {
				t.Fatalf("%d keys after waiting for %v, want %d", got, time.Since(now), want)
			}
		}
		for range 100 { // short outages, at all points of the interval
			f(oneKey, 17*time.Minute, 1)
			f("", 30*time.Second, 1)
		}
		f("", 8*time.Minute, 0)
		f(oneKey, 20*time.Second, 1)
		f(`{"keys":[]}`, k.maxAge+providerTimeout, 0)
		stop()
		contains(t, "using the previous ones", log.String())
		contains(t, "tokens are refused", log.String())
	})
}
