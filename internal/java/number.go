package java

import (
	"math"
	"strconv"
	"strings"
	"unicode"
)

// FormatDouble works like Double.toString: 2048.0, 1.0E7, 1.0E-4.
func FormatDouble(f float64) string { return formatNumber(f, 64) }

// FormatFloat works like Float.toString.
func FormatFloat(f float32) string { return formatNumber(float64(f), 32) }

func formatNumber(f float64, bits int) string {
	switch {
	case math.IsNaN(f):
		return "NaN"
	case math.IsInf(f, 1):
		return "Infinity"
	case math.IsInf(f, -1):
		return "-Infinity"
	}
	if abs := math.Abs(f); abs == 0 || (abs >= 1e-3 && abs < 1e7) {
		s := strconv.FormatFloat(f, 'f', -1, bits)
		if !strings.Contains(s, ".") {
			s += ".0"
		}
		return s
	}
	s := strconv.FormatFloat(f, 'E', -1, bits)
	if !strings.Contains(s, ".") {
		// Java uses the two digits nearest to f: 4.9E-324, not 5.0E-324.
		s = strconv.FormatFloat(f, 'E', 1, bits)
	}
	mantissa, exponent, _ := strings.Cut(s, "E")
	return mantissa + "E" + strings.TrimPrefix(exponent[:1], "+") + strings.TrimLeft(exponent[1:], "0")
}

// ParseDouble accepts the same texts as Double.parseDouble. Unlike Go, Java doesn't allow
// underscores or "inf", and NaN is case-sensitive. The suffixes d and f are allowed, and
// hexadecimal numbers need an exponent.
func ParseDouble(s string) (float64, bool) {
	body := strings.TrimLeft(s, "+-")
	if len(s)-len(body) > 1 {
		return 0, false
	}
	switch body {
	case "NaN":
		return math.NaN(), true
	case "Infinity":
		if s[0] == '-' {
			return math.Inf(-1), true
		}
		return math.Inf(1), true
	}
	if body == "" || !((body[0] >= '0' && body[0] <= '9') || body[0] == '.') || strings.Contains(body, "_") {
		return 0, false
	}
	hex := strings.HasPrefix(body, "0x") || strings.HasPrefix(body, "0X")
	if hex && !strings.ContainsAny(body, "pP") {
		return 0, false
	}
	if n := len(s); strings.ContainsRune("dDfF", rune(s[n-1])) {
		s = s[:n-1]
	}
	f, err := strconv.ParseFloat(s, 64)
	if err != nil {
		if ne, ok := err.(*strconv.NumError); !ok || ne.Err != strconv.ErrRange {
			return 0, false
		}
	}
	return f, true
}

// ParseInt accepts the same texts as Short.parseShort, Integer.parseInt or Long.parseLong, for 16,
// 32 or 64 bits.
func ParseInt(s string, bits int) (int64, error) { return strconv.ParseInt(asciiDigits(s), 10, bits) }

// asciiDigits converts decimal digits of other scripts to ASCII because Java's Integer.parseInt
// accepts them. It returns "" if there is an underscore, which Go accepts but Java doesn't.
func asciiDigits(s string) string {
	for i := 0; i < len(s); i++ {
		if s[i] == '_' {
			return ""
		}
		if s[i] >= 0x80 {
			return strings.Map(func(r rune) rune {
				if r >= 0x80 && unicode.Is(unicode.Nd, r) {
					// The ten digits of a script have consecutive code points. The digits of
					// multiple scripts can be adjacent.
					first := r
					for unicode.Is(unicode.Nd, first-1) {
						first--
					}
					return '0' + (r-first)%10
				}
				return r
			}, s)
		}
	}
	return s
}
