package clientconf

import (
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/security/saslconf"
	"github.com/highwater/highwater/internal/security/tlsconf"
)

// Login has the certificates and credentials with which a client reaches a cluster. Connections may
// share one. The zero value stands for PLAINTEXT.
type Login struct {
	// TLS returns the certificates for a new connection. It is nil without TLS.
	TLS func() *tlsconf.Settings
	// SASL is nil without SASL.
	SASL sasl.Mechanism

	stores *certificates // nil without TLS
}

// Login reads the files that the properties name.
func (c *Config) Login() (Login, error) { return NewLogin(c.Protocol(), c.SASL(c.log)) }

// LogTo sets the log for the later failures of the logins that are made from c afterwards.
func (c *Config) LogTo(log *slog.Logger) { c.log = log }

// Protocol returns security.protocol in upper case.
func (c *Config) Protocol() string { return strings.ToUpper(c.Get("security.protocol")) }

// SASL returns the properties of a login. log may be nil.
func (c *Config) SASL(log *slog.Logger) saslconf.Properties {
	return saslconf.Properties{Mechanism: c.Get("sasl.mechanism"), Get: c.Get, Log: log}
}

// NewLogin is for properties that don't come from a client's file. It also takes ssl.* from p.
func NewLogin(protocol string, p saslconf.Properties) (l Login, err error) {
	if config.UsesTLS(protocol) {
		c := &certificates{get: p.Get, log: p.Log, readAt: time.Now()}
		if c.last, err = tlsconf.Load(p.Get); err != nil {
			return Login{}, err
		}
		l.TLS, l.stores = c.current, c
	}
	if config.UsesSASL(protocol) {
		l.SASL, err = p.Client()
	}
	return l, err
}

// Reread reads the stores without waiting for a new connection. It returns why the last good
// certificates are still in use, or nil.
func (l Login) Reread() error {
	if l.stores == nil {
		return nil
	}
	_, err := l.stores.read()
	return err
}

// Close ends the renewal of tokens and tickets.
func (l Login) Close() { saslconf.Close(l.SASL) }

// rereadTime keeps a client that connects in a loop from decrypting its stores each time. It is a
// guess.
const rereadTime = time.Second

// certificates follows the renewal of the stores, because a service outlives its certificates.
type certificates struct {
	get func(key string) string
	log *slog.Logger

	mu      sync.Mutex
	last    *tlsconf.Settings // the last that could be read
	readAt  time.Time
	failure error // of the reading at that time
}

func (c *certificates) current() *tlsconf.Settings {
	settings, _ := c.read() // it has logged the error
	return settings
}

// read keeps the last certificates while the stores are unreadable, because a file may be in the
// middle of its rotation.
func (c *certificates) read() (*tlsconf.Settings, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.readAt) < rereadTime {
		return c.last, c.failure
	}
	renewed, err := tlsconf.Load(c.get)
	if err == nil {
		err = c.last.CheckReread(renewed)
	}
	if err == nil {
		c.last = renewed
	} else if c.failure == nil && c.log != nil {
		c.log.Warn("could not read a client's certificates again; keeping the previous ones", "error", err)
	}
	c.readAt, c.failure = time.Now(), err
	return c.last, err
}
