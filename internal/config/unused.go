package config

import (
	"maps"
	"regexp"
	"slices"
	"strings"
)

// unused explains a security key that reaches no listener and no connection of this node.
type unused struct {
	why string // "" if the key may be in force
	fix string // only set if the key asks for a login, which makes it a mistake
}

var jaasUser = regexp.MustCompile(`[\s"']user_[^\s=]+["']?\s*=`)

// unusedSecurity finds out whether a key for TLS or SASL applies to anything.
func (b *Broker) unusedSecurity(name string) unused {
	listener, mechanism, key := splitListenerKey(name)
	if listener == "" {
		key = name
	}
	tls, text := strings.HasPrefix(key, "ssl."), trim(b.static[name])
	if BrokerTable.Lookup(key) == nil || (!tls && !strings.HasPrefix(key, "sasl.") && key != "connections.max.reauth.ms") {
		return unused{}
	}
	users := key == "sasl.jaas.config" && jaasUser.MatchString(text)
	login := (key == "ssl.client.auth" && text != "" && !strings.EqualFold(text, "none")) ||
		((key == "sasl.jaas.config" || key == "sasl.enabled.mechanisms") && text != "")
	var u unused
	if listener == "" {
		u, login = b.unusedEverywhere(key, tls), login && tls
	} else {
		u = b.unusedOn(listener, mechanism, key, tls, users)
	}
	switch why, _ := b.noEffect(name, text); {
	case u.why == "" && why != "" && users:
		u = unused{why, "Add the names of the listener and the mechanism to the key, if these users should be able to log in."}
	case !login:
		u.fix = ""
	}
	return u
}

// unusedEverywhere is unusedSecurity for a key without a listener's prefix.
func (b *Broker) unusedEverywhere(key string, tls bool) unused {
	has := func(protocol func(string) bool) bool {
		return slices.ContainsFunc(b.Listeners, func(e Endpoint) bool { return protocol(e.Protocol) })
	}
	connects := func(protocol func(string) bool) bool {
		for name, p := range b.Protocols { // in any order: one match is enough
			if protocol(p) && len(b.ownMechanisms(name)) > 0 {
				return true
			}
		}
		return false
	}
	switch h, _ := b.HTTP(); {
	case !tls && !has(UsesSASL) && !connects(UsesSASL):
		return unused{why: "no listener or connection of this node uses SASL"}
	case !tls, h != nil && (h.TLS || !b.IsBroker): // see consoleMayUse
	case key == "ssl.client.auth" && b.IsBroker && !has(UsesTLS):
		return unused{"no listener uses TLS, so no client is asked for a certificate",
			"Give the listeners the protocol SSL, with a key store and a trust store. If they should stay as they are, remove the key."}
	case !has(UsesTLS) && !connects(UsesTLS):
		return unused{why: "no listener or connection of this node uses TLS"}
	}
	return unused{}
}

