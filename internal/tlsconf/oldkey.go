package tlsconf

import (
	"crypto/cipher"
	"crypto/des"
	"crypto/sha1"
	"crypto/x509"
	"encoding/asn1"
	"slices"
	"unicode/utf16"
)

// decryptOldKey decrypts a PKCS8 key that is protected by PBE-SHA1-3DES. Guides for Kafka recommend
// this scheme, because Java long supported no newer one. No library exports it.
func decryptOldKey(der []byte, password string) (any, error) {
	var key struct {
		Scheme struct {
			ID     asn1.ObjectIdentifier
			Params struct {
				Salt       []byte
				Iterations int
			}
		}
		Data []byte
	}
	_, err := asn1.Unmarshal(der, &key)
	p := key.Scheme.Params
	if err != nil || key.Scheme.ID.String() != "1.2.840.113549.1.12.1.3" || len(key.Data)%des.BlockSize != 0 || p.Iterations > 1e7 {
		return nil, errKeyPassword
	}
	const forKey, forIV = 1, 2
	block, err := des.NewTripleDESCipher(derive(forKey, password, p.Salt, p.Iterations, 24))
	if err != nil {
		return nil, err
	}
	plain := make([]byte, len(key.Data))
	cipher.NewCBCDecrypter(block, derive(forIV, password, p.Salt, p.Iterations, des.BlockSize)).CryptBlocks(plain, key.Data)
	return x509.ParsePKCS8PrivateKey(plain) // ignores the padding
}

// derive returns size bytes of key material, as defined in RFC 7292, appendix B.2.
func derive(purpose byte, password string, salt []byte, iterations, size int) (out []byte) {
	fillBlocks := func(b []byte) (filled []byte) {
		for i := 0; i < len(b) || i%sha1.BlockSize != 0; i++ {
			filled = append(filled, b[i%len(b)])
		}
		return filled
	}
	var wide []byte
	for _, u := range utf16.Encode([]rune(password + "\x00")) {
		wide = append(wide, byte(u>>8), byte(u))
	}
	input := slices.Concat(fillBlocks(salt), fillBlocks(wide))
	for len(out) < size {
		hash := sha1.Sum(slices.Concat(fillBlocks([]byte{purpose}), input))
		for range iterations - 1 {
			hash = sha1.Sum(hash[:])
		}
		out = append(out, hash[:]...)
		// Add the repeated hash, plus one, to each block of the input.
		for block := range slices.Chunk(input, sha1.BlockSize) {
			for i, sum := len(block)-1, 1; i >= 0; i, sum = i-1, sum>>8 {
				sum += int(block[i]) + int(hash[i%len(hash)])
				block[i] = byte(sum)
			}
		}
	}
	return out[:size]
}
