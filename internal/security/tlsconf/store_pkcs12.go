package tlsconf

// This file reads PKCS12 stores (RFC 7292). Go's libraries refuse several keys, a separate key
// password, some MACs, and a whole store for one odd certificate. Java accepts all of these.

import (
	"bytes"
	"crypto/hmac"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"unicode/utf16"
)

const (
	idData          = "1.2.840.113549.1.7.1"
	idEncryptedData = "1.2.840.113549.1.7.6"
	idKeyBag        = "1.2.840.113549.1.12.10.1.1"
	idShroudedBag   = "1.2.840.113549.1.12.10.1.2"
	idCertBag       = "1.2.840.113549.1.12.10.1.3"
	idFriendlyName  = "1.2.840.113549.1.9.20"
	idLocalKeyID    = "1.2.840.113549.1.9.21"
	idJavaTrusted   = "2.16.840.1.113894.746875.1.1"
)

var errNoPKCS12 = errors.New("the file is truncated, or not a PKCS12 store; convert a DER certificate with openssl x509 -inform der")

// typed is a value with its type: a ContentInfo, a SafeBag or a CertBag.
type typed struct {
	Type       asn1.ObjectIdentifier
	Value      asn1.RawValue `asn1:"tag:0,explicit"`
	Attributes []attribute   `asn1:"set,optional"`
}

type attribute struct {
	Type   asn1.ObjectIdentifier
	Values asn1.RawValue
}

func (t typed) has(id string) bool {
	return slices.ContainsFunc(t.Attributes, func(a attribute) bool { return a.Type.String() == id })
}

// attribute returns the bytes of an attribute's first value, or "".
func (t typed) attribute(id string) string {
	var value asn1.RawValue
	for _, a := range t.Attributes {
		if a.Type.String() == id {
			decode(a.Values.Bytes, &value) // a damaged one counts as missing
		}
	}
	if value.Tag != asn1.TagBMPString {
		return string(value.Bytes)
	}
	var units []uint16
	for b := value.Bytes; len(b) >= 2; b = b[2:] {
		units = append(units, binary.BigEndian.Uint16(b))
	}
	return string(utf16.Decode(units))
}

// safeBag is a key or a certificate in a store.
type safeBag struct {
	typed
	first bool // in its part of the store
}

type macData struct {
	Digest struct {
		Algorithm pkix.AlgorithmIdentifier
		Value     []byte
	}
	Salt       []byte
	Iterations int `asn1:"optional,default:1"`
}

