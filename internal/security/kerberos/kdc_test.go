package kerberos

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/iana"
	"github.com/jcmturner/gokrb5/v8/iana/errorcode"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/iana/flags"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/iana/msgtype"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"
)

const aes256, aes128 = etypeID.AES256_CTS_HMAC_SHA1_96, etypeID.AES128_CTS_HMAC_SHA1_96

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func write(t *testing.T, path, content string) string {
	t.Helper()
	check(t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o600)))
	return path
}

// testKey describes a key of the realm HOME. Its bytes depend only on secret and kind.
type testKey struct {
	name    string
	secret  byte
	version uint32
	kind    int32
}

// newKeytab returns a keytab whose keys were all written in the same second.
func newKeytab(keys ...testKey) *keytab.Keytab {
	out := keytab.New()
	for i, k := range keys {
		_ = out.AddEntry(k.name, "HOME", "x", time.Unix(1e9, 0), uint8(k.version), etypeID.RC4_HMAC) // the cheapest kind
		size := map[int32]int{aes256: 32, aes128: 16, etypeID.RC4_HMAC: 16}[k.kind]
		out.Entries[i].Key = types.EncryptionKey{KeyType: k.kind, KeyValue: slices.Repeat([]byte{k.secret}, size)}
		out.Entries[i].KVNO = k.version
	}
	return out
}

func writeKeytab(t *testing.T, path string, keys ...testKey) string {
	t.Helper()
	data, err := newKeytab(keys...).Marshal()
	check(t, err)
	return write(t, path, string(data))
}

// testKDC issues tickets for the realm HOME. Like Active Directory, it names the version of the
// client's key in its reply.
type testKDC struct {
	addr string

	mu       sync.Mutex
	keys     *keytab.Keytab
	life     time.Duration
	requests int
	// unversioned leaves the version of the client's key out of replies.
	unversioned bool
	// referrals lists for each request whether it has allowed a referral.
	referrals []bool
}

func startKDC(t *testing.T) *testKDC {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	k, done := &testKDC{addr: l.Addr().String()}, make(chan struct{})
	t.Cleanup(func() { l.Close(); <-done })
	go func() {
		defer close(done)
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			var size uint32
			_ = binary.Read(c, binary.BigEndian, &size)
			request, _ := io.ReadAll(io.LimitReader(c, int64(size)))
			reply, err := k.answer(request)
			if err != nil {
				t.Error(err)
			}
			_, _ = c.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(reply))), reply...))
			c.Close()
		}
	}()
	return k
}

// set replaces the principals and the lifetime of tickets. It returns the number of requests so
// far.
func (k *testKDC) set(life time.Duration, keys ...testKey) int {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.life, k.keys = life, newKeytab(append(keys, testKey{"krbtgt/HOME", 99, 1, aes256})...)
	return k.requests
}

func (k *testKDC) config() string {
	return fmt.Sprintf("[libdefaults]\ndefault_realm = HOME\nudp_preference_limit = 1\ndns_lookup_kdc = false\n[realms]\nHOME = {\nkdc = %s\n}\n", k.addr)
}

func (k *testKDC) answer(request []byte) ([]byte, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.requests++
	var as messages.ASReq
	var tgs messages.TGSReq
	var key types.EncryptionKey
	var version int
	var body messages.KDCReqBody
	refuse := func(code int32) ([]byte, error) {
		e := messages.NewKRBError(body.SName, "HOME", code, "")
		return e.Marshal()
	}
	kind, usage := msgtype.KRB_AS_REP, uint32(keyusage.AS_REP_ENCPART)
	if as.Unmarshal(request) == nil {
		body = as.ReqBody
		for _, etype := range body.EType {
			if key, version, _ = k.keys.GetEncryptionKey(body.CName, "HOME", 0, etype); version != 0 {
				break
			}
		}
		if version == 0 {
			return refuse(errorcode.KDC_ERR_ETYPE_NOSUPP)
		}
	} else {
		var proof messages.APReq
		if err := tgs.Unmarshal(request); err != nil {
			return nil, err
		}
		if err := errors.Join(proof.Unmarshal(tgs.PAData[0].PADataValue), proof.Ticket.DecryptEncPart(k.keys, nil)); err != nil {
			return nil, err
		}
		body, key = tgs.ReqBody, proof.Ticket.DecryptedEncPart.Key
		kind, usage = msgtype.KRB_TGS_REP, keyusage.TGS_REP_ENCPART_SESSION_KEY
	}
	k.referrals = append(k.referrals, types.IsFlagSet(&body.KDCOptions, flags.Canonicalize))
	if k.unversioned {
		version = 0
	}
	_, serverVersion, err := k.keys.GetEncryptionKey(body.SName, "HOME", 0, aes256)
	if err != nil {
		return refuse(errorcode.KDC_ERR_S_PRINCIPAL_UNKNOWN)
	}
	now := time.Now().UTC()
	end := now.Add(k.life)
	ticket, session, err := messages.NewTicket(body.CName, "HOME", body.SName, "HOME", types.NewKrbFlags(), k.keys, aes256, serverVersion, now, now, end, end)
	if err != nil {
		return nil, err
	}
	secret := messages.EncKDCRepPart{Key: session, Nonce: body.Nonce, Flags: types.NewKrbFlags(), AuthTime: now, StartTime: now, EndTime: end, SRealm: "HOME", SName: body.SName}
	plain, err := secret.Marshal()
	if err != nil {
		return nil, err
	}
	reply := messages.KDCRepFields{PVNO: iana.PVNO, MsgType: kind, CRealm: "HOME", CName: body.CName, Ticket: ticket}
	if reply.EncPart, err = crypto.GetEncryptedData(plain, key, usage, version); err != nil {
		return nil, err
	}
	if kind == msgtype.KRB_AS_REP {
		return (&messages.ASRep{KDCRepFields: reply}).Marshal()
	}
	return (&messages.TGSRep{KDCRepFields: reply}).Marshal()
}
