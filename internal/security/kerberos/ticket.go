package kerberos

// This file gets tickets from a KDC.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jcmturner/gokrb5/v8/client"
	krb5 "github.com/jcmturner/gokrb5/v8/config"
	"github.com/jcmturner/gokrb5/v8/credentials"
	"github.com/jcmturner/gokrb5/v8/iana/flags"
	"github.com/jcmturner/gokrb5/v8/iana/nametype"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"
)

// ticket is a ticket for a service, with what a client needs to use it.
type ticket struct {
	messages.Ticket
	key    types.EncryptionKey
	client types.PrincipalName
	realm  string // the client's
	// renew and expires are read by the monotonic clock. They are zero for a ticket cache.
	renew, expires time.Time
	// unconfirmed is set from sending the ticket until the service accepts it. If it stays set, the
	// service's key may have been replaced.
	unconfirmed atomic.Bool
}

// fetch gets a ticket for a service on a host. It reads all files again, because kinit replaces the
// ticket cache and ktadd the keytab.
func (l Login) fetch(ctx context.Context, service, host string) (t *ticket, err error) {
	defer func() {
		if recover() != nil { // gokrb5 doesn't check lengths
			t, err = nil, errors.New("the ticket cache or the KDC's reply is damaged")
		}
	}()
	conf, err := l.config()
	if err != nil {
		return nil, err
	}
	// The service's session key must be AES. The client's own key may have an older type.
	d := &conf.LibDefaults
	d.DefaultTGSEnctypeIDs = slices.DeleteFunc(d.DefaultTGSEnctypeIDs, func(t int32) bool { return !isAES(t) })
	if len(d.DefaultTGSEnctypeIDs) == 0 {
		return nil, errors.New("krb5.conf allows no AES; add aes256-cts-hmac-sha1-96 to default_tgs_enctypes or permitted_enctypes")
	}
	open := l.fromKeytab
	if l.Keytab == "" {
		open = l.fromCache
	}
	cl, request, err := open(conf)
	if err != nil {
		return nil, err
	}
	defer cl.Destroy() // ends the goroutines that gokrb5 starts for other realms
	t, err = request(service, host)
	if err != nil && strings.Contains(err.Error(), "KDC_ERR_S_PRINCIPAL_UNKNOWN") {
		if full := fullName(ctx, net.DefaultResolver, host, d.DNSCanonicalizeHostname); full != host {
			t, err = request(service, full)
		}
	}
	if err != nil {
		return nil, err
	}
	t.client, t.realm = cl.Credentials.CName(), cl.Credentials.Domain()
	return t, nil
}

// requester asks the KDC for the ticket of a service.
type requester func(service, host string) (*ticket, error)

// cacheType matches the name of a ticket cache that isn't a file.
var cacheType = regexp.MustCompile(`^(KEYRING|KCM|DIR|API|MEMORY):`)

func (l Login) fromCache(conf *krb5.Config) (*client.Client, requester, error) {
	usual := fmt.Sprint("/tmp/krb5cc_", os.Getuid())
	path := strings.TrimPrefix(cmp.Or(l.Cache, os.Getenv("KRB5CCNAME"), usual), "FILE:")
	if cacheType.MatchString(path) {
		return nil, nil, fmt.Errorf("the ticket cache %s is not a file; set KRB5CCNAME=FILE:%s and run kinit", path, usual)
	}
	var cl *client.Client
	cache, err := credentials.LoadCCache(path)
	if err == nil {
		cl, err = client.NewFromCCache(cache, conf)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("read the ticket cache %s: %w; run kinit -c FILE:%[1]s, or set keyTab and principal", path, err)
	}
	return cl, func(service, host string) (t *ticket, err error) {
		t = new(ticket)
		t.Ticket, t.key, err = cl.GetServiceTicket(service + "/" + host)
		return t, err
	}, nil
}

// otherVersion matches gokrb5's error for a reply whose key version isn't in the keytab. It has no
// other way to return that version.
var otherVersion = regexp.MustCompile(`matching key not found .* kvno: ([1-9]\d*)`)

