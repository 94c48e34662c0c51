package kerberos

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/keytab"
)

// TestSilentKDC checks that a login ends with its context while the KDC doesn't answer.
func TestSilentKDC(t *testing.T) {
	kdc, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer kdc.Close()
	keys, dir := keytab.New(), t.TempDir()
	if err := keys.AddEntry("ann", "HOME", "one", time.Now(), 1, etypeID.AES256_CTS_HMAC_SHA1_96); err != nil {
		t.Fatal(err)
	}
	data, err := keys.Marshal()
	login := Login{Config: filepath.Join(dir, "krb5.conf"), Keytab: filepath.Join(dir, "keytab"), Principal: "ann@HOME"}
	conf := fmt.Appendf(nil, "[libdefaults]\nudp_preference_limit = 1\n[realms]\nHOME = {\nkdc = %s\n}\n", kdc.Addr())
	if err := errors.Join(err, os.WriteFile(login.Keytab, data, 0o600), os.WriteFile(login.Config, conf, 0o600)); err != nil {
		t.Fatal(err)
	}
	m, err := login.Client("kafka")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		if c, err := kdc.Accept(); err == nil {
			cancel()
			<-t.Context().Done()
			c.Close()
		}
	}()
	if _, _, err := m.Authenticate(ctx, "localhost:9092"); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want the context's error", err)
	}
}
