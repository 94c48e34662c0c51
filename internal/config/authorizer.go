package config

import (
	"fmt"
	"strings"
)

// StandardAuthorizer is the only supported value of authorizer.class.name.
const StandardAuthorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"

// SuperUsers returns the principals in super.users. Semicolons separate them, because the names in
// certificates contain commas.
func (b *Broker) SuperUsers() (principals []string) {
	for p := range strings.SplitSeq(b.static["super.users"], ";") {
		p = strings.TrimSpace(p)
		if p != "" {
			principals = append(principals, p)
		}
	}
	return principals
}

// AllowEveryone reports whether resources without ACLs are open to all clients.
func (b *Broker) AllowEveryone() bool {
	return strings.EqualFold(strings.TrimSpace(b.static["allow.everyone.if.no.acl.found"]), "true")
}

func (b *Broker) authorizerRefusals() (out []*RefuseError) {
	class := b.AuthorizerClassName()
	if class == "" {
		return nil
	}
	if class != StandardAuthorizer {
		hint := "Set authorizer.class.name=" + StandardAuthorizer
		if b.AllowEveryone() {
			hint += " and allow.everyone.if.no.acl.found=false (true would open every resource that has no ACL yet)"
		}
		out = append(out, &RefuseError{
			Key:  "authorizer.class.name",
			Text: fmt.Sprintf("Invalid value %s for configuration authorizer.class.name: %s", class, noReporters),
			Hint: hint + ", and express the rules as ACLs. Don't remove the key: everyone could then do everything.",
		})
	}
	for _, p := range b.SuperUsers() {
		if !strings.Contains(p, ":") {
			out = append(out, &RefuseError{
				Key:  "super.users",
				Text: "expected a string in format principalType:principalName but got " + p,
				Hint: "Write User:" + p + " in super.users, and separate principals with semicolons.",
			})
		}
	}
	return out
}
