package tlsconf

// This file decrypts what a password protects in PEM keys and PKCS12 stores. Java reads every
// scheme that openssl or keytool has ever chosen. Each Go library reads only some of them.

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/des"
	"crypto/md5"
	"crypto/pbkdf2"
	"crypto/rc4"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"hash"
	"slices"
	"unicode/utf16"

	"golang.org/x/crypto/scrypt"
)

// password is a password in the two encodings that the schemes use.
type password struct {
	text string
	wide []byte // UTF-16 with a terminator
	// stranger means that anybody may have sent the encrypted data, which sets the cost of its key.
	stranger bool
}

func newPassword(text string) password {
	p := password{text: text}
	for _, u := range utf16.Encode([]rune(text + "\x00")) {
		p.wide = append(p.wide, byte(u>>8), byte(u))
	}
	return p
}

// maxIterations keeps a damaged file from using minutes of CPU time. Java's limit is 5 million.
const maxIterations = 10_000_000

// The limits for a stranger are above the defaults of OpenSSL and keytool.
const (
	strangerIterations = 100_000
	strangerWork       = 1 << 17 // of scrypt; times 128 bytes of memory
	// scrypt hashes the salt once for each 32 bytes of its blocks.
	strangerBlocks, strangerSalt = 128, 128
)

var (
	errDecrypt = errors.New("wrong password or damaged data")
	errCostly  = errors.New("its encryption takes too much work; log in with a copy from openssl pkcs8 -topk8, and delete the copy afterwards, because its password is easier to guess")
)

// unsupportedError names an algorithm by its object identifier.
type unsupportedError struct{ id asn1.ObjectIdentifier }

func (e unsupportedError) Error() string {
	return fmt.Sprintf("the algorithm %v is not supported; write the file again with openssl's default encryption", e.id)
}

// hashes contains the hash functions, by their own identifiers and by those of their HMACs.
var hashes = map[string]func() hash.Hash{
	"1.3.14.3.2.26": sha1.New, "1.2.840.113549.2.7": sha1.New,
	"2.16.840.1.101.3.4.2.4": sha256.New224, "1.2.840.113549.2.8": sha256.New224,
	"2.16.840.1.101.3.4.2.1": sha256.New, "1.2.840.113549.2.9": sha256.New,
	"2.16.840.1.101.3.4.2.2": sha512.New384, "1.2.840.113549.2.10": sha512.New384,
	"2.16.840.1.101.3.4.2.3": sha512.New, "1.2.840.113549.2.11": sha512.New,
	"2.16.840.1.101.3.4.2.5": sha512.New512_224, "1.2.840.113549.2.12": sha512.New512_224,
	"2.16.840.1.101.3.4.2.6": sha512.New512_256, "1.2.840.113549.2.13": sha512.New512_256,
}

// scheme is a cipher with its key size.
type scheme struct {
	keySize int
	block   func(key []byte) (cipher.Block, error) // used in CBC mode; nil means RC4
	// pbkdf1 is the hash of a scheme from RFC 8018, section 6.1. nil means RFC 7292, appendix C.
	pbkdf1 func() hash.Hash
}

// oldSchemes contains the schemes whose identifier also decides how the key is derived.
var oldSchemes = map[string]scheme{
	"1.2.840.113549.1.5.3":    {8, des.NewCipher, md5.New},
	"1.2.840.113549.1.5.10":   {8, des.NewCipher, sha1.New},
	"1.2.840.113549.1.12.1.1": {keySize: 16},
	"1.2.840.113549.1.12.1.2": {keySize: 5},
	"1.2.840.113549.1.12.1.3": {keySize: 24, block: des.NewTripleDESCipher},
	"1.2.840.113549.1.12.1.5": {keySize: 16, block: newRC2},
	"1.2.840.113549.1.12.1.6": {keySize: 5, block: newRC2},
}

// pbes2Ciphers contains the ciphers of RFC 8018, section 6.2.
var pbes2Ciphers = map[string]scheme{
	"1.2.840.113549.3.7":      {keySize: 24, block: des.NewTripleDESCipher},
	"2.16.840.1.101.3.4.1.2":  {keySize: 16, block: aes.NewCipher},
	"2.16.840.1.101.3.4.1.22": {keySize: 24, block: aes.NewCipher},
	"2.16.840.1.101.3.4.1.42": {keySize: 32, block: aes.NewCipher},
}

const (
	idPBKDF2 = "1.2.840.113549.1.5.12"
	idPBES2  = "1.2.840.113549.1.5.13"
	idPBMAC1 = "1.2.840.113549.1.5.14"
	idScrypt = "1.3.6.1.4.1.11591.4.11"
)

// twoSteps contains the parameters of PBES2 and PBMAC1.
type twoSteps struct{ Derivation, Use pkix.AlgorithmIdentifier }

// decode parses a DER value, and ignores what follows it.
func decode(der []byte, into any) bool {
	_, err := asn1.Unmarshal(der, into)
	return err == nil
}

// decryptKey returns the PKCS8 key in an EncryptedPrivateKeyInfo.
func (p password) decryptKey(der []byte) ([]byte, error) {
	var info struct {
		Scheme pkix.AlgorithmIdentifier
		Data   []byte
	}
	if !decode(der, &info) {
		return nil, errDecrypt
	}
	return p.decrypt(info.Scheme, info.Data)
}

