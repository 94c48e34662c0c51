package saslconf

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	franz "github.com/twmb/franz-go/pkg/sasl"
	franzplain "github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/highwater/highwater/internal/security/sasl"
)

// ErrNoLogin indicates that a JAAS entry is valid for a listener, but not for logging in.
var ErrNoLogin = errors.New("no credentials")

// Client returns the mechanism with which a tool or a node logs in. After its first login or
// Prepare, it may renew tokens in the background until Close.
func (p Properties) Client() (franz.Mechanism, error) {
	options, err := p.options()
	if err := cmp.Or(p.checkClasses("sasl.client.callback.handler.class", "sasl.login.callback.handler.class", "sasl.login.class"), err); err != nil {
		return nil, err
	}
	auth := scram.Auth{User: options["username"], Pass: options["password"], IsToken: strings.EqualFold(options["tokenauth"], "true")}
	switch {
	case p.Mechanism == oauth:
		return p.oauthClient(options)
	case p.Mechanism == gssapi:
		service := cmp.Or(options["serviceName"], p.Get("sasl.kerberos.service.name"))
		if service == "" {
			return nil, errors.New("GSSAPI needs the first component of the brokers' principals; set sasl.kerberos.service.name")
		}
		return kerberosLogin(options).Client(service)
	case auth.User == "" || auth.Pass == "":
		return nil, fmt.Errorf("%w for %s; add the options username and password to %s or to the JAAS file", ErrNoLogin, p.Mechanism, p.jaasKey())
	case p.Mechanism == sasl.ScramSHA256:
		return auth.AsSha256Mechanism(), nil
	case p.Mechanism == sasl.ScramSHA512:
		return auth.AsSha512Mechanism(), nil
	}
	return franzplain.Auth{User: auth.User, Pass: auth.Pass}.AsMechanism(), nil
}

// Prepare lets a mechanism get its token before the first login needs it. It doesn't wait. m may be
// nil.
func Prepare(m franz.Mechanism) {
	if b, ok := m.(bearer); ok {
		b.source.start(context.Background())
	}
}

// Close ends a mechanism's work in the background, and waits for that. m may be nil.
func Close(m franz.Mechanism) {
	if c, ok := m.(franz.ClosingMechanism); ok {
		c.Close()
	}
}

// Failing returns a mechanism whose logins fail with err.
func Failing(name string, err error) franz.Mechanism { return failing{name, err} }

type failing struct {
	name string
	err  error
}

func (f failing) Name() string { return f.name }

func (f failing) Authenticate(context.Context, string) (franz.Session, []byte, error) {
	return nil, nil, f.err
}
