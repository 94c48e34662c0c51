package saslconf

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/go-jose/go-jose/v4"
)

type jsonKey = jose.JSONWebKey

var (
	// keyNumbers lists the fields with the public numbers of each key type (RFC 7518, section 6).
	keyNumbers = map[string][]string{"RSA": {"n", "e"}, "EC": {"x", "y"}, "OKP": {"x"}}
	// coordinateSizes contains the bytes of a coordinate on each curve.
	coordinateSizes = map[string]int{"P-256": 32, "P-384": 48, "P-521": 66}
	// algorithmName matches registered algorithms. Some providers write RSA or SHA256withRSA.
	algorithmName = regexp.MustCompile(`^([RPEH]S\d+|EdDSA$|RSA-OAEP|RSA1_5|ECDH)`)
)

// parseKey parses a JSON Web Key. go-jose refuses a key for any irregular field, and Java doesn't.
// So go-jose only gets the fields that verification needs, in their regular form.
func parseKey(fields map[string]any) (key jsonKey, err error) {
	text := func(name string) string { s, _ := fields[name].(string); return s }
	numbers, ok := keyNumbers[text("kty")]
	if !ok {
		return key, fmt.Errorf("kty %.20q is not a type of public key", text("kty"))
	}
	regular := map[string]string{"kty": text("kty"), "kid": text("kid"), "use": text("use"), "crv": text("crv")}
	if algorithmName.MatchString(text("alg")) {
		regular["alg"] = text("alg")
	}
	for _, name := range numbers {
		b, err := decodeBase64(text(name))
		if err != nil {
			return key, fmt.Errorf("%s is not base64", name)
		} else if len(b) == 0 {
			return key, fmt.Errorf("%s is missing", name)
		}
		if size := coordinateSizes[text("crv")]; size > 0 {
			b = bytes.TrimLeft(b, "\x00")
			b = append(make([]byte, max(size-len(b), 0)), b...)
		}
		regular[name] = base64.RawURLEncoding.EncodeToString(b)
	}
	data, _ := json.Marshal(regular) // only strings
	if err := key.UnmarshalJSON(data); err != nil {
		return key, err
	}
	return key, checkCertificate(key, fields["x5c"])
}

// checkCertificate returns an error if the first certificate in x5c contradicts the key.
func checkCertificate(key jsonKey, x5c any) error {
	chain, _ := x5c.([]any)
	if len(chain) == 0 {
		return nil
	}
	der, _ := decodeBase64(fmt.Sprint(chain[0])) // an unreadable certificate contradicts nothing
	public, ok := key.Key.(interface{ Equal(crypto.PublicKey) bool })
	if cert, err := x509.ParseCertificate(der); err == nil && cert.PublicKey != nil && ok && !public.Equal(cert.PublicKey) {
		return errors.New("the certificate in x5c has another key")
	}
	return nil
}

// decodeBase64 accepts both alphabets, with or without padding.
func decodeBase64(text string) ([]byte, error) {
	return base64.RawURLEncoding.DecodeString(strings.NewReplacer("+", "-", "/", "_", "=", "", " ", "").Replace(text))
}