func (l Login) fromKeytab(conf *krb5.Config) (*client.Client, requester, error) {
	name, realm := types.ParseSPNString(l.Principal)
	realm = cmp.Or(realm, conf.LibDefaults.DefaultRealm)
	if realm == "" {
		return nil, nil, fmt.Errorf("the principal %s has no realm; append @REALM, or set default_realm in krb5.conf", l.Principal)
	}
	keys, err := l.keys(realm)
	if err != nil {
		return nil, nil, err
	}
	// The KDC chooses among the offered types, so offer only those that have a key. A renewal may
	// have dropped a type, so the newest keys come first.
	allowed := conf.LibDefaults.DefaultTktEnctypeIDs
	keys = slices.DeleteFunc(keys, func(k key) bool { return !slices.Contains(allowed, k.KeyType) })
	if len(keys) == 0 {
		return nil, nil, fmt.Errorf("%s has no key for %s of a type that is supported and that krb5.conf allows; compare klist -ke with default_tkt_enctypes, and use AES", l.Keytab, l.Principal)
	}
	slices.SortStableFunc(keys, func(a, b key) int {
		return cmp.Or(cmp.Compare(b.version, a.version), slices.Index(allowed, a.KeyType)-slices.Index(allowed, b.KeyType))
	})
	conf.LibDefaults.DefaultTktEnctypeIDs = nil
	for _, k := range keys {
		if offered := &conf.LibDefaults.DefaultTktEnctypeIDs; !slices.Contains(*offered, k.KeyType) {
			*offered = append(*offered, k.KeyType)
		}
	}
	req, err := messages.NewASReqForTGT(realm, conf, name)
	if err != nil {
		return nil, nil, err
	}
	// canonicalize is only for the service. gokrb5 refuses a reply with another name of the client.
	types.UnsetFlag(&req.ReqBody.KDCOptions, flags.Canonicalize)
	cl, reply, err := exchangeKeys(conf, req, keys)
	// The versions of a principal that was created again begin at 1.
	if last := slices.MaxFunc(keys, func(a, b key) int { return a.written.Compare(b.written) }); err != nil && last.version != keys[0].version {
		cl, reply, err = exchangeKeys(conf, req, preferring(last.version, keys))
	}
	if err != nil {
		return nil, nil, fmt.Errorf("log in at the KDC: %w; check the KDC's address, the clocks, and that %s has the current key of %s", err, l.Keytab, l.Principal)
	}
	return cl, func(service, host string) (*ticket, error) {
		name, mapped := types.NewPrincipalName(nametype.KRB_NT_PRINCIPAL, service+"/"+host), conf.ResolveRealm(strings.ToLower(host))
		t, err := serviceTicket(cl, reply.KDCRepFields, name, cmp.Or(mapped, realm))
		if other := conf.LibDefaults.DefaultRealm; err != nil && mapped == "" && other != "" && other != realm {
			if t, otherErr := serviceTicket(cl, reply.KDCRepFields, name, other); otherErr == nil {
				return t, nil
			}
		}
		return t, err
	}, nil
}

// exchangeKeys logs in with the first key of the type that the KDC chooses. If the KDC names a
// version that the keys have, it uses that one.
func exchangeKeys(conf *krb5.Config, req messages.ASReq, keys []key) (*client.Client, messages.ASRep, error) {
	name, realm := req.ReqBody.CName, req.ReqBody.Realm
	logIn := func(version uint32) (*client.Client, messages.ASRep, error) {
		// Active Directory doesn't support FAST negotiation, and Java doesn't use it.
		cl := client.NewWithKeytab(name.PrincipalNameString(), realm, keytabOf(name, realm, int(version), preferring(version, keys)...), conf, client.DisablePAFXFAST(true))
		reply, err := cl.ASExchange(realm, req, 0)
		return cl, reply, err
	}
	cl, reply, err := logIn(keys[0].version)
	if m := otherVersion.FindStringSubmatch(fmt.Sprint(err)); m != nil {
		version, _ := strconv.ParseUint(m[1], 10, 32)
		return logIn(uint32(version))
	}
	return cl, reply, err
}

// preferring returns the keys with those of one version at the front.
func preferring(version uint32, keys []key) []key {
	var front, back []key
	for _, k := range keys {
		if k.version == version {
			front = append(front, k)
		} else {
			back = append(back, k)
		}
	}
	return append(front, back...)
}

// serviceTicket exchanges the result of a login for the ticket of a service in a realm.
func serviceTicket(cl *client.Client, have messages.KDCRepFields, name types.PrincipalName, realm string) (*ticket, error) {
	exchange := func(name types.PrincipalName, at string) error {
		_, reply, err := cl.TGSREQGenerateAndExchange(name, at, have.Ticket, have.DecryptedEncPart.Key, false)
		have = reply.KDCRepFields
		return err
	}
	if own := cl.Credentials.Domain(); realm != own {
		if err := exchange(types.NewPrincipalName(nametype.KRB_NT_SRV_INST, "krbtgt/"+realm), own); err != nil {
			return nil, err
		}
	}
	if err := exchange(name, realm); err != nil {
		return nil, err
	}
	// Both times are from the KDC's clock. Kafka also renews after 80% of the lifetime.
	now, life := time.Now(), have.DecryptedEncPart.EndTime.Sub(have.DecryptedEncPart.AuthTime)
	return &ticket{Ticket: have.Ticket, key: have.DecryptedEncPart.Key, renew: now.Add(life / 5 * 4), expires: now.Add(life)}, nil
}

type resolver interface {
	LookupHost(ctx context.Context, host string) ([]string, error)
	LookupAddr(ctx context.Context, address string) ([]string, error)
}

// fullName returns the name that Java uses for a host in a principal. It is in lower case. DNS may
// complete it, but not replace it, because DNS could name an attacker's host.
func fullName(ctx context.Context, dns resolver, host string, complete bool) string {
	short := strings.ToLower(strings.TrimSuffix(host, "."))
	if !complete {
		return short
	}
	addresses, _ := dns.LookupHost(ctx, host) // without an answer, the name stays as it is
	if len(addresses) == 0 {
		return short
	}
	names, _ := dns.LookupAddr(ctx, addresses[0])
	if len(names) == 0 {
		return short
	}
	name := strings.ToLower(strings.TrimSuffix(names[0], "."))
	if !strings.HasPrefix(name, short+".") {
		return short
	}
	if back, _ := dns.LookupHost(ctx, name); !slices.Contains(back, addresses[0]) {
		return short
	}
	return name
}
