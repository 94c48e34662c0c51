package saslconf

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	franz "github.com/twmb/franz-go/pkg/sasl"
	franzplain "github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/highwater/highwater/internal/sasl"
)

// Client returns the mechanism with which a tool or a node logs in. If it implements
// ClosingMechanism, the caller must close it.
func (p Properties) Client() (franz.Mechanism, error) {
	options, err := p.options()
	if err := cmp.Or(err, p.checkClasses("sasl.client.callback.handler.class", "sasl.login.callback.handler.class", "sasl.login.class")); err != nil {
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
		return nil, fmt.Errorf("the login module for %s needs the options username and password; add them to %s or to the JAAS file", p.Mechanism, p.jaasKey())
	case p.Mechanism == sasl.ScramSHA256:
		return auth.AsSha256Mechanism(), nil
	case p.Mechanism == sasl.ScramSHA512:
		return auth.AsSha512Mechanism(), nil
	}
	return franzplain.Auth{User: auth.User, Pass: auth.Pass}.AsMechanism(), nil
}
