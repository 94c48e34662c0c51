package saslconf

import (
	"cmp"
	"context"
	"crypto/md5"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	franz "github.com/twmb/franz-go/pkg/sasl"
	"golang.org/x/text/encoding/charmap"
)

// digest is the client of DIGEST-MD5 (RFC 2831), without a security layer. The mechanism is
// obsolete, and Go's SASL libraries leave it out, but ZooKeeper has no other one for passwords.
type digest struct {
	user, password string
	uri            string // the service and its host
}

func (digest) Name() string { return "DIGEST-MD5" }

// Authenticate returns an empty message, because the server speaks first.
func (d digest) Authenticate(context.Context, string) (franz.Session, []byte, error) {
	return &digestSession{digest: d, clientNonce: rand.Text()}, nil, nil
}

// digestSession is one login.
type digestSession struct {
	digest
	clientNonce string
	serverProof string // what the server must send, or "" before its challenge
}

var digestDirective = regexp.MustCompile(`([\w-]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^\s,]*))`)

// Challenge answers the server's challenge, and then checks that the server knows the password.
func (s *digestSession) Challenge(message []byte) (done bool, reply []byte, err error) {
	got := map[string]string{}
	for _, m := range digestDirective.FindAllStringSubmatch(string(message), -1) {
		got[strings.ToLower(m[1])] = jaasEscape.ReplaceAllStringFunc(m[2], func(e string) string { return e[1:] }) + m[3]
	}
	if s.serverProof != "" {
		if subtle.ConstantTimeCompare([]byte(got["rspauth"]), []byte(s.serverProof)) != 1 {
			return false, nil, errors.New("the server has not confirmed the password")
		}
		return true, nil, nil
	}
	realm, nonce := got["realm"], got["nonce"]
	if nonce == "" {
		return false, nil, errors.New("the server has sent no DIGEST-MD5 challenge")
	}
	if !slices.Contains(strings.Split(strings.ReplaceAll(cmp.Or(got["qop"], "auth"), " ", ""), ","), "auth") {
		return false, nil, errors.New("the server wants a SASL security layer, which is not supported; use TLS instead")
	}
	secret := md5.Sum([]byte(latin1(s.user) + ":" + latin1(realm) + ":" + latin1(s.password)))
	key := md5.Sum(fmt.Appendf(nil, "%s:%s:%s", secret[:], nonce, s.clientNonce))
	proof := func(method string) string {
		target := md5.Sum([]byte(method + ":" + s.uri))
		return fmt.Sprintf("%x", md5.Sum(fmt.Appendf(nil, "%x:%s:00000001:%s:auth:%x", key, nonce, s.clientNonce, target)))
	}
	s.serverProof = proof("")
	quote := strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace
	return false, fmt.Appendf(nil, `charset=utf-8,username="%s",realm="%s",nonce="%s",nc=00000001,cnonce="%s",digest-uri="%s",response=%s,qop=auth`,
		quote(s.user), quote(realm), quote(nonce), s.clientNonce, s.uri, proof("AUTHENTICATE")), nil
}

// latin1 returns text in ISO 8859-1 if that has all its characters, as the hash requires.
func latin1(text string) string {
	if narrow, err := charmap.ISO8859_1.NewEncoder().String(text); err == nil {
		return narrow
	}
	return text
}
