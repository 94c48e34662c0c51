package tlsconf

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
	"github.com/youmark/pkcs8"
	"software.sslmate.com/src/go-pkcs12"

	"github.com/highwater/highwater/internal/config"
)

// store is the content of a key store or a trust store.
type store struct {
	keys  []any
	certs []*x509.Certificate
}

// secrets contains the passwords of a store.
type secrets struct {
	storeKey   string // the property with the store's password
	store, key string
	wantKeys   bool // false for a trust store
}

var errKeyPassword = errors.New("the private key cannot be decrypted; correct ssl.key.password")

func (s secrets) errPassword() error {
	return fmt.Errorf("the password is wrong, or the file is damaged; correct %s", s.storeKey)
}

func (s *Settings) loadKeys(get func(string) string) error {
	pass := secrets{storeKey: "ssl.keystore.password", store: get("ssl.keystore.password"), key: get("ssl.key.password"), wantKeys: true}
	var st store
	var err error
	switch path, inline := get("ssl.keystore.location"), get("ssl.keystore.key")+get("ssl.keystore.certificate.chain"); {
	case inline != "" && path != "":
		return errors.New("ssl.keystore.location and ssl.keystore.key are both set; remove one of them")
	case inline != "":
		s.keyStore, err = "ssl.keystore.key and ssl.keystore.certificate.chain", st.parsePEM(inline, pass)
	case path != "":
		s.keyStore, err = "ssl.keystore.location="+path, st.read(path, pass)
	default:
		return nil
	}
	if err == nil {
		s.keys, err = st.pairs()
	}
	if err != nil {
		return fmt.Errorf("%s: %w", s.keyStore, err)
	}
	return nil
}

func (s *Settings) loadTrusted(get func(string) string) error {
	pass := secrets{storeKey: "ssl.truststore.password", store: get("ssl.truststore.password")}
	var st store
	var err error
	switch path, inline := get("ssl.truststore.location"), get("ssl.truststore.certificates"); {
	case inline != "" && path != "":
		return errors.New("ssl.truststore.location and ssl.truststore.certificates are both set; remove one of them")
	case inline != "":
		s.trustStore, err = "ssl.truststore.certificates", st.parsePEM(inline, pass)
	case path != "":
		s.trustStore, err = "ssl.truststore.location="+path, st.read(path, pass)
	default:
		s.trustStore = "a trust store (ssl.truststore.location is not set)"
		return nil
	}
	if err == nil && len(st.certs) == 0 {
		err = errors.New("no certificate found")
	}
	if err != nil {
		return fmt.Errorf("%s: %w", s.trustStore, err)
	}
	s.trusted = newPool(st.certs)
	return nil
}

// maxStore limits how much of a file is read. Java's store of all public authorities has 200 KB.
const maxStore = 16 << 20

// read reads a store from a file. Its first bytes decide the format, because keytool has written
// PKCS12 into files called .jks since Java 9.
func (st *store) read(path string, pass secrets) error {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return errors.New("not a regular file")
	}
	f, err := os.Open(path)
	if err != nil {
		return errors.Unwrap(err) // the caller adds the path
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxStore))
	switch {
	case err != nil:
		return err
	case bytes.HasPrefix(data, []byte{0xfe, 0xed, 0xfe, 0xed}):
		return st.parseJKS(data, pass)
	case len(data) > 1 && data[0] == 0x30 && data[1] >= 0x80: // a long ASN.1 sequence
		return st.parsePKCS12(data, pass)
	}
	text := string(config.DecodeText(data))
	if !strings.Contains(text, "-----BEGIN") {
		return errors.New("the file is neither JKS, PKCS12 nor PEM")
	}
	return st.parsePEM(text, pass)
}

// pemBlock matches a PEM block. Package pem needs line breaks, which a value in a properties file
// has lost.
var pemBlock = regexp.MustCompile(`(?s)-+BEGIN\s+([A-Z0-9 ]+)-+(.*?)-+END\s`)

