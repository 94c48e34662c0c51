package agents

import (
	"crypto/sha256"
	"crypto/subtle"
	"net/http"
	"sync/atomic"
)

// login checks the one name and password of a port.
type login struct {
	name   string
	hash   []byte
	derive func(password string) []byte
	// A derivation can take half a second. So only one runs at a time, and the digest of the
	// password that has passed is kept.
	deriving chan struct{}
	passed   atomic.Pointer[[]byte]
}

func hashedLogin(name string, hash []byte, derive func(string) []byte) *login {
	return &login{name: name, hash: hash, derive: derive, deriving: make(chan struct{}, 1)}
}

func plainLogin(name, password string) *login { return hashedLogin(name, digest(password), digest) }

func digest(text string) []byte {
	sum := sha256.Sum256([]byte(text))
	return sum[:]
}

func (l *login) admits(r *http.Request) bool {
	name, password, sent := r.BasicAuth()
	return sent && l.verify(r, password) && subtle.ConstantTimeCompare(digest(name), digest(l.name)) == 1
}

func (l *login) verify(r *http.Request, password string) bool {
	sum := digest(password)
	if passed := l.passed.Load(); passed != nil {
		return subtle.ConstantTimeCompare(sum, *passed) == 1
	}
	select {
	case l.deriving <- struct{}{}:
		defer func() { <-l.deriving }()
	case <-r.Context().Done():
		return false
	}
	ok := subtle.ConstantTimeCompare(l.derive(password), l.hash) == 1
	if ok {
		l.passed.Store(&sum)
	}
	return ok
}
