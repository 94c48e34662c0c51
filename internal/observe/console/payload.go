package console

import (
	"bytes"
	"encoding/hex"
	"strings"
	"unicode"
	"unicode/utf8"
)

// payload is a part of some bytes: as text if they are mostly text, and otherwise in hex.
type payload struct {
	Text   string `json:"text"`
	Binary bool   `json:"binary"`
	Size   int    `json:"size"`
	Cut    bool   `json:"cut"`  // more follows
	From   int    `json:"from"` // the number of bytes that are left out at the beginning
}

// rawByte, plus a byte, stands in a payload's text for a byte that is no UTF-8, because JSON has no
// such bytes. These characters are for private use. Real ones are sent as their bytes.
const rawByte = 0x10ff00

// newPayload returns up to most bytes. They are the first, unless those would hide the first match
// of wanted, which may be empty.
func newPayload(b []byte, most int, wanted []byte) *payload {
	if b == nil {
		return nil
	}
	p := &payload{Size: len(b), Binary: isBinary(b[:runeStart(b, most)])}
	if p.Binary {
		most /= 4
	}
	if at := bytes.Index(b, wanted); at+len(wanted) > most {
		p.From = runeStart(b, max(at-most/256, 0))
	}
	end := p.From + most
	if p.Binary {
		end = min(end, len(b))
		p.Text = hex.EncodeToString(b[p.From:end])
	} else {
		end = runeStart(b, end)
		p.Text = withRawBytes(b[p.From:end])
	}
	p.Cut = end < len(b)
	return p
}

// runeStart returns the last place up to at which splits no character.
func runeStart(b []byte, at int) int {
	at = min(at, len(b))
	for back := 0; back < utf8.UTFMax-1 && 0 < at && at < len(b) && !utf8.RuneStart(b[at]); back++ {
		at--
	}
	return at
}

// isBinary reports whether more than a quarter of the characters would need escapes.
func isBinary(b []byte) bool {
	var all, odd int
	for _, r := range string(b) {
		all++
		if r == utf8.RuneError || (unicode.IsControl(r) && !unicode.IsSpace(r)) {
			odd++
		}
	}
	return 4*odd > all
}

func withRawBytes(b []byte) string {
	var text strings.Builder
	for len(b) > 0 {
		r, n := utf8.DecodeRune(b)
		if (r == utf8.RuneError && n == 1) || r >= rawByte {
			r, n = rawByte+rune(b[0]), 1
		}
		text.WriteRune(r)
		b = b[n:]
	}
	return text.String()
}
