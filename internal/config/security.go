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
	own := "listener.name." + strings.ToLower(listener) + "."
	return func(key string) string {
		names := []string{own + strings.ToLower(mechanism) + "." + key, own + key, key}
		switch {
		case key == "sasl.jaas.config": // Kafka's brokers ignore it without a mechanism
			names = names[:1]
		case key == "ssl.client.auth" && UsesSASL(b.Protocols[listener]): // KIP-684
			names = names[:2]
		}
		for _, name := range names {
			if text, ok := b.text(name); ok {
				return trim(text)
			}
		}
		if k := BrokerTable.Lookup(key); k != nil {
			return k.Default
		}
		return ""
	}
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
