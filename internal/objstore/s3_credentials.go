package objstore

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/highwater/highwater/internal/objstore/awsconf"
)

// Credentials supplies the keys with which requests are signed. *awsconf.Chain is one.
type Credentials interface {
	// Load returns a new key. It returns soon after ctx has ended, and is not called concurrently.
	Load(ctx context.Context, roots *x509.CertPool) (awsconf.Key, error)
}

// AccessKey is a key of an S3 user. Only temporary keys have a token.
type AccessKey struct{ ID, Secret, Token string }

// Reloaded returns credentials that call load again when their key is older than maxAge. If that
// fails, the last key stays in use, because a file may be in the middle of its rotation. origin
// tells people where the key comes from.
func Reloaded(origin string, load func() (AccessKey, error), maxAge time.Duration) Credentials {
	return &reloaded{origin: origin, load: load, maxAge: maxAge}
}

type reloaded struct {
	origin string
	load   func() (AccessKey, error)
	maxAge time.Duration
	last   *AccessKey
}

func (r *reloaded) Load(context.Context, *x509.CertPool) (awsconf.Key, error) {
	if key, err := r.load(); err == nil {
		r.last = &key
	} else if r.last == nil {
		return awsconf.Key{}, err
	}
	return awsconf.Key{ID: r.last.ID, Secret: r.last.Secret, Token: r.last.Token, Origin: r.origin}.Lease(r.maxAge, r.maxAge), nil
}

// keyring has the current key. It loads the next one in the background, one at a time, because the
// S3 library would do so under a lock that ignores contexts. A request waits only if there is no
// usable key, and only as long as its context allows.
type keyring struct {
	load func(context.Context) (awsconf.Key, error)

	mu      sync.Mutex
	key     awsconf.Key
	isNew   bool          // the library doesn't have key yet
	err     error         // of the last load
	failed  time.Time     // when the loads began to fail, if err is set
	next    time.Time     // no load begins before this
	loading chan struct{} // closed when the load ends; nil if none runs
	cancel  func()        // ends the load
}

// The pause between two loads is a guess. It spares a source that fails, or gives expired keys.
const (
	minLoadPause = time.Second
	maxLoadPause = 30 * time.Second
)

// await returns when requests can be signed, or the reason why they can't.
func (k *keyring) await(ctx context.Context) error {
	if loading := k.renew(); loading != nil {
		select {
		case <-loading:
		case <-ctx.Done():
			return k.gaveUp(ctx)
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.hasUsableKey() {
		return nil
	}
	return k.err // if the source has just given an expired key, the server decides
}

// renew begins a load if one is due. It returns nil unless the caller has to wait for it.
func (k *keyring) renew() <-chan struct{} {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := time.Now()
	if k.loading == nil && !now.Before(k.next) {
		ctx, cancel := context.WithCancel(context.Background())
		k.loading, k.cancel = make(chan struct{}), cancel
		go func() { k.finish(k.load(ctx)) }()
	}
	if k.hasUsableKey() {
		return nil
	}
	return k.loading
}

// hasUsableKey needs the lock.
func (k *keyring) hasUsableKey() bool {
	return time.Now().Before(k.key.Expires) || k.isInOutage()
}

// isInOutage reports whether the key stays in use although it can't be renewed. It needs the lock.
func (k *keyring) isInOutage() bool { return k.key.Lasting && errors.Is(k.err, awsconf.ErrOutage) }

// dropRefused ends the use of a key that was kept through an outage. It reports whether another
// attempt may get a newer key, or at least the reason why there is none.
func (k *keyring) dropRefused() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	lasting := k.key.Lasting
	if k.isInOutage() {
		k.key.Lasting, k.key.Expires = false, time.Now()
	}
	return lasting
}

func (k *keyring) current() awsconf.Key {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.key
}

func (k *keyring) finish(key awsconf.Key, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.err == nil {
		k.failed = time.Now()
	}
	// The attempts get closer as the key's end nears, and further apart after it.
	distance := time.Until(k.key.Expires)
	if distance <= 0 {
		distance = min(time.Since(k.key.Expires), time.Since(k.failed))
	}
	pause := min(distance/4, maxLoadPause)
	k.err = err
	if err == nil {
		k.key, k.isNew, pause = key, true, time.Until(key.RenewAt)
	}
	k.next = time.Now().Add(max(pause, minLoadPause))
	k.cancel()
	close(k.loading)
	k.loading = nil
}

func (k *keyring) gaveUp(ctx context.Context) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	// Below timeout.Within, only the cause tells a timeout from a stop.
	if k.err != nil {
		return fmt.Errorf("wait for AWS credentials: %w; the last attempt: %v", context.Cause(ctx), k.err)
	}
	return fmt.Errorf("wait for AWS credentials: %w", context.Cause(ctx))
}

// stop ends a load that is running.
func (k *keyring) stop() {
	if loading := k.interrupt(); loading != nil {
		<-loading
	}
}

func (k *keyring) interrupt() <-chan struct{} {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.loading != nil {
		k.cancel()
	}
	return k.loading
}

// The following methods are for the library. They never wait.

func (k *keyring) IsExpired() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.isNew
}

func (k *keyring) Retrieve() (credentials.Value, error) { return k.RetrieveWithCredContext(nil) }

func (k *keyring) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.isNew = false
	return credentials.Value{AccessKeyID: k.key.ID, SecretAccessKey: k.key.Secret, SessionToken: k.key.Token, SignerType: credentials.SignatureV4}, nil
}
