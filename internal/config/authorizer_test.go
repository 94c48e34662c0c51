package config

import "testing"

func TestAuthorizerSettings(t *testing.T) {
	f := func(class, superUsers string, count int, refusedKey string) {
		t.Helper()
		b, err := NewBroker(NewProperties(map[string]string{
			"process.roles": "broker", "node.id": "1", "controller.listener.names": "CONTROLLER", "controller.quorum.voters": "9@127.0.0.1:9093",
			"authorizer.class.name": class, "super.users": superUsers,
		}))
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, r := range b.Refusals() {
			got += r.Key
		}
		if got != refusedKey || len(b.SuperUsers()) != count {
			t.Errorf("%s with %q: refused %q, super users %q", class, superUsers, got, b.SuperUsers())
		}
	}
	f(StandardAuthorizer, "User:CN=a,O=b; User:c;", 2, "")
	f(StandardAuthorizer, "admin", 1, "super.users")
	f("", "admin", 1, "")
	f("kafka.security.authorizer.AclAuthorizer", "", 0, "authorizer.class.name")
}
