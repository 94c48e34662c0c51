package config

import (
	"maps"
	"strings"
)

// UsesTLS reports whether a security protocol is SSL or SASL_SSL.
func UsesTLS(protocol string) bool { return strings.HasSuffix(protocol, "SSL") }

// UsesSASL reports whether a security protocol is SASL_PLAINTEXT or SASL_SSL.
func UsesSASL(protocol string) bool { return strings.HasPrefix(protocol, "SASL_") }

// Security returns a function that looks up the security keys of a listener. A key with the prefix
// listener.name.LISTENER.MECHANISM. wins over one with listener.name.LISTENER., which wins over the
// plain key. mechanism may be empty. The function reveals passwords.
func (b *Broker) Security(listener, mechanism string) func(key string) string {
	return func(key string) string {
		if name := b.SecurityKey(listener, mechanism, key); name != "" {
			text, _ := b.text(name)
			return trim(text)
		}
		if k := BrokerTable.Lookup(key); k != nil {
			return k.Default
		}
		return ""
	}
}

// SecurityKey returns the full name under which Security finds a key, or "" if it isn't set.
func (b *Broker) SecurityKey(listener, mechanism, key string) string {
	own := "listener.name." + strings.ToLower(listener) + "."
	names := []string{own + strings.ToLower(mechanism) + "." + key, own + key, key}
	switch {
	case key == "sasl.jaas.config": // Kafka's brokers ignore it without a mechanism
		names = names[:1]
	case key == "ssl.client.auth" && UsesSASL(b.Protocols[listener]): // KIP-684
		names = names[:2]
	}
	for _, name := range names {
		if b.explicit(name) {
			return name
		}
	}
	return ""
}

// LoginsDiffer reports whether a SASL setting of a listener is different in n.
func (b *Broker) LoginsDiffer(n *Broker, listener string) bool {
	settings := func(c *Broker) map[string]string {
		m := c.WithPrefix("listener.name." + strings.ToLower(listener) + ".")
		maps.DeleteFunc(m, func(key, _ string) bool {
			return !strings.Contains(key, "sasl.") && !strings.HasSuffix(key, ".reauth.ms")
		})
		maps.Copy(m, c.WithPrefix("sasl."))
		return m
	}
	return !maps.Equal(settings(b), settings(n))
}