// unusedOn is unusedSecurity for a key with a listener's prefix. users is set if it lists users.
func (b *Broker) unusedOn(listener, mechanism, key string, tls, users bool) unused {
	const orRemove = " If the listener should stay as it is, remove the key."
	name := strings.ToUpper(listener)
	protocol, own := b.Protocols[name], b.ownMechanisms(name)
	listens := slices.ContainsFunc(b.Listeners, func(e Endpoint) bool { return e.Listener == name })
	h, _ := b.HTTP()
	http := listener == "http" && h != nil
	switch {
	case listener+mechanism != strings.ToLower(listener+mechanism):
		return unused{"the names of the listener and the mechanism must be in lower case", "Write " + strings.ToLower("listener.name."+listener+"."+strings.TrimPrefix(mechanism+".", ".")) + key + "."}
	case http && tls && h.TLS:
		return unused{}
	case http && !listens && tls:
		return unused{httpListenerKey + " doesn't use https://, so nothing is encrypted and no client is asked for a certificate", "Use https://, with a key store and a trust store." + orRemove}
	case http && !listens:
		return unused{httpListenerKey + " doesn't use SASL", "List its users in " + httpUsersKey + "." + orRemove}
	case protocol == "":
		return unused{"there is no listener " + name, "Correct the name. Remove the line only if it is meant for no listener of this node."}
	case tls && !UsesTLS(protocol):
		return unused{name + " uses " + protocol + ", so nothing is encrypted and no client is asked for a certificate",
			"Give it SSL or SASL_SSL in listener.security.protocol.map." + orRemove}
	case !tls && !UsesSASL(protocol):
		return unused{name + " uses " + protocol + ", so no client is asked for a SASL login", "Give it SASL_SSL in listener.security.protocol.map." + orRemove}
	case tls && (listens || len(own) > 0 || b.consoleMayUse(name)):
		return unused{}
	case !listens && (len(own) == 0 || onlyForServers(key)):
		u := unused{why: name + " is not in this node's listeners"}
		if b.IsBroker && len(own) == 0 && !slices.Contains(b.ControllerListenerNames, name) { // else it may be for the other role
			u.fix = "Add it to listeners, or use the name of the listener that the key should protect. Otherwise remove the key."
		}
		return u
	}
	return b.unusedMechanism(name, mechanismOf(mechanism, key), listens, users)
}

func (b *Broker) unusedMechanism(listener, mechanism string, listens, users bool) (u unused) {
	enabled, err := b.ForListener(listener, "sasl.enabled.mechanisms")
	switch {
	case mechanism == "", err != nil, slices.Contains(b.ownMechanisms(listener), mechanism):
	case !listens:
		u.why = "this node doesn't log in to " + listener + " with " + mechanism
	case !slices.Contains(enabled.List, mechanism):
		u.why = mechanism + " is not in sasl.enabled.mechanisms of " + listener + ", so nobody can log in with it"
		if users {
			u.fix = "Add it there, if these users should be able to log in. Otherwise remove the key."
		}
	}
	return u
}

// mechanismOf returns the only SASL mechanism that reads a key with this prefix, or "".
func mechanismOf(prefix, key string) string {
	switch {
	case prefix == "" && strings.HasPrefix(key, "sasl.kerberos."):
		return "GSSAPI"
	case prefix == "" && strings.HasPrefix(key, "sasl.oauthbearer."):
		return "OAUTHBEARER"
	}
	return strings.ToUpper(prefix)
}

// onlyForServers reports whether a SASL key means nothing to the side that logs in.
func onlyForServers(key string) bool {
	return strings.HasPrefix(key, "sasl.server.") || key == "sasl.enabled.mechanisms" || key == "connections.max.reauth.ms"
}

// ownMechanisms returns the SASL mechanisms for this node's connections to other nodes' listeners
// with this name, whatever their protocol is. It is empty if the node doesn't connect to them.
func (b *Broker) ownMechanisms(listener string) (out []string) {
	if slices.Index(b.ControllerListenerNames, listener) == 0 {
		out = append(out, b.SASLMechanismControllerProtocol())
	}
	if listener == b.InterBrokerListener { // controllers connect to brokers, too
		out = append(out, b.SASLMechanismInterBrokerProtocol())
	}
	return out
}

// consoleMayUse reports whether a controller's console may connect to the brokers' listeners with
// this name. Only the metadata shows which ones exist.
func (b *Broker) consoleMayUse(listener string) bool {
	return !b.IsBroker && trim(b.static[httpListenerKey]) != "" && !slices.Contains(b.ControllerListenerNames, listener)
}

// LostLogins returns the keys in the file that ask for a login, but apply to no listener.
func (b *Broker) LostLogins() (out []Finding) {
	for _, name := range slices.Sorted(maps.Keys(b.static)) {
		if u := b.unusedSecurity(name); u.fix != "" {
			out = append(out, Finding{Level: LevelMistake, Key: name, Text: name + " has no effect: " + u.why + ".", Fix: u.fix})
		}
	}
	return out
}
