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

const (
	// keysPause is the minimum time from the end of a request for the keys to the next one. Without
	// it, anyone could flood the provider by sending tokens with unknown key IDs.
	keysPause = 10 * time.Second
	// keysPatience is how long a login with a known key waits for the refresh that it has started.
	// After a quiet time, that key may have been withdrawn long ago. The value is a guess.
	keysPatience = 500 * time.Millisecond
)

// keySet caches the public keys of an identity provider (RFC 7517).
type keySet struct {
	from   *endpoint
	login  func() (string, error) // returns the header Authorization; may be nil
	maxAge time.Duration
	expiry time.Duration // the age at which the keys are no longer used; 0 means never
	pause  time.Duration // see keysPause
	log    *slog.Logger

	mu       sync.Mutex // guards the fields below
	document []byte     // what keys came from
	keys     []jsonKey
	// fetched is when keys were last confirmed. tried is when the last request ended, or for a file
	// when its last error was logged.
	fetched, tried time.Time
	running        chan struct{} // closed when the request in progress ends; nil without one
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
	if p.offline && !k.from.isFile() {
		return k, nil
	}
	// The provider may be starting at the same time, and then answers with anything.
	return k, retry(ctx, func() error { return k.fetch(ctx, time.Now()) }, func(error) bool { return !k.from.isFile() })
}

// find returns the keys with an ID, or all keys if it is empty. It reads a file each time, so that
// a removed key stops working at once. It asks a provider if the keys are old or the ID is unknown.
func (k *keySet) find(ctx context.Context, now time.Time, id string) []jsonKey {
	if k.from.isFile() {
		if err := k.fetch(ctx, now); err != nil && k.endPause(now) {
			k.warn(err)
		}
		return k.cached(now, id)
	}
	known := len(k.cached(now, id)) > 0
	done, started := k.refresh(ctx, now, known)
	switch {
	case !known && done != nil:
		<-done // at most providerTimeout
	case started:
		select {
		case <-done:
		case <-time.After(keysPatience):
		}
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

// endPause reports whether the pause is over, and then begins the next one.
func (k *keySet) endPause(now time.Time) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if now.Sub(k.tried) < k.pause {
		return false
	}
	k.tried = now
	return true
}

// refresh starts a request for the keys if one is due. It returns the request in progress, or nil.
func (k *keySet) refresh(ctx context.Context, now time.Time, known bool) (done chan struct{}, started bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.running != nil || known && now.Sub(k.fetched) < k.maxAge || now.Sub(k.tried) < k.pause {
		return k.running, false
	}
	k.running = make(chan struct{})
	go func() {
		began := time.Now()
		if err := k.fetch(ctx, now); err != nil && ctx.Err() == nil {
			k.warn(err)
		}
		k.mu.Lock()
		defer k.mu.Unlock()
		close(k.running)
		k.running, k.tried = nil, now.Add(time.Since(began))
	}()
	return k.running, true
}

func (k *keySet) warn(err error) {
	k.log.Warn("could not refresh the keys for OAUTHBEARER; using the previous ones", "error", err)
}

func (k *keySet) fetch(ctx context.Context, now time.Time) (err error) {
	var q question
	if k.login != nil {
		if q.login, err = k.login(); err != nil {
			return err
		}
	}
	data, err := k.from.ask(ctx, q)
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
	var set struct{ Keys []map[string]any }
	_ = json.Unmarshal(config.DecodeText(data), &set) // an entry that is no object must not hide the others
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
