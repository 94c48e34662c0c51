package kerberos

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/types"
)

// Login describes a Kerberos identity, like the options of Java's Krb5LoginModule.
type Login struct {
	Config string // the path of krb5.conf; "" means the system's
	// Realm and KDC set the default realm and its KDCs, which are separated by colons. They only
	// count together.
	Realm, KDC string
	Principal  string
	Keytab     string // "" makes a client use the ticket cache
	Cache      string // the path of the ticket cache; "" means the user's
}

// key is an entry of a keytab.
type key struct {
	types.EncryptionKey
	version uint32
	written time.Time
}

// keys reads the keytab, and returns the principal's keys in a realm, newest first. An empty realm
// matches all. Like Java, it ignores the case of names.
func (l Login) keys(realm string) ([]key, error) {
	if l.Keytab == "" || l.Principal == "" {
		return nil, errors.New("the options keyTab and principal are required")
	}
	data, err := os.ReadFile(l.Keytab)
	if err != nil {
		return nil, fmt.Errorf("read keyTab: %w", err)
	}
	// Like Java, use the entries before a damaged end. The error may quote the file.
	file := keytab.New()
	if file.Unmarshal(data) != nil && len(file.Entries) == 0 {
		return nil, fmt.Errorf("%s is not a keytab", l.Keytab)
	}
	name, _ := types.ParseSPNString(l.Principal)
	var keys []key
	for _, e := range slices.Backward(file.Entries) {
		if slices.EqualFunc(e.Principal.Components, name.NameString, strings.EqualFold) && (realm == "" || strings.EqualFold(realm, e.Principal.Realm)) {
			keys = append(keys, key{e.Key, e.KVNO, e.Timestamp})
		}
	}
	if len(keys) == 0 {
		return nil, fmt.Errorf("%s has no key for %s@%.200s; list its principals with klist -k", l.Keytab, name.PrincipalNameString(), cmp.Or(realm, "any realm"))
	}
	slices.SortStableFunc(keys, func(a, b key) int { return cmp.Compare(b.version, a.version) })
	return keys, nil
}

// keytabOf returns a keytab with exactly the given keys, under the name and the version that gokrb5
// will look for. The versions in a file are often made up, for example with ktutil.
func keytabOf(name types.PrincipalName, realm string, version int, keys ...key) *keytab.Keytab {
	out := keytab.New()
	out.Entries = slices.Grow(out.Entries, len(keys))[:len(keys)] // the type of an entry isn't exported
	for i, k := range keys {
		e := &out.Entries[i]
		e.Principal.Components, e.Principal.Realm = name.NameString, realm
		e.Key, e.KVNO, e.Timestamp = k.EncryptionKey, uint32(version), e.Timestamp.Add(1) // zero would be skipped
	}
	return out
}
