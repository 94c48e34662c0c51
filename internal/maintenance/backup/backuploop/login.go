package backuploop

import (
	"strings"
	"sync/atomic"

	"github.com/highwater/highwater/internal/client/clientconf"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/security/saslconf"
	"github.com/highwater/highwater/internal/security/tlsconf"
	"github.com/highwater/highwater/internal/transport/peer"
)

// Login has the certificates and credentials of a client's properties. Networks may share one.
type Login struct {
	conf     *clientconf.Config
	security peer.Security
	lastTLS  atomic.Pointer[tlsconf.Settings]
}

// NewLogin reads the files that the properties name. nil gives PLAINTEXT.
func NewLogin(properties map[string]string) (*Login, error) {
	conf, err := clientconf.New(clientconf.Admin, properties)
	if err != nil {
		return nil, err
	}
	l := &Login{conf: conf}
	protocol := strings.ToUpper(conf.Get("security.protocol"))
	if config.UsesTLS(protocol) {
		settings, err := tlsconf.Load(conf.Get)
		if err != nil {
			return nil, err
		}
		l.lastTLS.Store(settings)
		l.security.TLS = l.reloadTLS
	}
	if config.UsesSASL(protocol) {
		l.security.SASL, err = saslconf.Properties{Mechanism: conf.Get("sasl.mechanism"), Get: conf.Get}.Client()
	}
	return l, err
}

// reloadTLS reads the stores for each connection, because a backup outlives its certificates. If
// that fails, the last ones stay in use, because a file may be in the middle of its rotation.
func (l *Login) reloadTLS() *tlsconf.Settings {
	if settings, err := tlsconf.Load(l.conf.Get); err == nil {
		l.lastTLS.Store(settings)
	}
	return l.lastTLS.Load()
}

// Close ends the renewal of tokens and tickets.
func (l *Login) Close() { saslconf.Close(l.security.SASL) }
