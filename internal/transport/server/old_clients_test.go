package server

import (
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/insight/meter"
	"github.com/highwater/highwater/internal/security/sasl"
)

// outdatedLogin accepts everybody.
type outdatedLogin struct{}

func (outdatedLogin) Step(time.Time, []byte) ([]byte, *sasl.Identity, error) {
	return nil, &sasl.Identity{Principal: "User:ann", Outdated: "an old way"}, nil
}

func TestOldLoginIsCounted(t *testing.T) {
	requests := new(meter.Requests)
	w := start(t, Config{Requests: requests, Listeners: []Listener{{Name: "LOGIN", Host: "127.0.0.1", MaxLoginBytes: 1000,
		SASL: []sasl.Mechanism{{Begin: func() sasl.Exchange { return outdatedLogin{} }, WithoutHandshake: true}},
	}}}, nil)
	for range 2 {
		c := w.dial()
		c.send([]byte{0, 0, 0, 1, 0x60}, frame(echoKey, 0, 1, false, nil))
		c.expect(1, "")
	}
	if log := w.log.String(); requests.OldLogins.Load() != 2 || strings.Count(log, "principal=User:ann uses=") != 1 {
		t.Errorf("%d logins, and the log:\n%s", requests.OldLogins.Load(), log)
	}
}
