package kerberos

// This file reads krb5.conf. gokrb5's parser follows no includes, and refuses a file because of
// values that we don't even use. The file is shared with other programs, so anything unknown is
// ignored here.

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	krb5 "github.com/jcmturner/gokrb5/v8/config"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"

	"github.com/highwater/highwater/internal/config"
)

// relation is a line of krb5.conf. group is the name before the enclosing braces, or "".
type relation struct{ section, group, key, value string }

// profile is the content of krb5.conf and the files that it includes.
type profile struct {
	misencoded error // also of an included file, whose other errors are ignored
	relations  []relation
	files      []string // already read; an include must not loop
}

// config returns the settings for gokrb5.
func (l Login) config() (*krb5.Config, error) {
	var p profile
	if l.Realm != "" && l.KDC != "" {
		p.relations = []relation{{"libdefaults", "", "default_realm", l.Realm}}
		for host := range strings.SplitSeq(l.KDC, ":") {
			p.relations = append(p.relations, relation{"realms", l.Realm, "kdc", host})
		}
	}
	paths := []string{l.Config}
	if l.Config == "" {
		paths = filepath.SplitList(cmp.Or(os.Getenv("KRB5_CONFIG"), "/etc/krb5.conf"))
	}
	for _, path := range paths {
		// Without a file, the principal names the realm, and DNS names its KDCs.
		if err := p.read(path); err != nil && (l.Config != "" || !errors.Is(err, fs.ErrNotExist)) {
			return nil, fmt.Errorf("read krb5.conf: %w; name another file with -Djava.security.krb5.conf in KAFKA_OPTS", err)
		}
	}
	if p.misencoded != nil {
		return nil, p.misencoded
	}
	return p.config(), nil
}

// includable matches the files that includedir reads.
var includable = regexp.MustCompile(`^([\w-]+|[^.].*\.conf)$`)

func (p *profile) read(path string) error {
	path = filepath.Clean(path)
	if slices.Contains(p.files, path) {
		return nil
	}
	p.files = append(p.files, path)
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	text, err := config.DecodeText(data)
	if err != nil {
		p.misencoded = fmt.Errorf("%s: %w", path, err)
	}
	var section, lastKey string
	var groups []string
	for _, line := range strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' || r == '\r' }) {
		if i := strings.IndexAny(line, "#;"); i >= 0 {
			line = line[:i]
		}
		line = strings.TrimSpace(config.UTF8OrLatin1(line))
		if words := strings.Fields(line); len(words) > 1 && (words[0] == "include" || words[0] == "includedir") {
			p.include(words[0], strings.TrimSpace(line[len(words[0]):]))
			continue
		}
		if rest, ok := strings.CutPrefix(line, "{"); ok { // the brace of the previous line
			groups, line = append(groups, lastKey), strings.TrimSpace(rest)
		}
		key, value, isRelation := strings.Cut(line, "=")
		key, value = strings.TrimSpace(key), strings.Trim(value, " \t\"'")
		switch {
		case strings.HasPrefix(line, "["):
			section, groups = strings.ToLower(strings.Trim(line, "[]* \t")), nil
		case strings.HasPrefix(line, "}"):
			groups = groups[:max(len(groups)-1, 0)]
		case value == "{":
			groups = append(groups, key)
		case isRelation && value == "":
			lastKey = key
		case isRelation && len(groups) <= 1:
			p.relations = append(p.relations, relation{section, strings.Join(groups, ""), strings.ToLower(key), value})
		}
	}
	return nil
}

// include reads what a directive names. It skips what it can't read, because a krb5.conf is often
// copied into a container without the system's other files.
func (p *profile) include(directive, path string) {
	if directive == "include" {
		_ = p.read(path)
		return
	}
	entries, _ := os.ReadDir(path)
	for _, e := range entries {
		if includable.MatchString(e.Name()) {
			_ = p.read(filepath.Join(path, e.Name()))
		}
	}
}

// libDefault returns the first value of a key in [libdefaults], or "".
func (p *profile) libDefault(key string) string {
	for _, r := range p.relations {
		if r.section == "libdefaults" && r.group == "" && r.key == key {
			return r.value
		}
	}
	return ""
}

