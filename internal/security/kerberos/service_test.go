package kerberos

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jcmturner/gofork/encoding/asn1"
	"github.com/jcmturner/gokrb5/v8/asn1tools"
	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/gssapi"
	"github.com/jcmturner/gokrb5/v8/iana/asnAppTag"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"

	"github.com/highwater/highwater/internal/config"
)

// TestService issues tickets itself, to cover those that a KDC wouldn't. test/security uses a real
// KDC and real clients.
func TestService(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	const aes = etypeID.AES256_CTS_HMAC_SHA1_96
	now, keys, dir := time.Now().UTC(), keytab.New(), t.TempDir()
	must(errors.Join(keys.AddEntry("kafka/host", "HOME", "one", now, 1, aes), keys.AddEntry("mail/host", "HOME", "two", now, 1, aes)))
	data, err := keys.Marshal()
	login := Login{Config: filepath.Join(dir, "krb5.conf"), Keytab: filepath.Join(dir, "keytab"), Principal: "kafka/host@HOME"}
	must(errors.Join(err, os.WriteFile(login.Keytab, data, 0o600), os.WriteFile(login.Config, []byte("[libdefaults]\ndefault_realm = HOME\n"), 0o600)))
	service, err := NewService(login, []string{"DEFAULT"})
	must(err)

	// conversation returns the two messages of a client whose clock is off by skew.
	conversation := func(realm, server string, skew time.Duration, addresses ...net.IP) [2][]byte {
		ann, end := types.NewPrincipalName(1, "ann"), now.Add(time.Hour)
		ticket, key, err := messages.NewTicket(ann, realm, types.NewPrincipalName(1, server), "HOME", types.NewKrbFlags(), keys, aes, 1, now, now, end, end)
		must(err)
		if len(addresses) > 0 {
			serviceKey := keys.Entries[0].Key
			opened := ticket
			must(opened.Decrypt(serviceKey))
			opened.DecryptedEncPart.CAddr = types.HostAddressesFromNetIPs(addresses)
			plain, err := asn1.Marshal(opened.DecryptedEncPart)
			must(err)
			ticket.EncPart, err = crypto.GetEncryptedData(asn1tools.AddASNAppTag(plain, asnAppTag.EncTicketPart), serviceKey, keyusage.KDC_REP_TICKET, 1)
			must(err)
		}
		authenticator, err := types.NewAuthenticator("HOME", ann)
		must(err)
		authenticator.CTime = authenticator.CTime.Add(skew)
		req, err := messages.NewAPReq(ticket, key, authenticator)
		must(err)
		first, err := req.Marshal()
		must(err)
		wrap, err := gssapi.NewInitiatorWrapToken([]byte{noSecurityLayer, 0, 0, 0}, key)
		must(err)
		last, err := wrap.Marshal()
		must(err)
		return [2][]byte{asn1tools.AddASNAppTag(append([]byte(requestToken), first...), 0), last}
	}
	f := func(sent [2][]byte, want string) {
		t.Helper()
		e := service.Begin()
		_, id, err := e.Step(now, sent[0])
		if err == nil {
			_, id, err = e.Step(now, sent[1])
		}
		if got := fmt.Sprint(id, err); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	good := conversation("HOME", "kafka/host", 0)
	for n := range good[0] {
		f([2][]byte{good[0][:n], good[1]}, errMalformed.Error())
	}
	f(good, "&{User:ann false")
	f(good, "replay")
	f(conversation("HOME", "kafka/host", 0, net.IPv4(192, 0, 2, 1)), "&{User:ann false")
	f([2][]byte{conversation("HOME", "kafka/host", 0)[0], good[1]}, "wrong signature")
	f(conversation("AWAY", "kafka/host", 0), `no rule matches "ann@AWAY"`)
	f(conversation("HOME", "mail/host", 0), `the ticket for "mail/host" is invalid`)
	f(conversation("HOME", "kafka/host", -time.Hour), "clock skew")
	f(conversation("HOME", "kafka/host", time.Hour), "check the clocks")

	// This follows the advice for a callback handler that let only some of the realm's users in.
	if advice := config.InsteadOfPlugin("sasl.server.callback.handler.class", "GSSAPI"); !strings.Contains(advice, "Narrow the rules, and leave out DEFAULT") {
		t.Errorf("DEFAULT would let the whole realm in: %s", advice)
	}
	for user, want := range map[string]string{"ann": "&{User:ann false", "bob": `no rule matches "ann@HOME"`} {
		service, err = NewService(login, []string{"RULE:[1:$1@$0](" + user + "@HOME)s/@.*//"})
		must(err)
		f(conversation("HOME", "kafka/host", 0), want)
	}

	login.Principal = "kafka/other@HOME"
	if _, err := NewService(login, nil); err == nil || !strings.Contains(err.Error(), "has no key for kafka/other@HOME") {
		t.Errorf("a principal that isn't in the keytab: %v", err)
	}
}