func (st *store) parsePKCS12(data []byte, pass secrets) error {
	bags, p, err := openPKCS12(data, pass)
	if errors.Is(err, errDecrypt) {
		return pass.errPassword()
	} else if err != nil {
		return err
	}
	if !pass.wantKeys {
		return st.addTrustedBags(bags)
	}
	for _, bag := range bags {
		switch bag.Type.String() {
		case idCertBag:
			err = st.addCertBag(bag.typed)
		case idKeyBag:
			err = st.addKey("PRIVATE KEY", bag.Value.Bytes, p)
		case idShroudedBag:
			// keytool ignores a separate key password, so the configured one may be wrong.
			if err = st.addKey(encryptedKey, bag.Value.Bytes, p); err != nil && pass.key != "" {
				err = st.addKey(encryptedKey, bag.Value.Bytes, newPassword(pass.key))
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (st *store) addCertBag(bag typed) error {
	var cert typed
	var der []byte
	if !decode(bag.Value.Bytes, &cert) || !decode(cert.Value.Bytes, &der) {
		return errNoPKCS12
	}
	return st.addCert(der)
}

// addTrustedBags adds the certificates of a trust store. Like Java, it trusts the marked ones and
// each key's own, but neither a key's issuers nor any others.
func (st *store) addTrustedBags(bags []safeBag) error {
	trusted := trustedBags(bags, idShroudedBag)
	if len(trusted) == 0 {
		trusted = trustedBags(bags, idKeyBag) // Java doesn't see keys without encryption
	}
	if len(trusted) == 0 && slices.ContainsFunc(bags, func(b safeBag) bool { return b.Type.String() == idCertBag }) {
		return errors.New("no certificate is marked as trusted; import the authorities that you trust with keytool -importcert, " +
			"or put only them into a PEM file")
	}
	for _, bag := range trusted {
		if err := st.addCertBag(bag); err != nil {
			return err
		}
	}
	return nil
}

// label is the attributes that pair a key with its certificate. Both are optional.
type label struct {
	bag       typed
	id, alias string
}

func labelOf(bag typed) label {
	return label{bag, bag.attribute(idLocalKeyID), strings.ToLower(bag.attribute(idFriendlyName))}
}

// trustedBags returns the certificates of the entries that Java makes of the bags.
func trustedBags(bags []safeBag, keyType string) (trusted []typed) {
	// A store with one key needs no ids, if the certificate follows the key and begins a part.
	const implicitID = "01"
	var entries, unmarked []label
	keys := 0
	for _, bag := range bags {
		l, isKey := labelOf(bag.typed), bag.Type.String() == keyType
		if isKey {
			keys++
		}
		if l.id == "" && keys == 1 && (isKey || bag.first) {
			l.id = implicitID
		}
		switch isCert := bag.Type.String() == idCertBag; {
		case (isKey && l.id != "") || (isCert && bag.has(idJavaTrusted)):
			entries = slices.DeleteFunc(entries, func(old label) bool { return l.alias != "" && old.alias == l.alias })
			entries = append(entries, l)
		case isCert:
			unmarked = append(unmarked, l)
		}
	}
	for _, e := range entries {
		if e.bag.Type.String() == idCertBag {
			trusted = append(trusted, e.bag)
		} else if own, ok := certificateOf(e, unmarked); ok {
			trusted = append(trusted, own)
		}
	}
	return trusted
}

// certificateOf returns a key's certificate: the first with its id and alias, or else the last with
// its id, or else the last with its alias.
func certificateOf(key label, certs []label) (own typed, found bool) {
	byID := false
	for _, c := range certs {
		sameID, sameAlias := c.id == key.id, key.alias != "" && c.alias == key.alias
		switch {
		case sameID && sameAlias:
			return c.bag, true
		case sameID || (sameAlias && !byID):
			own, found, byID = c.bag, true, sameID
		}
	}
	return own, found
}

// openPKCS12 checks a store's MAC, and returns its bags and the encoding of its password.
func openPKCS12(data []byte, pass secrets) (bags []safeBag, p password, err error) {
	var pfx struct {
		Version int
		Content typed
		MAC     macData `asn1:"optional"`
	}
	var content []byte
	var parts []typed
	if !decodeBER(data, &pfx) || pfx.Content.Type.String() != idData || !decode(pfx.Content.Value.Bytes, &content) || !decodeBER(content, &parts) {
		return nil, p, errNoPKCS12
	}
	p = newPassword(pass.store)
	// Java doesn't check the MAC of a trust store without a password.
	if err = pfx.MAC.check(content, p); err != nil && pass.store == "" {
		if pfx.MAC.check(content, password{}) == nil { // the other encoding of an empty password
			p, err = password{}, nil
		} else if !pass.wantKeys {
			err = nil
		}
	}
	for _, part := range parts {
		var more []typed
		if err == nil {
			more, err = openPart(part, p)
		}
		for i, bag := range more {
			bags = append(bags, safeBag{bag, i == 0})
		}
	}
	return bags, p, err
}

func openPart(part typed, p password) (bags []typed, err error) {
	var plain []byte
	var sealed struct {
		Version int
		Info    struct {
			Type   asn1.ObjectIdentifier
			Scheme pkix.AlgorithmIdentifier
			Data   asn1.RawValue `asn1:"tag:0,optional"`
		}
	}
	switch part.Type.String() {
	case idData:
		decode(part.Value.Bytes, &plain) // checked below
	case idEncryptedData:
		if !decode(part.Value.Bytes, &sealed) {
			return nil, errNoPKCS12
		}
		data := sealed.Info.Data.Bytes
		if sealed.Info.Data.IsCompound {
			data = joinStrings(data)
		}
		if plain, err = p.decrypt(sealed.Info.Scheme, data); err != nil {
			return nil, err
		}
	default:
		return nil, unsupportedError{part.Type}
	}
	if !decodeBER(plain, &bags) {
		return nil, errNoPKCS12
	}
	return bags, nil
}

// check returns an error if the store has a MAC, and it is wrong.
func (m macData) check(content []byte, p password) (err error) {
	algorithm := m.Digest.Algorithm
	if algorithm.Algorithm == nil {
		return nil
	}
	var key []byte
	var steps twoSteps
	if algorithm.Algorithm.String() == idPBMAC1 && decode(algorithm.Parameters.FullBytes, &steps) {
		if key, err = p.deriveModern(steps.Derivation, 0); err != nil {
			return err
		}
		algorithm = steps.Use
	}
	newHash := hashes[algorithm.Algorithm.String()]
	switch {
	case newHash == nil:
		return unsupportedError{algorithm.Algorithm}
	case m.Iterations > maxIterations:
		return errDecrypt
	case key == nil:
		key = p.derive(newHash, forMAC, m.Salt, m.Iterations, newHash().Size())
	}
	mac := hmac.New(newHash, key)
	mac.Write(content)
	if !hmac.Equal(mac.Sum(nil), m.Digest.Value) {
		return errDecrypt
	}
	return nil
}

func decodeBER(ber []byte, into any) bool {
	der, _, err := toDER(ber, 0)
	return err == nil && decode(der, into)
}

// toDER converts the first value in ber to the encoding that package asn1 reads. Bouncy Castle and
// some browsers write indefinite lengths, and strings in pieces.
func toDER(ber []byte, depth int) (der, rest []byte, err error) {
	const compound, indefinite, maxDepth = 0x20, 0x80, 32
	if len(ber) < 2 || depth > maxDepth {
		return nil, nil, errNoPKCS12
	}
	tag, first, rest := ber[0], ber[1], ber[2:]
	size := int(first)
	if first >= indefinite {
		digits := int(first - indefinite)
		if digits > min(len(rest), 4) {
			return nil, nil, errNoPKCS12
		}
		size = 0
		for _, b := range rest[:digits] {
			size = size<<8 | int(b)
		}
		rest = rest[digits:]
	}
	if size < 0 || size > len(rest) || (first == indefinite && tag&compound == 0) {
		return nil, nil, errNoPKCS12
	}
	body, rest := rest[:size], rest[size:]
	if tag&compound != 0 {
		children, end := body, []byte(nil)
		if first == indefinite {
			children, end = rest, []byte{0, 0}
		}
		for body = nil; (len(children) > 0 && end == nil) || !bytes.HasPrefix(children, end); body = append(body, der...) {
			if der, children, err = toDER(children, depth+1); err != nil {
				return nil, nil, err
			}
		}
		if first == indefinite {
			rest = children[len(end):]
		}
	}
	if tag == compound|asn1.TagOctetString {
		tag, body = asn1.TagOctetString, joinStrings(body)
	}
	der, err = asn1.Marshal(asn1.RawValue{Class: int(tag >> 6), IsCompound: tag&compound != 0, Tag: int(tag & 0x1f), Bytes: body})
	return der, rest, err
}

// joinStrings returns the content of consecutive octet strings.
func joinStrings(der []byte) (joined []byte) {
	for err := error(nil); len(der) > 0 && err == nil; {
		var piece []byte
		der, err = asn1.Unmarshal(der, &piece)
		joined = append(joined, piece...)
	}
	return joined
}
