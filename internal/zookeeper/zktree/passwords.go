package zktree

import (
	"bytes"
	"cmp"
	"crypto/aes"
	"crypto/cipher"
	"crypto/pbkdf2"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"errors"
	"fmt"
	"hash"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// Passwords encrypts and decrypts the passwords among the brokers' dynamic configs. The metadata
// log has them in clear text.
type Passwords struct {
	secret, oldSecret string
	method            method
	// Random fills b with unpredictable bytes. Only writing needs it.
	Random func(b []byte)
}

// method is a way to encrypt. Each password in ZooKeeper names its own.
type method struct {
	keyFactory, cipher  string
	keyBits, iterations int
}

const (
	cbc = "AES/CBC/PKCS5Padding"
	gcm = "AES/GCM/NoPadding"
	// maxIterations keeps a damaged znode from stopping the controller for hours.
	maxIterations = 10_000_000
)

var hashes = map[string]func() hash.Hash{
	"pbkdf2withhmacsha1": sha1.New, "pbkdf2withhmacsha224": sha256.New224, "pbkdf2withhmacsha256": sha256.New,
	"pbkdf2withhmacsha384": sha512.New384, "pbkdf2withhmacsha512": sha512.New,
}

// errSecret marks the errors after which the znode may be intact.
var errSecret = errors.New("set password.encoder.secret on the controllers to the brokers' value")

// PasswordsOf reads the password.encoder keys of a controller's file.
func PasswordsOf(properties map[string]string) (*Passwords, error) {
	get := func(key, otherwise string) string {
		return cmp.Or(strings.TrimSpace(properties["password.encoder."+key]), otherwise)
	}
	p := &Passwords{secret: get("secret", ""), oldSecret: get("old.secret", "")}
	p.method = method{keyFactory: get("keyfactory.algorithm", "PBKDF2WithHmacSHA512"), cipher: get("cipher.algorithm", cbc)}
	p.method.keyBits, _ = strconv.Atoi(get("key.length", "128")) // check refuses 0
	p.method.iterations, _ = strconv.Atoi(get("iterations", "4096"))
	return p, p.method.check()
}

func (m method) check() error {
	switch {
	case hashes[strings.ToLower(m.keyFactory)] == nil:
		return errors.New("password.encoder.keyfactory.algorithm must be PBKDF2WithHmacSHA1, or the same with SHA224, SHA256, SHA384 or SHA512")
	case !strings.EqualFold(m.cipher, cbc) && !strings.EqualFold(m.cipher, gcm):
		return errors.New("password.encoder.cipher.algorithm must be " + cbc + " or " + gcm)
	case m.keyBits != 128 && m.keyBits != 192 && m.keyBits != 256:
		return errors.New("password.encoder.key.length must be 128, 192 or 256")
	case m.iterations < 1 || m.iterations > maxIterations:
		return fmt.Errorf("password.encoder.iterations must be between 1 and %d", maxIterations)
	}
	return nil
}

func (m method) block(secret string, salt []byte) (cipher.Block, error) {
	key, err := pbkdf2.Key(hashes[strings.ToLower(m.keyFactory)], secret, salt, m.iterations, m.keyBits/8)
	if err != nil {
		return nil, err
	}
	return aes.NewCipher(key)
}

// isPassword reports whether Kafka 3 encrypts a dynamic config.
func isPassword(key string) bool {
	return slices.ContainsFunc([]string{"sasl.jaas.config", "ssl.key.password", "ssl.keystore.password", "ssl.truststore.password",
		"ssl.keystore.key", "ssl.keystore.certificate.chain", "ssl.truststore.certificates"},
		func(name string) bool { return strings.HasSuffix(key, name) })
}

func javaLength(s string) int { return len(utf16.Encode([]rune(s))) }

func (p *Passwords) encrypt(password string) (string, error) {
	if p.secret == "" {
		return "", errSecret
	}
	m, salt, iv := p.method, make([]byte, 256), make([]byte, aes.BlockSize)
	p.Random(salt)
	p.Random(iv)
	block, err := m.block(p.secret, salt)
	if err != nil {
		return "", err
	}
	text, tag := []byte(password), ""
	if strings.EqualFold(m.cipher, gcm) {
		aead, err := cipher.NewGCM(block)
		if err != nil {
			return "", err
		}
		iv = iv[:aead.NonceSize()]
		text, tag = aead.Seal(nil, iv, text, nil), ",authenticationTagLength:128"
	} else {
		padding := aes.BlockSize - len(text)%aes.BlockSize
		text = append(text, bytes.Repeat([]byte{byte(padding)}, padding)...)
		cipher.NewCBCEncrypter(block, iv).CryptBlocks(text, text)
	}
	b64 := base64.StdEncoding.EncodeToString
	return fmt.Sprintf("initializationVector:%s,keyLength:%d,salt:%s,keyFactoryAlgorithm:%s,cipherAlgorithm:%s,iterations:%d,passwordLength:%d,encryptedPassword:%s%s",
		b64(iv), m.keyBits, b64(salt), m.keyFactory, m.cipher, m.iterations, javaLength(password), b64(text), tag), nil
}

func (p *Passwords) decrypt(value string) (string, error) {
	f := fieldsOf(value, ":")
	m := method{f.values["keyFactoryAlgorithm"], f.values["cipherAlgorithm"], f.number("keyLength"), f.number("iterations")}
	salt, iv, text, length := f.bytes("salt"), f.bytes("initializationVector"), f.bytes("encryptedPassword"), f.number("passwordLength")
	if err := cmp.Or(f.err, m.check()); err != nil {
		return "", err
	}
	for _, secret := range []string{p.secret, p.oldSecret} {
		if secret == "" {
			continue
		}
		block, err := m.block(secret, salt)
		if err != nil {
			return "", err
		}
		if password, ok := m.open(block, iv, text); ok && utf8.Valid(password) && javaLength(string(password)) == length {
			return string(password), nil
		}
	}
	return "", errSecret
}

func (m method) open(block cipher.Block, iv, text []byte) ([]byte, bool) {
	if strings.EqualFold(m.cipher, gcm) {
		aead, err := cipher.NewGCMWithNonceSize(block, len(iv))
		if err != nil {
			return nil, false
		}
		out, err := aead.Open(nil, iv, text, nil)
		return out, err == nil
	}
	if len(iv) != aes.BlockSize || len(text) == 0 || len(text)%aes.BlockSize != 0 {
		return nil, false
	}
	out := make([]byte, len(text))
	cipher.NewCBCDecrypter(block, iv).CryptBlocks(out, text)
	padding := out[len(out)-1]
	out, ok := bytes.CutSuffix(out, bytes.Repeat([]byte{padding}, int(padding)))
	return out, ok && padding > 0
}
