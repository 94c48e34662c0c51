package tlsconf

import (
	"encoding/asn1"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
)

// storeOf returns a PKCS12 store without encryption. A bag is "key", "plainkey" or the name of a
// certificate, followed by its attributes: "id=ID", "alias=ALIAS" and "trusted".
func storeOf(t *testing.T, certs map[string]*tlstest.Pair, bags []string) []byte {
	marshal := func(v any) []byte {
		der, err := asn1.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		return der
	}
	id := func(text string) (id asn1.ObjectIdentifier) {
		for part := range strings.SplitSeq(text, ".") {
			n, _ := strconv.Atoi(part)
			id = append(id, n)
		}
		return id
	}
	wrap := func(kind string, v any) typed {
		return typed{Type: id(kind), Value: asn1.RawValue{Class: asn1.ClassContextSpecific, IsCompound: true, Bytes: marshal(v)}}
	}
	var all []typed
	for _, text := range bags {
		words := strings.Fields(text)
		bag := wrap(map[bool]string{true: idKeyBag, false: idShroudedBag}[words[0] == "plainkey"], []int{}) // nobody reads the key
		if c := certs[words[0]]; c != nil {
			bag = wrap(idCertBag, wrap("1.2.840.113549.1.9.22.1", c.Cert.Raw))
		}
		for _, word := range words[1:] {
			kind, value := idJavaTrusted, any(id("2.5.29.37.0"))
			if text, ok := strings.CutPrefix(word, "id="); ok {
				kind, value = idLocalKeyID, []byte(text)
			} else if text, ok := strings.CutPrefix(word, "alias="); ok {
				kind, value = idFriendlyName, asn1.RawValue{Tag: asn1.TagBMPString, Bytes: newPassword(text).wide[:2*len(text)]}
			}
			bag.Attributes = append(bag.Attributes, attribute{id(kind), asn1.RawValue{Tag: asn1.TagSet, IsCompound: true, Bytes: marshal(value)}})
		}
		all = append(all, bag)
	}
	return marshal([]any{3, wrap(idData, marshal([]typed{wrap(idData, marshal(all))}))})
}

// The expected names are those that the default TrustManagerFactory of Java 17 and 25 accepts.
func TestTrustInPKCS12(t *testing.T) {
	ca := tlstest.Authority(t, "ca")
	certs := map[string]*tlstest.Pair{"ca": ca, "node": ca.Issue(t, "node"), "other": tlstest.Authority(t, "other")}
	f := func(want string, bags ...string) {
		t.Helper()
		var st store
		var got []string
		if st.parsePKCS12(storeOf(t, certs, bags), secrets{}) == nil {
			for _, c := range st.certs {
				got = append(got, c.Subject.CommonName)
			}
		}
		slices.Sort(got)
		if strings.Join(slices.Compact(got), " ") != want {
			t.Errorf("%q: trusts %q, want %q", bags, got, want)
		}
	}
	f("node", "node id=1", "ca", "other", "key id=1") // openssl pkcs12 -export -certfile
	f("node", "key id=1 alias=a", "node id=1 alias=a", "ca alias=b", "other alias=c")
	f("ca node", "key id=1", "node id=1", "ca", "ca trusted")
	f("node other", "key id=1", "node id=1", "key id=2", "other id=2", "ca")
	f("node", "key id=1", "node id=1", "other id=2") // its key was removed
	f("", "ca", "other id=1")

	// Which certificate is the key's?
	f("node", "key id=1", "other id=1", "node id=1")
	f("node", "key id=1 alias=a", "node id=1 alias=A", "other id=1")
	f("node", "key id=1 alias=a", "node id=1", "other alias=a")
	f("node", "key alias=a", "other", "node alias=a")
	f("", "node", "other", "key")
	f("ca", "key id=1", "ca id=1 trusted", "other")
	f("node", "key id=1", "node id=1", "key alias=b", "other alias=b")

	// The last entry with an alias replaces the others.
	f("other", "ca trusted alias=a", "other trusted alias=A")
	f("ca", "key id=1 alias=a", "node id=1", "ca trusted alias=a")
	f("node", "ca trusted alias=a", "key id=1 alias=a", "node id=1")

	// Java ignores a key without encryption. In the second store it trusts nothing, and we differ.
	f("ca", "plainkey id=1", "other id=1", "ca trusted")
	f("node", "plainkey id=1", "node id=1", "other")
}