func (p *profile) config() *krb5.Config {
	// gokrb5 parses these values itself. A value that it refuses keeps its default.
	text := "[libdefaults]\n"
	for _, key := range []string{"canonicalize", "clockskew", "ticket_lifetime", "udp_preference_limit"} {
		line := key + " = " + p.libDefault(key) + "\n"
		if _, err := krb5.NewFromString(text + line); err == nil {
			text += line
		}
	}
	c, _ := krb5.NewFromString(text) // parsed above
	enabled := func(value string) bool {
		return !slices.Contains([]string{"false", "no", "n", "off", "0"}, strings.ToLower(value))
	}
	d, permitted := &c.LibDefaults, p.libDefault("permitted_enctypes")
	d.DefaultRealm = p.libDefault("default_realm")
	d.DNSLookupKDC = enabled(cmp.Or(p.libDefault("dns_lookup_kdc"), p.libDefault("dns_fallback")))
	d.DNSCanonicalizeHostname = enabled(p.libDefault("dns_canonicalize_hostname"))
	d.DefaultTktEnctypeIDs = encryptionTypes(cmp.Or(p.libDefault("default_tkt_enctypes"), permitted))
	d.DefaultTGSEnctypeIDs = encryptionTypes(cmp.Or(p.libDefault("default_tgs_enctypes"), permitted))
	for _, r := range p.relations {
		if r.section == "realms" && r.key == "kdc" {
			addKDCs(c, r.group, r.value)
		}
	}
	for _, r := range slices.Backward(p.relations) { // the first one wins
		if r.section == "domain_realm" {
			c.DomainRealm[r.key] = r.value
		}
	}
	for _, r := range p.relations { // a host's line also applies to the names below it
		if r.section == "domain_realm" && r.key != "" && r.key[0] != '.' {
			c.DomainRealm["."+r.key] = cmp.Or(c.DomainRealm["."+r.key], r.value)
		}
	}
	return c
}

func splitValues(text string) []string { return strings.Fields(strings.ReplaceAll(text, ",", " ")) }

func addKDCs(c *krb5.Config, realm, value string) {
	i := slices.IndexFunc(c.Realms, func(r krb5.Realm) bool { return r.Realm == realm })
	if i < 0 {
		i, c.Realms = len(c.Realms), append(c.Realms, krb5.Realm{Realm: realm})
	}
	for _, address := range splitValues(value) {
		address = strings.TrimSuffix(strings.TrimPrefix(strings.TrimPrefix(address, "tcp/"), "udp/"), "*")
		if address == "" || strings.Contains(address, "://") { // Java can't use an HTTPS proxy either
			continue
		}
		if _, _, err := net.SplitHostPort(address); err != nil {
			address = net.JoinHostPort(strings.Trim(address, "[]"), "88")
		}
		c.Realms[i].KDC = append(c.Realms[i].KDC, address)
	}
}

// knownTypes lists the encryption types in our order of preference, with their names and
// those of their families.
var knownTypes = sync.OnceValue(func() []knownType {
	return []knownType{
		{etypeID.AES256_CTS_HMAC_SHA1_96, regexp.MustCompile(`^(aes|aes-sha1|aes256-(cts|sha1|cts-hmac-sha1-96))$`)},
		{etypeID.AES128_CTS_HMAC_SHA1_96, regexp.MustCompile(`^(aes|aes-sha1|aes128-(cts|sha1|cts-hmac-sha1-96))$`)},
		{etypeID.AES256_CTS_HMAC_SHA384_192, regexp.MustCompile(`^(aes|aes-sha2|aes256-(sha2|cts-hmac-sha384-192))$`)},
		{etypeID.AES128_CTS_HMAC_SHA256_128, regexp.MustCompile(`^(aes|aes-sha2|aes128-(sha2|cts-hmac-sha256-128))$`)},
		{etypeID.DES3_CBC_SHA1_KD, regexp.MustCompile(`^des3(-(cbc|hmac)-sha1(-kd)?)?$`)},
		{etypeID.RC4_HMAC, regexp.MustCompile(`^(rc4|rc4-hmac|arcfour-hmac(-md5)?)$`)},
	}
})

type knownType struct {
	id    int32
	names *regexp.Regexp
}

func isAES(t int32) bool {
	return t >= etypeID.AES128_CTS_HMAC_SHA1_96 && t <= etypeID.AES256_CTS_HMAC_SHA384_192
}

// encryptionTypes returns the known types that a list such as "DEFAULT -rc4" allows.
func encryptionTypes(list string) (ids []int32) {
	for _, t := range knownTypes() {
		allowed := list == ""
		for _, word := range splitValues(strings.ToLower(list)) {
			name := strings.TrimLeft(word, "+-")
			if number, _ := strconv.ParseInt(name, 0, 32); name == "default" || number == int64(t.id) || t.names.MatchString(name) {
				allowed = word[0] != '-'
			}
		}
		if allowed {
			ids = append(ids, t.id)
		}
	}
	return ids
}