func (st *store) parsePEM(text string, pass secrets) error {
	for _, m := range pemBlock.FindAllStringSubmatch(text, -1) {
		kind := m[1]
		der, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(m[2]), ""))
		isKey := pass.wantKeys && strings.HasSuffix(kind, "PRIVATE KEY")
		switch {
		case kind != "CERTIFICATE" && !isKey:
			continue
		case strings.Contains(m[2], "DEK-Info"):
			return errors.New("the private key has OpenSSL's legacy encryption; convert it with openssl pkcs8 -topk8")
		case err != nil:
			return fmt.Errorf("a %s block is not valid base64", kind)
		case isKey:
			err = st.addKey(kind, der, pass.key)
		default:
			err = st.addCert(der)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (st *store) addCert(der []byte) error {
	c, err := x509.ParseCertificate(der)
	if err != nil {
		return err
	}
	st.certs = append(st.certs, c)
	return nil
}

// addKey adds a private key. kind is the type of its PEM block.
func (st *store) addKey(kind string, der []byte, password string) error {
	var key any
	var err error
	switch kind {
	case "RSA PRIVATE KEY":
		key, err = x509.ParsePKCS1PrivateKey(der)
	case "EC PRIVATE KEY":
		key, err = x509.ParseECPrivateKey(der)
	case "ENCRYPTED PRIVATE KEY":
		if key, err = pkcs8.ParsePKCS8PrivateKey(der, []byte(password)); err != nil {
			key, err = decryptOldKey(der, password)
		}
		if err != nil {
			return errKeyPassword
		}
	default:
		key, err = x509.ParsePKCS8PrivateKey(der)
	}
	if err != nil {
		return errors.New("the private key is not a valid RSA, ECDSA or Ed25519 key")
	}
	st.keys = append(st.keys, key)
	return nil
}

func (st *store) parsePKCS12(data []byte, pass secrets) error {
	key, first, rest, err := pkcs12.DecodeChain(data, pass.store)
	if err == nil {
		st.keys, st.certs = []any{key}, append([]*x509.Certificate{first}, rest...)
		if pass.wantKeys {
			return nil
		}
		return st.dropIssuers()
	}
	if errors.Is(err, pkcs12.ErrIncorrectPassword) {
		return pass.errPassword()
	}
	var trustErr error
	if st.certs, trustErr = pkcs12.DecodeTrustStore(data, pass.store); trustErr == nil {
		return nil
	}
	if !pass.wantKeys {
		err = trustErr
	}
	return fmt.Errorf("%w; convert the store to PEM with openssl pkcs12 -nodes", err)
}

// dropIssuers removes the issuers of the store's key, which Java doesn't trust. A PKCS12 store has
// a second copy of an issuer that was also imported as trusted.
func (st *store) dropIssuers() error {
	pairs, err := st.pairs()
	if err != nil {
		return err
	}
	for _, raw := range pairs[0].Certificate[1:] {
		i := slices.IndexFunc(st.certs, func(c *x509.Certificate) bool { return bytes.Equal(c.Raw, raw) })
		st.certs = slices.Delete(st.certs, i, i+1)
	}
	return nil
}

func (st *store) parseJKS(data []byte, pass secrets) error {
	jks := keystore.New(keystore.WithOrderedAliases(), keystore.WithCaseExactAliases())
	// The checksum comes last. Java doesn't check it for a trust store without a password.
	err := jks.Load(bytes.NewReader(data), latin1(pass.store))
	if err != nil && (pass.wantKeys || pass.store != "" || !strings.Contains(err.Error(), "invalid digest")) {
		return pass.errPassword()
	}
	for _, alias := range jks.Aliases() {
		if e, err := jks.GetTrustedCertificateEntry(alias); err == nil {
			_ = st.addCert(e.Certificate.Content) // copies of cacerts have old ones that Go rejects
			continue
		}
		chain, err := jks.GetPrivateKeyEntryCertificateChain(alias)
		if err != nil {
			return err
		}
		if pass.wantKeys {
			e, err := jks.GetPrivateKeyEntry(alias, latin1(cmp.Or(pass.key, pass.store)))
			if err != nil {
				return errKeyPassword
			}
			if err := st.addKey("PRIVATE KEY", e.PrivateKey, ""); err != nil {
				return err
			}
		} else {
			chain = chain[:min(len(chain), 1)] // Java doesn't trust the issuers of a key
		}
		for _, c := range chain {
			if err := st.addCert(c.Content); err != nil {
				return err
			}
		}
	}
	return nil
}

// latin1 encodes a password for the JKS library, which takes each byte for a character.
func latin1(password string) (out []byte) {
	for _, r := range password {
		out = append(out, byte(r))
	}
	return out
}

// pairs returns each private key with its certificate chain. A store has its certificates in any
// order, and may have unrelated ones.
func (st *store) pairs() ([]tls.Certificate, error) {
	if len(st.keys) == 0 {
		return nil, errors.New("no private key found")
	}
	var out []tls.Certificate
	for _, key := range st.keys {
		signer, ok := key.(crypto.Signer)
		i := slices.IndexFunc(st.certs, func(c *x509.Certificate) bool {
			return ok && signer.Public().(interface{ Equal(crypto.PublicKey) bool }).Equal(c.PublicKey)
		})
		if i < 0 {
			return nil, errors.New("no certificate belongs to the private key")
		}
		pair := tls.Certificate{PrivateKey: key, Leaf: st.certs[i]}
		for left := slices.Clone(st.certs); i >= 0; {
			c := left[i]
			pair.Certificate = append(pair.Certificate, c.Raw)
			left = slices.DeleteFunc(left, c.Equal)
			i = slices.IndexFunc(left, func(issuer *x509.Certificate) bool {
				return bytes.Equal(issuer.RawSubject, c.RawIssuer) && issuer.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
			})
		}
		out = append(out, pair)
	}
	return out, nil
}
