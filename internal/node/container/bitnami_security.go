package container

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
)

const (
	plainModule = "org.apache.kafka.common.security.plain.PlainLoginModule"
	scramModule = "org.apache.kafka.common.security.scram.ScramLoginModule"

	bitnamiMechanisms = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"
)

// secure adds the properties for TLS and SASL that follow from Bitnami's variables to server and
// clients. given has the properties from KAFKA_CFG_….
func (c *Container) secure(given, server, clients properties) error {
	protocols := protocolsOf(cmp.Or(given["listener.security.protocol.map"], standardProtocols))
	// A broker also connects to the controllers' listener, which it doesn't have itself.
	names := list(given["controller.listener.names"])
	for _, l := range list(given["listeners"]) {
		name, _, _ := strings.Cut(l, "://")
		names = append(names, name)
	}
	tls := false
	for _, name := range names {
		if strings.HasSuffix(protocols[name], "SSL") {
			tls = true
			if auth := c.Env["KAFKA_TLS_"+strings.ToUpper(name)+"_CLIENT_AUTH"]; auth != "" {
				server["listener.name."+strings.ToLower(name)+".ssl.client.auth"] = auth
			}
		}
		if strings.HasPrefix(protocols[name], "SASL_") {
			if err := c.addSASL(name, protocols[name], given, server, clients); err != nil {
				return err
			}
		}
	}
	if !tls {
		return nil
	}
	stores, err := c.stores(given)
	maps.Copy(clients, stores)
	maps.Copy(server, stores)
	server["ssl.client.auth"] = c.Env["KAFKA_TLS_CLIENT_AUTH"]
	return err
}

// stores returns the properties for the key store and the trust store in the directory certs.
func (c *Container) stores(given properties) (properties, error) {
	const certs = bitnamiConfig + "/certs/"
	kind := strings.ToUpper(c.Env["KAFKA_TLS_TYPE"])
	trust := cmp.Or(c.Env["KAFKA_TLS_TRUSTSTORE_FILE"], certs+"kafka.truststore."+strings.ToLower(kind))
	p := properties{"ssl.keystore.type": kind, "ssl.truststore.type": kind}
	var files map[string]string
	passwords := []string{"ssl.key.password"}
	switch kind {
	case "JKS":
		files = map[string]string{"ssl.keystore.location": certs + "kafka.keystore.jks", "ssl.truststore.location": trust}
		passwords = append(passwords, "ssl.keystore.password", "ssl.truststore.password")
	case "PEM":
		files = map[string]string{"ssl.keystore.key": certs + "kafka.keystore.key", "ssl.keystore.certificate.chain": certs + "kafka.keystore.pem",
			"ssl.truststore.certificates": trust}
	default:
		return nil, fmt.Errorf("KAFKA_TLS_TYPE is %q; use JKS or PEM", c.Env["KAFKA_TLS_TYPE"])
	}
	for _, key := range slices.Sorted(maps.Keys(files)) {
		if given[key] != "" {
			continue
		}
		text, err := os.ReadFile(c.path(files[key]))
		if err != nil {
			return nil, fmt.Errorf("a listener uses TLS, so mount its stores in %s/certs: %w", bitnamiMounted, err)
		}
		p[key] = files[key]
		if kind == "PEM" {
			p.setLiteral(key, string(text))
		}
	}
	if password := c.Env["KAFKA_CERTIFICATE_PASSWORD"]; password != "" {
		for _, key := range passwords {
			p.setLiteral(key, password)
		}
	}
	return p, nil
}

// user is a name with its password.
type user struct{ name, password string }

// user returns the user in the variables KAFKA_ROLE_USER and KAFKA_ROLE_PASSWORD.
func (c *Container) user(role string) user {
	return user{c.Env["KAFKA_"+role+"_USER"], c.Env["KAFKA_"+role+"_PASSWORD"]}
}

// clientUsers returns at least one user.
func (c *Container) clientUsers() ([]user, error) {
	split := func(variable string) []string { return list(strings.ReplaceAll(c.Env[variable], ";", ",")) }
	names, passwords := split("KAFKA_CLIENT_USERS"), split("KAFKA_CLIENT_PASSWORDS")
	if len(names) != len(passwords) || len(names) == 0 {
		return nil, errors.New("KAFKA_CLIENT_PASSWORDS must have one password for each user in KAFKA_CLIENT_USERS")
	}
	var users []user
	for i := range names {
		users = append(users, user{names[i], passwords[i]})
	}
	return users, nil
}

