package saslconf

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/config"
)

const keysKey = "sasl.oauthbearer.jwks.endpoint.url"

// keysPause is the minimum time between two requests for the keys that logins cause. Without it,
// anyone could flood the provider by sending tokens with unknown key IDs.
const keysPause = 10 * time.Second

// keySet caches the public keys of an identity provider (RFC 7517).
type keySet struct {
	from   *endpoint
	read   func(context.Context) ([]byte, error) // returns the document at from
	maxAge time.Duration
	expiry time.Duration // the age at which the keys are no longer used; 0 means never
	pause  time.Duration // see keysPause
	log    *slog.Logger

	mu       sync.Mutex // guards the fields below
	document []byte     // what keys came from
	keys     []jsonKey
	fetched  time.Time     // when keys were last confirmed
	tried    time.Time     // when the last request for a login ended
	warned   time.Time     // when a failure was last logged
	running  chan struct{} // closed when the request in progress ends; nil without one
}

func (p Properties) keySet(ctx context.Context, log *slog.Logger) (*keySet, error) {
	k := &keySet{pause: keysPause, log: log.With("listener", p.Listener)}
	var err error
	if k.maxAge, err = p.duration("sasl.oauthbearer.jwks.endpoint.refresh.ms", time.Millisecond); err != nil {
		return nil, err
	}
	if k.from, err = p.endpoint(keysKey); err != nil {
		return nil, err
	}
	k.read = func(ctx context.Context) ([]byte, error) { return k.from.ask(ctx, question{}) }
	if p.offline && !k.from.isFile() {
		return k, nil
	}
	// The provider may be starting at the same time, and then answers with anything.
	return k, retry(ctx, func() error { return k.fetch(ctx, time.Now()) }, func(error) bool { return !k.from.isFile() })
}

// maintain is sasl.Mechanism.Maintain. k may be nil.
func (k *keySet) maintain() (stop func()) {
	if k == nil || k.from.isFile() {
		return func() {}
	}
	return inBackground(k.run)
}

// run fetches a provider's keys whenever they reach maxAge, until ctx ends. So a withdrawn key
// stops working on a quiet listener too, and an outage begins with fresh keys.
func (k *keySet) run(ctx context.Context) {
	var pause time.Duration
	for sleep(ctx, max(time.Until(k.due()), pause)) {
		if !time.Now().Before(k.due()) { // a login may have fetched them meanwhile
			k.refresh(ctx, time.Now(), onSchedule)
		}
		if time.Now().Before(k.due()) {
			pause = 0
		} else {
			pause = providerBackoff.Next(pause)
		}
	}
}

// due returns the time of the next regular request.
func (k *keySet) due() time.Time {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.fetched.Add(max(k.maxAge, k.pause))
}

// find returns the keys with an ID, or all keys if it is empty. It reads a file each time, so that
// a removed key stops working at once. It only waits for a provider if it has no such key.
func (k *keySet) find(ctx context.Context, now time.Time, id string) []jsonKey {
	if k.from.isFile() {
		k.fetchOrWarn(ctx, now)
	} else if len(k.cached(now, id)) == 0 {
		k.refresh(ctx, now, forLogin)
	}
	return k.cached(now, id)
}

func (k *keySet) cached(now time.Time, id string) []jsonKey {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.expiry > 0 && now.Sub(k.fetched) >= k.expiry {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(k.keys), func(key jsonKey) bool { return id != "" && key.KeyID != id })
}

// occasion is the reason for a request. Only those for logins observe the pause, and begin one.
type occasion int

const (
	onSchedule occasion = iota
	forLogin
)

// refresh requests the keys, or waits for the request in progress. That takes at most
// providerTimeout.
func (k *keySet) refresh(ctx context.Context, now time.Time, why occasion) {
	done, ours := k.beginRequest(now, why)
	if ours {
		began := time.Now()
		k.fetchOrWarn(ctx, now)
		k.endRequest(now.Add(time.Since(began)), why)
	} else if done != nil {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
}

// beginRequest returns the request in progress or nil, and whether the caller has to make it.
func (k *keySet) beginRequest(now time.Time, why occasion) (done chan struct{}, ours bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	paused := why == forLogin && now.Sub(k.tried) < k.pause
	if k.running != nil || paused {
		return k.running, false
	}
	k.running = make(chan struct{})
	return k.running, true
}

func (k *keySet) endRequest(now time.Time, why occasion) {
	k.mu.Lock()
	defer k.mu.Unlock()
	close(k.running)
	k.running = nil
	if why == forLogin {
		k.tried = now
	}
}

func (k *keySet) fetchOrWarn(ctx context.Context, now time.Time) {
	err := k.fetch(ctx, now)
	if err == nil || ctx.Err() != nil || !k.takeWarning(now) {
		return
	}
	if len(k.cached(now, "")) > 0 {
		k.log.Warn("could not refresh the keys for OAUTHBEARER; using the previous ones", "error", err)
	} else {
		k.log.Error("could not get the keys for OAUTHBEARER; tokens are refused until the provider answers", "error", err)
	}
}

// takeWarning reports whether a failure may be logged, and then begins the next warnInterval.
func (k *keySet) takeWarning(now time.Time) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if now.Sub(k.warned) < warnInterval {
		return false
	}
	k.warned = now
	return true
}

func (k *keySet) fetch(ctx context.Context, now time.Time) error {
	data, err := k.read(ctx)
	if err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.document == nil || !bytes.Equal(data, k.document) {
		keys, err := k.parse(data)
		if err != nil {
			return err
		}
		k.document, k.keys = data, keys
	}
	k.fetched = now
	return nil
}

// parse returns the usable keys in a document. A set without any is valid, because the provider may
// have withdrawn the old ones.
func (k *keySet) parse(data []byte) (keys []jsonKey, err error) {
	text, err := config.DecodeText(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %s: %w", k.from.key, k.from.url.Redacted(), err)
	}
	var set struct{ Keys []map[string]any }
	_ = json.Unmarshal(text, &set) // an entry that is no object must not hide the others
	if set.Keys == nil {
		return nil, fmt.Errorf("%s: %s is not a JSON Web Key Set", k.from.key, k.from.url.Redacted())
	}
	for _, fields := range set.Keys {
		if key, err := parseKey(fields); err != nil {
			k.log.Warn("skipped a key for OAUTHBEARER; its tokens will be refused", "keyID", fields["kid"], "reason", err)
		} else {
			keys = append(keys, key)
		}
	}
	if len(keys) == 0 {
		k.log.Error("the key set for OAUTHBEARER has no usable key; every token will be refused", "url", k.from.url.Redacted())
	}
	return keys, nil
}
