package backuploop

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/highwater/highwater/internal/config"
)

const (
	keySize    = 32
	maxKeyFile = 4096
)

// errKeyFile doesn't quote the file, which may have a key with a typing error.
var errKeyFile = errors.New("the file must have one key of 32 random bytes: raw, as 64 hex digits, or as 44 characters of base64. " +
	"A password is not enough. For a new store, openssl rand -hex 32 prints a key")

// ReadKey reads an encryption key from a file or a pipe.
func ReadKey(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxKeyFile+1))
	if err != nil {
		return nil, err
	}
	return parseKey(data)
}

func parseKey(data []byte) ([]byte, error) {
	if len(data) > maxKeyFile {
		return nil, errKeyFile
	}
	if isRawKey(data) {
		return data[:keySize], nil
	}
	decoded, err := config.DecodeText(data)
	if err != nil {
		return nil, err
	}
	var words []string
	for _, line := range strings.FieldsFunc(string(decoded), func(r rune) bool { return r == '\r' || r == '\n' }) {
		line, _, _ = strings.Cut(line, "#")
		words = append(words, strings.Fields(line)...)
	}
	text := strings.Trim(strings.Join(words, ""), `"'`)
	digits := strings.ReplaceAll(strings.TrimPrefix(strings.ToLower(text), "0x"), ":", "")
	key, err := hex.DecodeString(digits)
	if err != nil && !errors.Is(err, hex.ErrLength) { // hex that was cut short isn't base64
		key, err = base64.RawStdEncoding.DecodeString(strings.NewReplacer("-", "+", "_", "/").Replace(strings.TrimRight(text, "=")))
	}
	if err != nil || len(key) != keySize {
		return nil, errKeyFile
	}
	return key, nil
}

// isRawKey allows the end of a line after the key. Random bytes are practically never text, so 32
// characters are a password, or the hex of a key that is too short.
func isRawKey(data []byte) bool {
	if len(data) < keySize || len(bytes.Trim(data[keySize:], "\r\n")) > 0 {
		return false
	}
	return !utf8.Valid(data) || bytes.ContainsFunc(data, func(r rune) bool { return unicode.IsControl(r) && !unicode.IsSpace(r) })
}
