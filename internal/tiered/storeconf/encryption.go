package storeconf

import (
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"strings"

	"github.com/highwater/highwater/internal/config"
)

// minKeyBytes is what RSA-OAEP with SHA3-512 needs for a data key.
const minKeyBytes = 2*64 + 2 + 32

// encryption returns the key pairs, and the one for new segments. The pairs are also loaded while
// encryption is off, so that older segments stay readable.
func (k *keys) encryption() (pairs map[string]*rsa.PrivateKey, active string) {
	pairs = map[string]*rsa.PrivateKey{}
	for _, id := range k.list("encryption.key.pairs") {
		if strings.Contains(id, ":") {
			k.fail("encryption.key.pairs", "has an id with a colon", "Use an id without one: in a manifest, the colon ends the id.")
		}
		pairs[id] = k.keyPair("encryption.key.pairs." + id)
	}
	active = k.text("encryption.key.pair.id")
	if !k.flag("encryption.enabled", false) {
		return pairs, ""
	}
	if pairs[active] == nil {
		k.fail("encryption.key.pair.id", "names none of "+k.prefix+"encryption.key.pairs", "List all key pairs that were ever used there, and name the one for new segments here.")
	}
	return pairs, active
}

func (k *keys) keyPair(prefix string) *rsa.PrivateKey {
	privateKey, publicKey := prefix+".private.key.file", prefix+".public.key.file"
	// A file that can't be parsed gives no key, which the switch reports.
	parsed, _ := x509.ParsePKCS8PrivateKey(k.pemFile(privateKey, "an RSA private key"))
	public, _ := x509.ParsePKIXPublicKey(k.pemFile(publicKey, "an RSA public key"))
	private, _ := parsed.(*rsa.PrivateKey)
	switch {
	case private == nil:
		k.fail(privateKey, "has no RSA key in PEM that begins with BEGIN PRIVATE KEY", "Convert the key with: openssl pkcs8 -topk8 -nocrypt -in FILE")
	case private.Size() < minKeyBytes:
		k.fail(privateKey, "has a key that is too short to encrypt anything", "Use at least 2048 bits.")
	case !private.PublicKey.Equal(public):
		k.fail(publicKey, "does not have the public half of "+k.prefix+privateKey,
			"Keep both files, and find out which one is wrong. This prints the public half: openssl rsa -pubout -in FILE")
	}
	return private
}

// pemFile returns the first block of the file that a key names, or nil.
func (k *keys) pemFile(key, content string) []byte {
	text, err := config.DecodeText(k.file(key, content))
	if err != nil {
		k.fail(key, "names "+k.text(key)+", which seems to be UTF-16 without a byte order mark", "Save the file as UTF-8.")
	}
	block, _ := pem.Decode(text)
	if block == nil {
		return nil
	}
	return block.Bytes
}
