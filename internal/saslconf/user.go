package saslconf

// User returns the name with which a node logs in by password, or "" if the entry names none.
// listed is false if the entry lists the users of a PLAIN listener, but not this one with its
// password.
func (p Properties) User() (name string, listed bool) {
	options, err := p.options()
	if err != nil || !p.UsesPassword() {
		return "", true
	}
	name = options["username"]
	return name, p.Mechanism != "PLAIN" || options["user_"+name] == options["password"]
}
