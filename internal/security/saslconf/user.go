package saslconf

import "strings"

// User returns the name with which a node logs in by password, or "" if the entry names none.
// listed is false if the entry lists the users of a PLAIN listener, but not this one with its
// password.
func (p Properties) User() (name string, listed bool) {
	options, err := p.options()
	if err != nil || !p.UsesPassword() || p.namesStrimzi(serverHandlerKey) {
		return "", true
	}
	name = options["username"]
	return name, p.Mechanism != "PLAIN" || options["user_"+name] == options["password"]
}

// Password returns the user and password of the JAAS entry's own login, or "" if it has none.
func (p Properties) Password() (user, password string) {
	options, _ := p.options() // CheckClient reports the error
	return options["username"], options["password"]
}

// Refuses reports why a PLAIN listener with these properties refuses the login of client. It
// returns "" if the listener accepts it, or if that is unknown. The text has no password.
func (p Properties) Refuses(client Properties) string {
	for _, side := range []Properties{p, client} {
		// The JAAS file and the variables of another node are unknown here.
		if entry := side.Get("sasl.jaas.config"); side.Mechanism != plain || p.namesStrimzi(serverHandlerKey) || entry == "" || strings.Contains(entry, "${") {
			return ""
		}
	}
	users, err := p.options()
	login, loginErr := client.options()
	if err != nil || loginErr != nil || login["username"] == "" {
		return ""
	}
	option := "user_" + login["username"]
	switch password, ok := users[option]; {
	case !ok:
		return "has no option " + option
	case password != login["password"]:
		return "has another password in the option " + option
	}
	return ""
}
