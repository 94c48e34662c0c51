package node

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/security/saslconf"
	"github.com/highwater/highwater/internal/security/tlsconf"
	"github.com/highwater/highwater/internal/vfs"
)

// securityCheck collects the problems with the stores and logins of a node that isn't running.
type securityCheck struct {
	c *config.Broker
	// here and elsewhere are set if the log directory shows where the node runs.
	here, elsewhere bool
	seen            map[string]bool // listeners often share a store
	found           []config.Finding
}

// CheckSecurity reads the stores and JAAS entries that a start would read. It opens no connection.
// The configuration may be meant for another machine, so a missing file need not be an error.
func CheckSecurity(c *config.Broker, disk vfs.FS) []config.Finding {
	k := &securityCheck{c: c, seen: map[string]bool{}}
	if meta, err := storage.ReadMeta(disk, c.MetadataLogDir); err == nil {
		k.here = int64(meta.NodeID) == int64(c.NodeID)
		k.elsewhere = !k.here
	}
	for _, name := range slices.Sorted(maps.Keys(c.Protocols)) {
		toControllers := slices.Index(c.ControllerListenerNames, name) == 0
		if !listens(c, name) && !toControllers {
			continue
		}
		if config.UsesTLS(c.Protocols[name]) {
			st, err := readStores(c, name)
			k.checkStores(name, c.Security(name, ""), st, err)
		}
		if config.UsesSASL(c.Protocols[name]) {
			k.checkLogins(name, toControllers)
		}
	}
	k.checkQuorum()
	if h, _ := c.HTTP(); h != nil && h.TLS { // package config reports the error
		settings, err := tlsconf.Load(h.Security)
		if err == nil {
			_, err = settings.Server(h.Security("ssl.client.auth"), "DEFAULT")
		}
		k.checkStores("HTTP", h.Security, stores{Settings: settings}, err)
	}
	return k.found
}

func (k *securityCheck) report(level config.Level, listener string, err error, fix string) {
	if err != nil && !k.seen[err.Error()] {
		k.seen[err.Error()] = true
		k.found = append(k.found, config.Finding{Level: level, Text: fmt.Sprintf("Listener %s: %v", listener, err), Fix: fix})
	}
}

// checkStores judges the result of reading a listener's stores.
func (k *securityCheck) checkStores(listener string, get func(string) string, st stores, err error) {
	keys, trust := get("ssl.keystore.location"), get("ssl.truststore.location")
	relative := keys != "" && !path.IsAbs(keys) || trust != "" && !path.IsAbs(trust)
	unresolved := slices.ContainsFunc([]string{"keystore.location", "keystore.password", "keystore.key", "keystore.certificate.chain", "key.password",
		"truststore.location", "truststore.password", "truststore.certificates"}, func(key string) bool { return strings.Contains(get("ssl."+key), "${") })
	report := func(level config.Level, err error, fix string) {
		if k.elsewhere && keys+trust != "" || unresolved || errors.Is(err, fs.ErrPermission) || errors.Is(err, fs.ErrNotExist) && (!k.here || relative) {
			level, fix = config.LevelUnknown, "Repeat this check on the node's machine, as its user. If it says the same there, correct the store."
		}
		k.report(level, listener, err, fix)
	}
	if err != nil {
		report(config.LevelError, err, "")
		return
	}
	report(config.LevelMistake, st.CheckDates(time.Now()), "Renew it, or correct the clock.")
	for _, use := range st.uses {
		// A single controller connects to nobody. A broker only guesses what is needed.
		if st.server != nil && (use == x509.ExtKeyUsageServerAuth || k.c.IsBroker || len(k.c.Voters) != 1) {
			report(config.LevelMistake, st.CheckUse(use), "Have it issued for both serverAuth and clientAuth.")
		}
	}
}

func (k *securityCheck) checkLogins(listener string, toControllers bool) {
	var mechanisms []string
	if names, err := k.c.ForListener(listener, "sasl.enabled.mechanisms"); err == nil && listens(k.c, listener) {
		mechanisms = slices.Clone(names.List)
	}
	own, withoutLogin := "", config.LevelError
	if toControllers {
		own = k.c.SASLMechanismControllerProtocol()
	} else if betweenBrokers(k.c, listener) { // a single broker can do without a login
		own, withoutLogin = k.c.SASLMechanismInterBrokerProtocol(), config.LevelAdvice
	}
	if own != "" {
		mechanisms = append(mechanisms, own)
	}
	for _, name := range mechanisms {
		p := saslconf.Properties{Listener: listener, Mechanism: name, Get: k.c.Security(listener, name)}
		switch entry, err := p.Get("sasl.jaas.config"), p.CheckModule(); {
		case entry == "":
			k.report(config.LevelUnknown, listener, err, "The node won't start, unless its own KAFKA_OPTS names a JAAS file with this entry.")
		case saslconf.CheckEntry(entry) != nil: // the caller reports that with its line
		case err != nil:
			k.report(config.LevelError, listener, err, "")
		case name == own && p.UsesPassword():
			_, err = p.Client()
			k.report(withoutLogin, listener, err, "")
		}
	}
}
