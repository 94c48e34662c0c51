package node

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/security/principal"
	"github.com/highwater/highwater/internal/security/saslconf"
)

// checkQuorum finds settings with which controllers can't elect their first leader. They have no
// metadata until then, and so neither SCRAM users nor ACLs. It assumes that the other controllers
// have the same settings.
func (k *securityCheck) checkQuorum() {
	c := k.c
	if !c.IsController || len(c.ControllerListenerNames) == 0 || len(c.Voters) == 1 || len(c.Voters) == 0 && len(c.Bootstrap) < 2 {
		return
	}
	listener, user := c.ControllerListenerNames[0], "ANONYMOUS"
	switch protocol := c.Protocols[listener]; {
	case config.UsesSASL(protocol):
		user = k.checkQuorumLogin(listener)
	case config.UsesTLS(protocol):
		user = certificateUser(c, listener)
	}
	if c.AuthorizerClassName() == "" || strings.Contains(user+strings.Join(c.SuperUsers(), ";"), "${") {
		return
	}
	const why = "%s is not in super.users. ACLs apply only after the first election, so the controllers refuse each other's votes."
	switch users := c.SuperUsers(); {
	case user != "" && !slices.Contains(users, "User:"+user):
		fix := "Add User:" + user + " to super.users on all controllers."
		if user == "ANONYMOUS" {
			fix = "Let the controllers authenticate on " + listener + " and add their user to super.users, or add User:ANONYMOUS."
		}
		k.mistake("super.users", fmt.Sprintf(why, "This controller's user, User:"+user+","), fix)
	case len(users) == 0:
		k.mistake("super.users", fmt.Sprintf(why, "This controller's user"), "Add it to super.users on all controllers.")
	}
}

func (k *securityCheck) mistake(key, text, fix string) {
	k.found = append(k.found, config.Finding{Level: config.LevelMistake, Key: key, Text: text, Fix: fix})
}

// checkQuorumLogin checks how this controller logs in to the others. It returns its user, or "" if
// only a login would show that.
func (k *securityCheck) checkQuorumLogin(listener string) string {
	const key = "sasl.mechanism.controller.protocol"
	mechanism := k.c.SASLMechanismControllerProtocol()
	user, listed := saslconf.Properties{Listener: listener, Mechanism: mechanism, Get: k.c.Security(listener, mechanism)}.User()
	switch enabled, err := k.c.ForListener(listener, "sasl.enabled.mechanisms"); {
	case strings.HasPrefix(mechanism, "SCRAM-"):
		k.mistake(key, "Controllers can't use "+mechanism+" with each other: its users are in the metadata, which they don't have before the first election.",
			"Use PLAIN, GSSAPI, OAUTHBEARER or TLS certificates on "+listener+".")
	case err == nil && !slices.Contains(enabled.List, mechanism):
		k.mistake(key, "Controllers log in to each other with "+mechanism+", which "+listener+" doesn't offer.", "Add it to sasl.enabled.mechanisms, or choose one from there.")
	case user != "" && !listed:
		k.mistake(key, fmt.Sprintf("Controllers log in to each other as %q, but the JAAS entry of %s doesn't accept that user with that password.", user, listener),
			"Give the option user_"+user+" the same value as the option password.")
	}
	return user
}

// certificateUser returns the user that a TLS listener sees in this node, or "" if that is unknown.
func certificateUser(c *config.Broker, listener string) string {
	st, err := readStores(c, listener)
	if err != nil || st.server == nil {
		return ""
	}
	if !st.server.ChecksClients() {
		return "ANONYMOUS"
	}
	keys := st.Client("").Certificates
	rules, err := principal.ParseCertificateRules(c.Security(listener, "")("ssl.principal.mapping.rules"))
	if err != nil || len(keys) != 1 {
		return ""
	}
	name, err := principal.DistinguishedName(keys[0].Leaf.RawSubject)
	if err == nil {
		name, err = rules.User(name)
	}
	if err != nil {
		return ""
	}
	return name
}

// CheckSecurityTogether finds controllers that refuse the connections of other nodes of their
// cluster.
func CheckSecurityTogether(reports []*config.Report) (found []config.Finding) {
	for _, to := range reports {
		if to.Broker() == nil || !to.Broker().IsController {
			continue
		}
		refused := map[string][]string{} // files by reason
		for _, from := range reports {
			if from.Broker() == nil || from.NodeID == to.NodeID {
				continue
			}
			if why := controllerRefuses(to.Broker(), from.Broker()); why != "" {
				refused[why] = append(refused[why], from.File)
			}
		}
		for _, why := range slices.Sorted(maps.Keys(refused)) {
			found = append(found, config.Finding{Level: config.LevelMistake,
				Text: fmt.Sprintf("The controller of %s refuses %s: %s.", to.File, strings.Join(refused[why], " and "), why),
				Fix:  "Use one protocol and mechanism for the controllers' listener on all nodes. With PLAIN, every controller must list each node's user and password."})
		}
	}
	return found
}

// controllerRefuses returns why no listener of a controller accepts a node, or "" if one may.
func controllerRefuses(controller, from *config.Broker) (why string) {
	if len(from.ControllerListenerNames) == 0 {
		return ""
	}
	own, mechanism := from.ControllerListenerNames[0], from.SASLMechanismControllerProtocol()
	protocol := from.Protocols[own]
	login := saslconf.Properties{Listener: own, Mechanism: mechanism, Get: from.Security(own, mechanism)}
	for _, name := range controller.ControllerListenerNames {
		enabled, err := controller.ForListener(name, "sasl.enabled.mechanisms")
		reason := saslconf.Properties{Listener: name, Mechanism: mechanism, Get: controller.Security(name, mechanism)}.Refuses(login)
		switch theirs := controller.Protocols[name]; {
		case protocol == "" || theirs == "" || err != nil:
			return ""
		case theirs != protocol:
			reason = fmt.Sprintf("its listener %s uses %s, not %s", name, theirs, protocol)
		case !config.UsesSASL(protocol):
			return ""
		case !slices.Contains(enabled.List, mechanism):
			reason = fmt.Sprintf("its listener %s doesn't have %s in sasl.enabled.mechanisms", name, mechanism)
		case reason == "":
			return ""
		default:
			reason = fmt.Sprintf("the JAAS entry of its listener %s %s", name, reason)
		}
		why = cmp.Or(why, reason)
	}
	return why
}