// addSASL adds the mechanisms and logins of one listener.
func (c *Container) addSASL(listener, protocol string, given, server, clients properties) error {
	users, err := c.clientUsers()
	if err != nil {
		return err
	}
	enabled := cmp.Or(given["sasl.enabled.mechanisms"], bitnamiMechanisms)
	server["sasl.enabled.mechanisms"] = enabled
	mechanisms := list(enabled)
	if listener == c.Env["KAFKA_CLIENT_LISTENER_NAME"] && len(mechanisms) > 0 {
		// The names happen to be sorted by strength.
		mechanism := cmp.Or(c.Env["KAFKA_CLIENT_SASL_MECHANISM"], slices.Max(mechanisms))
		clients["security.protocol"], clients["sasl.mechanism"] = protocol, mechanism
		clients.setLiteral("sasl.jaas.config", jaas(mechanism, users[0], nil))
	}
	prefix := "listener.name." + strings.ToLower(listener) + "."
	var self user
	switch {
	case slices.Contains(list(given["controller.listener.names"]), listener):
		mechanism := given["sasl.mechanism.controller.protocol"]
		if mechanism == "" {
			return fmt.Errorf("the listener %s uses SASL, so set KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL", listener)
		}
		server[prefix+"sasl.enabled.mechanisms"] = mechanism
		self = c.user("CONTROLLER")
		mechanisms, users = []string{mechanism}, []user{self}
	case listener == cmp.Or(given["inter.broker.listener.name"], "INTERNAL"):
		self = c.user("INTER_BROKER")
		users = withUser(users, self)
	}
	if c.exists(bitnamiConfig + "/kafka_jaas.conf") {
		return nil
	}
	for _, m := range mechanisms {
		if m == "PLAIN" || isSCRAM(m) {
			server.setLiteral(prefix+strings.ToLower(m)+".sasl.jaas.config", jaas(m, self, users))
		}
	}
	return nil
}

// withUser returns users with u in place of any user of the same name.
func withUser(users []user, u user) []user {
	return append(slices.DeleteFunc(slices.Clone(users), func(other user) bool { return other.name == u.name }), u)
}

func isSCRAM(mechanism string) bool { return strings.HasPrefix(mechanism, "SCRAM-") }

// jaas returns the entry that logs in as self, if that has a name. With PLAIN it accepts users.
func jaas(mechanism string, self user, users []user) string {
	quote := func(s string) string { return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(s) + `"` }
	entry := plainModule + " required"
	if isSCRAM(mechanism) {
		entry, users = scramModule+" required", nil
	}
	if self.name != "" {
		entry += " username=" + quote(self.name) + " password=" + quote(self.password)
	}
	for _, u := range users {
		entry += " user_" + u.name + "=" + quote(u.password)
	}
	return entry + ";"
}

// scramUsers returns the options of kafka-storage that create the users for SCRAM.
func (c *Container) scramUsers(p properties) (args []string, err error) {
	sasl := false
	protocols := protocolsOf(cmp.Or(p["listener.security.protocol.map"], standardProtocols))
	for name, protocol := range protocols {
		sasl = sasl || (strings.HasPrefix(protocol, "SASL_") && address(p["listeners"], name) != "")
	}
	// A mounted file brings its own logins, and must not get a user with the default password.
	if !sasl || c.exists(c.bitnamiFile()) {
		return nil, nil
	}
	clients, err := c.clientUsers()
	if err != nil {
		return nil, err
	}
	for _, mechanism := range []string{"SCRAM-SHA-256", "SCRAM-SHA-512"} {
		var users []user
		if slices.Contains(list(p["sasl.enabled.mechanisms"]), mechanism) {
			users = clients
		}
		if p["sasl.mechanism.inter.broker.protocol"] == mechanism {
			users = withUser(users, c.user("INTER_BROKER"))
		}
		if p["sasl.mechanism.controller.protocol"] == mechanism {
			users = withUser(users, c.user("CONTROLLER"))
		}
		for _, u := range users {
			args = append(args, fmt.Sprintf("--add-scram=%s=[name=%s,password=%s]", mechanism, u.name, u.password))
		}
	}
	return args, nil
}
