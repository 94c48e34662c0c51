package clientconf

import (
	"context"

	"github.com/twmb/franz-go/pkg/sasl"
)

// LoginError indicates that a client could not get its credentials, for example from a KDC or an
// identity provider. It tells such errors apart from those of the connection to the broker.
type LoginError struct{ text string }

func (e *LoginError) Error() string { return e.text }

// reporting is a mechanism that returns a *LoginError if it can't begin.
type reporting struct{ sasl.Mechanism }

func (l reporting) Authenticate(ctx context.Context, host string) (sasl.Session, []byte, error) {
	session, message, err := l.Mechanism.Authenticate(ctx, host)
	if err != nil && ctx.Err() == nil {
		err = &LoginError{l.Name() + " login: " + err.Error()}
	}
	return session, message, err
}

// Close implements sasl.ClosingMechanism.
func (l reporting) Close() {
	if c, ok := l.Mechanism.(sasl.ClosingMechanism); ok {
		c.Close()
	}
}