// decrypt returns the ASN.1 sequence that data contains in encrypted form.
func (p password) decrypt(algorithm pkix.AlgorithmIdentifier, data []byte) ([]byte, error) {
	s, key, iv, err := p.prepare(algorithm)
	if err != nil {
		return nil, err
	}
	plain := make([]byte, len(data))
	if s.block == nil {
		stream, err := rc4.NewCipher(key)
		if err != nil {
			return nil, err
		}
		stream.XORKeyStream(plain, data)
	} else {
		block, err := s.block(key)
		if err != nil || len(iv) != block.BlockSize() || len(data) == 0 || len(data)%len(iv) != 0 {
			return nil, errDecrypt
		}
		cipher.NewCBCDecrypter(block, iv).CryptBlocks(plain, data)
		last := plain[len(plain)-1:]
		var padded bool
		if plain, padded = bytes.CutSuffix(plain, bytes.Repeat(last, int(last[0]))); !padded {
			return nil, errDecrypt
		}
	}
	der, rest, err := toDER(plain, 0)
	if err != nil || len(rest) > 0 || !decode(der, new([]asn1.RawValue)) {
		return nil, errDecrypt
	}
	return der, nil
}

// prepare returns the cipher of an algorithm, with its key and initialization vector.
func (p password) prepare(algorithm pkix.AlgorithmIdentifier) (s scheme, key, iv []byte, err error) {
	if algorithm.Algorithm.String() == idPBES2 {
		var steps twoSteps
		if !decode(algorithm.Parameters.FullBytes, &steps) {
			return s, nil, nil, errDecrypt
		}
		s, ok := pbes2Ciphers[steps.Use.Algorithm.String()]
		if !ok {
			return s, nil, nil, unsupportedError{steps.Use.Algorithm}
		}
		key, err = p.deriveModern(steps.Derivation, s.keySize)
		return s, key, steps.Use.Parameters.Bytes, err
	}
	s, ok := oldSchemes[algorithm.Algorithm.String()]
	if !ok {
		return s, nil, nil, unsupportedError{algorithm.Algorithm}
	}
	var params struct {
		Salt       []byte
		Iterations int
	}
	if !decode(algorithm.Parameters.FullBytes, &params) || params.Iterations > maxIterations {
		return s, nil, nil, errDecrypt
	} else if p.stranger && params.Iterations > strangerIterations {
		return s, nil, nil, errCostly
	}
	if s.pbkdf1 != nil {
		sum := rehash(s.pbkdf1(), append([]byte(p.text), params.Salt...), params.Iterations)
		return s, sum[:8], sum[8:16], nil
	}
	return s, p.derive(sha1.New, forKey, params.Salt, params.Iterations, s.keySize), p.derive(sha1.New, forIV, params.Salt, params.Iterations, 8), nil
}

// deriveModern returns a key from PBKDF2 or scrypt. If size is 0, the parameters decide it.
func (p password) deriveModern(algorithm pkix.AlgorithmIdentifier, size int) ([]byte, error) {
	switch algorithm.Algorithm.String() {
	case idScrypt:
		var params struct {
			Salt    []byte
			N, R, P int
		}
		const maxWork = 1 << 23 // times 128 bytes of memory
		if !decode(algorithm.Parameters.FullBytes, &params) || size == 0 || min(params.R, params.P) < 1 || params.N > maxWork/params.R/params.P {
			return nil, errDecrypt
		} else if p.stranger && (params.N > strangerWork/params.R/params.P || params.R > strangerBlocks/params.P || len(params.Salt) > strangerSalt) {
			return nil, errCostly
		}
		return scrypt.Key([]byte(p.text), params.Salt, params.N, params.R, params.P, size)
	case idPBKDF2:
		var params struct {
			Salt       []byte
			Iterations int
			Size       int                      `asn1:"optional"`
			HMAC       pkix.AlgorithmIdentifier `asn1:"optional"`
		}
		if !decode(algorithm.Parameters.FullBytes, &params) || params.Iterations > maxIterations {
			return nil, errDecrypt
		} else if p.stranger && params.Iterations > strangerIterations {
			return nil, errCostly
		}
		if size == 0 {
			size = params.Size
			if size < sha1.Size || size > sha512.BlockSize { // RFC 9579 forbids short keys
				return nil, errDecrypt
			}
		}
		h := sha1.New
		if params.HMAC.Algorithm != nil {
			h = hashes[params.HMAC.Algorithm.String()]
			if h == nil {
				return nil, unsupportedError{params.HMAC.Algorithm}
			}
		}
		return pbkdf2.Key(h, p.text, params.Salt, params.Iterations, size)
	}
	return nil, unsupportedError{algorithm.Algorithm}
}

// The purposes for derive.
const forKey, forIV, forMAC = 1, 2, 3

// derive returns size bytes of key material, as defined in RFC 7292, appendix B.2.
func (p password) derive(newHash func() hash.Hash, purpose byte, salt []byte, iterations, size int) (out []byte) {
	h := newHash()
	fillBlocks := func(b []byte) (filled []byte) {
		for i := 0; i < len(b) || i%h.BlockSize() != 0; i++ {
			filled = append(filled, b[i%len(b)])
		}
		return filled
	}
	input := slices.Concat(fillBlocks(salt), fillBlocks(p.wide))
	for len(out) < size {
		sum := rehash(h, slices.Concat(fillBlocks([]byte{purpose}), input), iterations)
		out = append(out, sum...)
		// Add the repeated hash, plus one, to each block of the input.
		for block := range slices.Chunk(input, h.BlockSize()) {
			for i, carry := len(block)-1, 1; i >= 0; i, carry = i-1, carry>>8 {
				carry += int(block[i]) + int(sum[i%len(sum)])
				block[i] = byte(carry)
			}
		}
	}
	return out[:size]
}

// rehash applies a hash function several times, and at least once. It overwrites data.
func rehash(h hash.Hash, data []byte, times int) []byte {
	for range max(times, 1) {
		h.Reset()
		h.Write(data)
		data = h.Sum(data[:0])
	}
	return data
}
