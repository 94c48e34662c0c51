package kerberos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/jcmturner/gokrb5/v8/client"
	"github.com/jcmturner/gokrb5/v8/config"
	"github.com/jcmturner/gokrb5/v8/credentials"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/types"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/kerberos"
)

// Login describes a Kerberos identity, like the options of Java's Krb5LoginModule.
type Login struct {
	Config    string // the path of krb5.conf; "" means the system's
	Principal string
	Keytab    string // "" makes a client use the ticket cache
	Cache     string // the path of the ticket cache; "" means the user's
}

// Client returns the mechanism that logs in to brokers whose principals begin with service.
func (l Login) Client(service string) (sasl.Mechanism, error) {
	conf, err := l.config()
	if err != nil {
		return nil, err
	}
	if l.Keytab == "" {
		path := strings.TrimPrefix(cmp.Or(l.Cache, os.Getenv("KRB5CCNAME"), fmt.Sprint("/tmp/krb5cc_", os.Getuid())), "FILE:")
		// Read the cache for each login, because kinit replaces it.
		return mechanism{close: func() {}, Mechanism: kerberos.Kerberos(func(context.Context) (kerberos.Auth, error) {
			cl, err := fromCache(path, conf)
			if err != nil {
				err = fmt.Errorf("read the ticket cache %s: %w; run kinit, or set keyTab and principal", path, err)
			}
			return kerberos.Auth{Client: cl, Service: service}, err
		})}, nil
	}
	keys, err := l.keytab()
	if err != nil {
		return nil, err
	}
	name, realm, _ := strings.Cut(l.Principal, "@")
	// Active Directory doesn't support FAST negotiation, and Java doesn't use it.
	cl := client.NewWithKeytab(name, cmp.Or(realm, conf.LibDefaults.DefaultRealm), keys, conf, client.DisablePAFXFAST(true))
	return mechanism{kerberos.Auth{Client: cl, Service: service}.AsMechanism(), cl.Destroy}, nil
}

// mechanism lets a login end with its context. gokrb5 has no contexts, so the request to a silent
// KDC continues in the background until its own timeout.
type mechanism struct {
	sasl.Mechanism
	close func()
}

func (m mechanism) Close() { m.close() }

func (m mechanism) Authenticate(ctx context.Context, host string) (sasl.Session, []byte, error) {
	var session sasl.Session
	var message []byte
	done := make(chan error, 1)
	go func() {
		var err error
		session, message, err = m.Mechanism.Authenticate(ctx, host)
		done <- err
	}()
	select {
	case err := <-done:
		return session, message, err
	case <-ctx.Done():
		return nil, nil, fmt.Errorf("wait for the KDC: %w", ctx.Err())
	}
}

func fromCache(path string, conf *config.Config) (cl *client.Client, err error) {
	defer func() {
		if recover() != nil { // gokrb5 doesn't check the file's length
			err = errors.New("the file is truncated")
		}
	}()
	cache, err := credentials.LoadCCache(path)
	if err != nil {
		return nil, err
	}
	return client.NewFromCCache(cache, conf)
}

func (l Login) config() (*config.Config, error) {
	path := cmp.Or(l.Config, os.Getenv("KRB5_CONFIG"), "/etc/krb5.conf")
	conf, err := config.Load(path)
	if _, harmless := errors.AsType[config.UnsupportedDirective](err); err != nil && !harmless {
		return nil, fmt.Errorf("read %s: %w; name another file with -Djava.security.krb5.conf in KAFKA_OPTS", path, err)
	}
	return conf, nil
}

// keytab reads the keytab, which must have a key for the principal.
func (l Login) keytab() (*keytab.Keytab, error) {
	if l.Keytab == "" || l.Principal == "" {
		return nil, errors.New("the options keyTab and principal are required")
	}
	data, err := os.ReadFile(l.Keytab)
	if err != nil {
		return nil, fmt.Errorf("read keyTab: %w", err)
	}
	keys := keytab.New()
	if keys.Unmarshal(data) != nil { // the error may quote the file
		return nil, fmt.Errorf("%s is not a keytab", l.Keytab)
	}
	name, realm := types.ParseSPNString(l.Principal)
	for _, e := range keys.Entries {
		if slices.Equal(e.Principal.Components, name.NameString) && (realm == "" || realm == e.Principal.Realm) {
			return keys, nil
		}
	}
	return nil, fmt.Errorf("%s has no key for %s; list its principals with klist -k", l.Keytab, l.Principal)
}
