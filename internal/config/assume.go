package config

import (
	"maps"
	"slices"
	"strconv"
	"strings"
)

// isMissing follows the key in the sentences of assume.
const isMissing = " is missing; assuming "

// assume fills in missing keys for which only one value makes sense and returns a sentence about
// each. Kafka rejects files without these keys, but popular guides contain such files.
func assume(m map[string]string) (said []string) {
	add := func(key, value, with string) {
		m[key] = value
		said = append(said, key+isMissing+value+with)
	}
	roles := splitList(m["process.roles"])
	list, err := ParseEndpoints(m["listeners"])
	if len(roles) == 0 || len(list) == 0 || err != nil {
		return nil
	}
	names := listenerNames(list)
	if _, ok := m["controller.listener.names"]; !ok {
		switch {
		case indexOf(roles, "controller") < 0:
			if indexOf(names, "CONTROLLER") < 0 {
				add("controller.listener.names", "CONTROLLER", "")
			}
		case indexOf(roles, "broker") < 0:
			add("controller.listener.names", strings.Join(names, ","), "")
		default:
			if name := quorumListener(m, list); name != "" {
				add("controller.listener.names", name, "")
			}
		}
	}
	controllers := splitList(strings.ToUpper(m["controller.listener.names"]))

	if _, ok := m["listener.security.protocol.map"]; !ok && !mentionsSecurity(m) {
		var plain []string
		for _, n := range slices.Concat(names, controllers) {
			if !isProtocol(n) && !slices.Contains(plain, n+":PLAINTEXT") {
				plain = append(plain, n+":PLAINTEXT")
			}
		}
		// Kafka itself defaults to PLAINTEXT for controller listeners.
		if slices.ContainsFunc(names, func(n string) bool { return !isProtocol(n) && indexOf(controllers, n) < 0 }) {
			add("listener.security.protocol.map", strings.Join(plain, ","), "")
		}
	}

	if _, ok := m["advertised.listeners"]; !ok && indexOf(roles, "broker") >= 0 {
		var advertised []string
		everywhere := false
		for _, e := range list {
			if indexOf(controllers, e.Listener) >= 0 {
				continue
			}
			if e.Host == "0.0.0.0" {
				e.Host, everywhere = "", true
			}
			advertised = append(advertised, e.String())
		}
		if everywhere {
			add("advertised.listeners", strings.Join(advertised, ","), ", with this machine's host name")
		}
	}
	return said
}

// ControllerListenerNames returns controller.listener.names of a file with these keys, or the value
// that a node assumes if the key is missing. ok is false if there is neither.
func ControllerListenerNames(keys map[string]string) (names string, ok bool) {
	keys = maps.Clone(keys)
	assume(keys)
	names, ok = keys["controller.listener.names"]
	return names, ok
}

// quorumListener returns the listener of a combined node whose port appears in the node's own entry
// in controller.quorum.voters, or "".
func quorumListener(m map[string]string, list []Endpoint) string {
	voters, err := parseVoters("controller.quorum.voters", splitList(m["controller.quorum.voters"]))
	if err != nil || len(list) < 2 {
		return ""
	}
	id := strings.TrimSpace(m["node.id"])
	own := slices.IndexFunc(voters, func(v Voter) bool { return strconv.Itoa(int(v.ID)) == id })
	if own < 0 {
		return ""
	}
	if i := slices.IndexFunc(list, func(e Endpoint) bool { return e.Port == voters[own].Port }); i >= 0 {
		return list[i].Listener
	}
	return ""
}

// mentionsSecurity reports whether a file contains any key for TLS, SASL or a single listener. If
// it does, there is no way to tell which listeners are meant to be unprotected.
func mentionsSecurity(m map[string]string) bool {
	for k := range m { // in any order because a single such key is enough
		for _, p := range []string{"ssl.", "sasl.", "listener.name.", "security."} {
			if strings.HasPrefix(k, p) {
				return true
			}
		}
	}
	list, _ := ParseEndpoints(m["listeners"])
	return slices.ContainsFunc(list, func(e Endpoint) bool { return secured(e.Listener) })
}
