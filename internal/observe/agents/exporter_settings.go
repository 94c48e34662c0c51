package agents

import (
	"cmp"
	"crypto/pbkdf2"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"maps"
	"net/http"
	"os"
	"path"
	"regexp"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/observe/rulefile"
)

var (
	exporterArguments = regexp.MustCompile(`^(?:(\[.+\]|[^:/]+):)?(\d+):(.+)$`)
	jarVersion        = regexp.MustCompile(`(\d+)\.\d`)
)

// aliasKey is set in Port.ssl if the settings choose a key by its alias.
const aliasKey = "alias"

var exporterSSLNames = strings.NewReplacer(
	"ssl.keystore.location", "httpServer.ssl.keyStore.filename", "ssl.truststore.location", "httpServer.ssl.trustStore.filename",
	"ssl.keystore.password", "httpServer.ssl.keyStore.password", "ssl.truststore.password", "httpServer.ssl.trustStore.password",
	"ssl.enabled.protocols", "httpServer.ssl.protocols", "ssl.cipher.suites", "httpServer.ssl.ciphers")

func configureExporter(p *Port, a config.JavaAgent, env environment) error {
	m := exporterArguments.FindStringSubmatch(a.Arguments)
	if m == nil {
		return errors.New("its arguments must be [HOST:]PORT:FILE; metrics are not sent to OpenTelemetry")
	}
	e := &exporter{path: m[3], version: rulefile.V1, turn: make(chan struct{}, 1)}
	if v := jarVersion.FindStringSubmatch(path.Base(a.Jar)); v != nil && v[1] == "0" {
		e.version = rulefile.V0
	}
	var err error
	if e.text, err = os.ReadFile(e.path); err != nil {
		return err
	}
	file, err := rulefile.Parse(e.text, e.version)
	if err != nil {
		return fmt.Errorf("%s: %w", e.path, err)
	}
	if err := p.secureExporter(maps.Clone(file.Server), env); err != nil {
		return fmt.Errorf("%s: httpServer: %w", e.path, err)
	}
	for _, problem := range file.Problems {
		p.lacks = append(p.lacks, e.path+": "+problem)
	}
	e.server, e.mapper = file.Server, rulefile.NewMapper(file)
	p.handler = func(n Node) http.Handler { e.node = n; return onlyMetrics(e.scrape) }
	return p.setAddress(m[1], m[2])
}

// secureExporter applies the section httpServer.
func (p *Port) secureExporter(o options, env environment) error {
	o.takeAll("threads")
	o.take("maximumRequestSeconds")
	o.takeAll("metrics") // every path has the metrics
	for key, value := range o {
		if name, ok := strings.CutPrefix(strings.TrimSpace(value), "${"); ok && strings.HasSuffix(name, "}") {
			o[key] = strings.TrimSpace(env(strings.TrimSpace(name[:len(name)-1])))
			if o[key] == "" {
				return fmt.Errorf("the variable in %s is not set", key)
			}
		}
	}
	for _, section := range []string{"authentication", "ssl"} {
		if _, ok := o[section]; ok {
			return fmt.Errorf("%s is not a section with settings; indent them below it", section)
		}
	}
	if len(o.below("ssl")) > 0 {
		p.sslNames = exporterSSLNames
		p.ssl = map[string]string{aliasKey: o.take("ssl.certificate.alias"),
			"ssl.enabled.protocols": o.take("ssl.protocols"), "ssl.cipher.suites": o.take("ssl.ciphers")}
		store := func(name string) {
			from, property, to := "ssl."+name, "javax.net.ssl."+name, "ssl."+strings.ToLower(name)
			p.ssl[to+".location"] = cmp.Or(o.take(from+".filename"), env.property(property))
			p.ssl[to+".password"] = cmp.Or(o.take(from+".password"), env.property(property+"Password"))
			p.ssl[to+".type"] = cmp.Or(o.take(from+".type"), env.property(property+"Type"))
		}
		store("keyStore")
		if o.takeSwitch("ssl.mutualTLS") {
			p.ssl["ssl.client.auth"] = "required"
			store("trustStore")
		}
		o.takeAll("ssl.trustStore")
	}
	if len(o.below("authentication.basic")) > 0 {
		l, err := exporterLogin(func(key string) string { return o.take("authentication.basic." + key) })
		if err != nil {
			return fmt.Errorf("authentication.basic: %w", err)
		}
		p.admits = l.admits
	}
	return o.checkAllTaken()
}

// algorithms contains the hashes of passwords, with the agent's default for PBKDF2's iterations.
var algorithms = map[string]struct {
	hash       func() hash.Hash
	iterations int
}{
	"SHA-1": {sha1.New, 0}, "PBKDF2WithHmacSHA1": {sha1.New, 1_300_000},
	"SHA-256": {sha256.New, 0}, "PBKDF2WithHmacSHA256": {sha256.New, 600_000},
	"SHA-512": {sha512.New, 0}, "PBKDF2WithHmacSHA512": {sha512.New, 210_000},
}

func exporterLogin(take func(key string) string) (*login, error) {
	name, password, algorithm, salt := take("username"), take("password"), take("algorithm"), take("salt")
	a, known := algorithms[algorithm]
	sum, badSum := hex.DecodeString(strings.ReplaceAll(take("passwordHash"), ":", ""))
	iterations, badIterations := strconv.Atoi(cmp.Or(take("iterations"), strconv.Itoa(a.iterations)))
	take("keyLength") // the hash has it
	switch plain := algorithm == "" || strings.EqualFold(algorithm, "plaintext"); {
	case name == "" || (plain && password == ""):
		return nil, errors.New("username or password is missing")
	case plain:
		return plainLogin(name, password), nil
	case !known:
		return nil, fmt.Errorf("the algorithm %s is not supported", algorithm)
	case badSum != nil || len(sum) == 0 || salt == "" || badIterations != nil:
		return nil, errors.New("passwordHash, salt or iterations is missing or malformed")
	}
	return hashedLogin(name, sum, func(password string) []byte {
		if a.iterations > 0 {
			key, _ := pbkdf2.Key(a.hash, password, []byte(salt), iterations, len(sum)) // nil matches no hash
			return key
		}
		h := a.hash()
		h.Write([]byte(salt + ":" + password))
		return h.Sum(nil)
	}), nil
}
