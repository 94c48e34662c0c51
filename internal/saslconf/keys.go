package saslconf

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/highwater/highwater/internal/config"
)

const keysKey = "sasl.oauthbearer.jwks.endpoint.url"

// keysPause is the minimum time between two requests for the keys. Without it, anyone could flood
// the provider by sending tokens with unknown key IDs.
const keysPause = 10 * time.Second

type jsonKey = jose.JSONWebKey

// keySet caches the public keys of an identity provider (RFC 7517).
type keySet struct {
	from   *endpoint
	maxAge time.Duration
	log    *slog.Logger

	mu             sync.Mutex // guards the fields below
	keys           []jsonKey
	fetched, tried time.Time
}

func (p Properties) keySet(ctx context.Context, log *slog.Logger) (*keySet, error) {
	k := &keySet{log: log.With("listener", p.Listener)}
	var err error
	if k.maxAge, err = p.duration("sasl.oauthbearer.jwks.endpoint.refresh.ms", time.Millisecond); err != nil {
		return nil, err
	}
	if k.from, err = p.endpoint(keysKey); err != nil {
		return nil, err
	}
	// The provider may be starting at the same time.
	retries, cancel := context.WithTimeout(ctx, providerTimeout)
	defer cancel()
	for wait := 100 * time.Millisecond; ; wait *= 2 {
		if err = k.fetch(ctx, time.Now()); err == nil || k.from.isFile() {
			return k, err
		}
		select {
		case <-time.After(wait):
		case <-retries.Done():
			return nil, err
		}
	}
}

// find returns the keys with an ID, or all keys if it is empty. It first fetches the keys again if
// they are old or if the ID is unknown. Concurrent calls don't wait for that.
func (k *keySet) find(ctx context.Context, now time.Time, id string) []jsonKey {
	keys, refresh := k.cached(now, id)
	if !refresh {
		return keys
	}
	if err := k.fetch(ctx, now); err != nil {
		k.log.Warn("could not refresh the keys for OAUTHBEARER; using the previous ones", "error", err)
	}
	keys, _ = k.cached(now, id)
	return keys
}

// cached returns the known keys with an ID. If refresh is true, the caller must fetch the keys.
func (k *keySet) cached(now time.Time, id string) (keys []jsonKey, refresh bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	keys = slices.DeleteFunc(slices.Clone(k.keys), func(key jsonKey) bool { return id != "" && key.KeyID != id })
	if (len(keys) == 0 || now.Sub(k.fetched) >= k.maxAge) && now.Sub(k.tried) >= keysPause {
		k.tried, refresh = now, true
	}
	return keys, refresh
}

func (k *keySet) fetch(ctx context.Context, now time.Time) error {
	data, err := k.from.read(ctx, nil, "", "")
	if err != nil {
		return err
	}
	var set struct{ Keys []json.RawMessage }
	if json.Unmarshal(config.DecodeText(data), &set) != nil || set.Keys == nil {
		return fmt.Errorf("%s: %s is not a JSON Web Key Set", keysKey, k.from.url.Redacted())
	}
	var keys []jsonKey
	for _, raw := range set.Keys {
		var key jsonKey
		if key.UnmarshalJSON(raw) == nil { // RFC 7517 says to ignore unknown kinds of keys
			keys = append(keys, key)
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.keys, k.fetched = keys, now
	return nil
}
