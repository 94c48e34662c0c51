package tlsconf

// This file compares distinguished names. Package x509 only compares their bytes.

import (
	"bytes"
	"crypto/x509"
	"encoding/asn1"
	"fmt"
	"slices"
	"strings"
	"sync"

	"golang.org/x/text/unicode/norm"
)

// namePart is a part of a distinguished name, such as OU=Shop.
type namePart struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue
}

// namePartSET is one component of a distinguished name. Package asn1 requires the suffix SET.
type namePartSET []namePart

// text returns the value, if it is a string.
func (a namePart) text() (text string, ok bool) {
	if a.Value.Class == asn1.ClassUniversal && a.Value.Tag == asn1.TagPrintableString {
		return string(a.Value.Bytes), true // package asn1 refuses some characters
	}
	_, err := asn1.Unmarshal(a.Value.FullBytes, &text)
	return text, err == nil
}

// anySpelling returns a text that is equal for attributes that only differ in string type, case,
// blanks or the composition of accents.
func anySpelling(a namePart) string {
	text, ok := a.text()
	if !ok {
		return fmt.Sprintf("%v#%x", a.Type, a.Value.FullBytes)
	}
	words := strings.FieldsFunc(text, func(r rune) bool { return r == ' ' })
	lower := strings.ToLower(strings.ToUpper(strings.Join(words, " ")))
	return fmt.Sprintf("%v=%q", a.Type, norm.NFKD.String(strings.ReplaceAll(lower, "ß", "ss")))
}

// javaSpelling is like anySpelling, but only for the two string types for which Java does that.
func javaSpelling(a namePart) string {
	if a.Value.Tag == asn1.TagPrintableString || a.Value.Tag == asn1.TagUTF8String {
		return anySpelling(a)
	}
	return fmt.Sprintf("%v#%x", a.Type, a.Value.FullBytes)
}

// components returns a name in a form that can be compared, beginning with its widest component.
func components(name []byte, spelling func(namePart) string) (out []string, ok bool) {
	var sets []namePartSET
	if !decode(name, &sets) {
		return nil, false
	}
	for _, set := range sets {
		var attributes []string
		for _, a := range set {
			attributes = append(attributes, spelling(a))
		}
		slices.Sort(attributes)
		out = append(out, strings.Join(attributes, "+"))
	}
	return out, true
}

// maxRespelled is the size above which a name only equals its own bytes. It bounds the work that a
// stranger can cause. Real names have a few hundred bytes.
const maxRespelled = 1 << 10

// equalTo returns a function that compares other names with a given one.
func equalTo(name []byte, spelling func(namePart) string) func(other []byte) bool {
	short := func(name []byte) (out []string) {
		if len(name) <= maxRespelled {
			out, _ = components(name, spelling)
		}
		return out
	}
	wanted := sync.OnceValue(func() []string { return short(name) })
	return func(other []byte) bool {
		return bytes.Equal(name, other) || (wanted() != nil && slices.Equal(wanted(), short(other)))
	}
}

// sameName reports whether Java takes two distinguished names for the same.
func sameName(a, b []byte) bool { return equalTo(a, javaSpelling)(b) }

// subjectValues returns the values of one type in a certificate's subject, by component.
func subjectValues(c *x509.Certificate, id asn1.ObjectIdentifier) (out [][]string) {
	var sets []namePartSET
	decode(c.RawSubject, &sets) // package x509 has parsed it
	for _, set := range sets {
		var values []string
		for _, a := range set {
			if text, ok := a.text(); ok && a.Type.Equal(id) {
				values = append(values, text)
			}
		}
		if values != nil {
			out = append(out, values)
		}
	}
	return out
}
