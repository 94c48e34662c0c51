package tlsconf

// This file reads PKCS12 stores (RFC 7292). Go's libraries refuse several keys, a separate key
// password, some MACs, and a whole store for one odd certificate. Java accepts all of these.

import (
	"bytes"
	"crypto/hmac"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"slices"
)

const (
	idData          = "1.2.840.113549.1.7.1"
	idEncryptedData = "1.2.840.113549.1.7.6"
	idKeyBag        = "1.2.840.113549.1.12.10.1.1"
	idShroudedBag   = "1.2.840.113549.1.12.10.1.2"
	idCertBag       = "1.2.840.113549.1.12.10.1.3"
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
			_, err = st.addCertBag(bag)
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

// addCertBag returns the certificate that it has added, or nil if it has skipped it.
func (st *store) addCertBag(bag typed) (*x509.Certificate, error) {
	var cert typed
	var der []byte
	if !decode(bag.Value.Bytes, &cert) || !decode(cert.Value.Bytes, &der) {
		return nil, errNoPKCS12
	}
	before := len(st.certs)
	if err := st.addCert(der); err != nil || len(st.certs) == before {
		return nil, err
	}
	return st.certs[before], nil
}

// addTrustedBags adds the certificates of a trust store. In a store with keys, these are all but
// the keys' issuers, which Java doesn't trust. An issuer that was also imported as trusted has a
// second copy, with a mark. In a store without keys, only marked certificates count.
func (st *store) addTrustedBags(bags []typed) error {
	hasKeys := slices.ContainsFunc(bags, func(b typed) bool { return b.Type.String() == idKeyBag || b.Type.String() == idShroudedBag })
	var leaves, marked []*x509.Certificate
	for _, bag := range bags {
		if bag.Type.String() != idCertBag {
			continue
		}
		switch c, err := st.addCertBag(bag); {
		case err != nil:
			return err
		case c != nil && bag.has(idJavaTrusted):
			marked = append(marked, c)
		case c != nil && bag.has(idLocalKeyID):
			leaves = append(leaves, c)
		}
	}
	if !hasKeys {
		if len(marked) == 0 && len(st.certs) > 0 {
			return errors.New("no certificate is marked as trusted; import them with keytool -importcert, or use a PEM file")
		}
		st.certs = marked
		return nil
	}
	if len(leaves) == 0 {
		leaves = slices.Clone(st.certs) // any of them may belong to a key
	}
	var issuers []*x509.Certificate
	for _, leaf := range leaves {
		issuers = append(issuers, st.chain(leaf)[1:]...)
	}
	st.certs = slices.DeleteFunc(st.certs, func(c *x509.Certificate) bool {
		return !slices.Contains(marked, c) && slices.ContainsFunc(issuers, c.Equal)
	})
	return nil
}

// openPKCS12 checks a store's MAC, and returns its bags and the encoding of its password.
func openPKCS12(data []byte, pass secrets) (bags []typed, p password, err error) {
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
		bags = append(bags, more...)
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
	if size < 0 || size > len(rest) || first == indefinite && tag&compound == 0 {
		return nil, nil, errNoPKCS12
	}
	body, rest := rest[:size], rest[size:]
	if tag&compound != 0 {
		children, end := body, []byte(nil)
		if first == indefinite {
			children, end = rest, []byte{0, 0}
		}
		for body = nil; len(children) > 0 && end == nil || !bytes.HasPrefix(children, end); body = append(body, der...) {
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
