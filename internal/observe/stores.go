package observe

import (
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/internal/security/tlsconf"
)

// reloadTime is the age at which the next handshake reads the stores again.
const reloadTime = time.Minute

// stores holds the listener's certificates and picks up renewed files.
type stores struct {
	get    func(key string) string
	log    *slog.Logger
	config atomic.Pointer[tls.Config]
	inUse  atomic.Pointer[tlsconf.Settings] // the source of config
	readAt atomic.Pointer[time.Time]
}

func (s *stores) load(now time.Time) error {
	s.readAt.Store(&now)
	settings, err := tlsconf.Load(s.get)
	if err != nil {
		return err
	}
	server, err := settings.Server(s.get("ssl.client.auth"), "DEFAULT")
	if err != nil {
		return err
	}
	if old := s.inUse.Load(); old != nil {
		if err := old.CheckRenewal(settings, now); err != nil {
			return err
		}
		if err := settings.CheckUse(x509.ExtKeyUsageServerAuth); err != nil && old.CheckUse(x509.ExtKeyUsageServerAuth) == nil {
			return err
		}
	}
	if err := settings.CheckDates(now); err != nil {
		s.log.Warn("certificate of the HTTP listener is not valid now; renew it, or correct the clock", "error", err)
	}
	s.inUse.Store(settings)
	s.config.Store(server.Config())
	return nil
}

func (s *stores) current(now time.Time) *tls.Config {
	if at := s.readAt.Load(); now.Sub(*at) >= reloadTime && s.readAt.CompareAndSwap(at, &now) {
		if err := s.load(now); err != nil {
			s.log.Error("could not reload the certificates of the HTTP listener; keeping the previous ones", "error", err)
		}
	}
	return s.config.Load()
}

func (s *stores) writeExpiry(w *Writer, now time.Time) {
	s.current(now) // a scraper keeps its connection, so there may be no handshake that reloads
	w.Gauge("highwater_http_certificate_expiry_timestamp_seconds", "When the certificate of the HTTP listener expires.").Int(s.inUse.Load().Expiry().Unix())
}
