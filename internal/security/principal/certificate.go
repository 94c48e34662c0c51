package principal

import (
	"encoding/asn1"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// attributeSET is one component of a distinguished name. Package asn1 requires the suffix SET.
type attributeSET []struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue
}

// keywords contains the attribute types that RFC 2253 has a name for.
var keywords = map[string]string{
	"2.5.4.3": "CN", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.9": "STREET", "2.5.4.10": "O", "2.5.4.11": "OU",
	"0.9.2342.19200300.100.1.1": "UID", "0.9.2342.19200300.100.1.25": "DC",
}

// DistinguishedName formats the raw subject of a certificate like Java's X500Principal.getName.
// Go's own format has a different order and different keywords.
func DistinguishedName(subject []byte) (string, error) {
	var sets []attributeSET
	if _, err := asn1.Unmarshal(subject, &sets); err != nil {
		return "", fmt.Errorf("parse the certificate's subject: %w", err)
	}
	var components []string
	for _, set := range slices.Backward(sets) {
		var attributes []string
		for _, a := range set {
			attributes = append(attributes, formatAttribute(a.Type.String(), a.Value.FullBytes))
		}
		components = append(components, strings.Join(attributes, "+"))
	}
	return strings.Join(components, ","), nil
}

func formatAttribute(oid string, value []byte) string {
	keyword, known := keywords[oid]
	if !known {
		return fmt.Sprintf("%s=#%x", oid, value)
	}
	var text string
	if _, err := asn1.Unmarshal(value, &text); err != nil {
		return fmt.Sprintf("%s=#%x", keyword, value)
	}
	first, end := len(text)-len(strings.TrimLeft(text, " \r")), len(strings.TrimRight(text, " \r"))
	out := []byte(keyword + "=")
	for i, c := range []byte(text) {
		switch {
		case c == 0:
			out = append(out, `\00`...)
		case i < first || i >= end || strings.IndexByte(`,=+<>#;"\`, c) >= 0:
			out = append(out, '\\', c)
		default:
			out = append(out, c)
		}
	}
	return string(out)
}

// CertificateRules is the parsed value of ssl.principal.mapping.rules.
type CertificateRules []rule

// certificateRule matches the first rule of a list: DEFAULT, or RULE:pattern/replacement/[LU].
var certificateRule = regexp.MustCompile(`^(?:(DEFAULT)\s*|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?)[^,]*)(?:,|$)`)

// ParseCertificateRules parses the value of ssl.principal.mapping.rules.
func ParseCertificateRules(text string) (CertificateRules, error) {
	var rules CertificateRules
	for {
		text = strings.TrimLeft(text, ", \t\r\n")
		if text == "" {
			return rules, nil
		}
		m := certificateRule.FindStringSubmatch(text)
		if m == nil {
			return nil, fmt.Errorf("%q is neither DEFAULT nor RULE:pattern/replacement/", text)
		}
		r := rule{all: true, letters: m[4]}
		if m[1] == "" {
			if err := r.compile("(?:"+m[2]+")", m[2], m[3]); err != nil {
				return nil, err
			}
		}
		rules, text = append(rules, r), text[len(m[0]):]
	}
}

// User applies the first rule that matches a distinguished name.
func (rules CertificateRules) User(name string) (string, error) {
	for _, r := range rules {
		if user, ok := r.apply(name); ok {
			return user, nil
		}
	}
	return "", fmt.Errorf("no rule matches %q; add one to ssl.principal.mapping.rules, or end the list with DEFAULT", name)
}
