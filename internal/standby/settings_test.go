package standby

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
)

func TestWeakerAccessRules(t *testing.T) {
	f := func(verb string, own defaults, source *describe.Catalog, refused bool) {
		t.Helper()
		v := &View{Image: metadata.Empty(), StaticConfig: own, Peer: &Answer{Catalog: source}}
		if verb != Follow {
			v.State, v.Peer.State.Role = pair.State{Version: 1, Role: pair.Standby, SourceDefaults: source.Defaults}, pair.Primary
			if s := Describe(v); (len(s.Findings()) > 0) != refused {
				t.Errorf("status %+v", s)
			}
		}
		if verb == Promote {
			v.Peer = nil
		}
		if p, c := Decide(v, Order{Verb: verb}, kafka.UUID{}); (c == nil) != refused {
			t.Errorf("%s: plan %+v", verb, p)
		}
		if p, c := Decide(v, Order{Verb: verb, Force: true}, kafka.UUID{}); c == nil {
			t.Errorf("%s --force: plan %+v", verb, p)
		}
	}
	of := func(d defaults) *describe.Catalog { return CatalogOf(metadata.Empty(), d) }
	closed, open := defaults{describe.AuthorizerKey: "any"}, defaults{describe.AuthorizerKey: "any", describe.EveryoneKey: "TRUE "}
	f(Follow, nil, of(closed), true)
	for _, verb := range []string{Follow, Switch, Promote} {
		f(verb, open, of(closed), true)
		f(verb, closed, of(closed), false)
		f(verb, closed, of(open), false)
		f(verb, open, of(open), false)
		f(verb, open, of(nil), false)
		f(verb, open, &describe.Catalog{Defaults: closed}, false) // from Kafka
	}
}

func TestDifferentSettings(t *testing.T) {
	f := func(own defaults, source *describe.Catalog, want string) {
		t.Helper()
		if got := fmt.Sprint(notes(&View{Image: metadata.Empty(), StaticConfig: own}, pair.State{}, source)); !strings.Contains(got, want) {
			t.Errorf("the notes are %s; want %q", got, want)
		}
	}
	of := func(d defaults) *describe.Catalog { return CatalogOf(metadata.Empty(), d) }
	const rules = "listener.name.a.ssl.principal.mapping.rules"
	f(defaults{"node.id": "1", "log.dirs": "a", "num.partitions": "1", rules: "DEFAULT"}, of(nil), "[]")
	f(defaults{rules: "RULE:.*/admin/"}, of(defaults{"ssl.client.auth": "required"}), rules+", ssl.client.auth.")
	f(defaults{describe.SuperUsersKey: "User:a; User:b;"}, of(defaults{describe.SuperUsersKey: "User:b;User:a"}), "[]")
	f(defaults{describe.SuperUsersKey: "User:a"}, of(nil), "different super.users")
	f(defaults{"num.partitions": "2"}, &describe.Catalog{}, "[]")
	f(nil, &describe.Catalog{Defaults: defaults{describe.AuthorizerKey: "any"}}, "Compare them yourself")
}

func TestCatalogHasNoSecretConfigs(t *testing.T) {
	static := defaults{"sasl.oauthbearer.jwks.endpoint.url": "https://a:hunter2@id.test/keys?key=hunter2"}
	for key := range strings.FieldsSeq(`ssl.key.password listener.name.a.plain.sasl.jaas.config delegation.token.secret.key
		rsm.config.storage.aws.secret.access.key plugin.password highwater.telemetry.otlp.endpoint`) {
		static[key] = "hunter2"
	}
	if text, err := json.Marshal(CatalogOf(metadata.Empty(), static)); err != nil || strings.Contains(string(text), "hunter2") {
		t.Errorf("%s, %v", text, err)
	}
}

func TestRejoinNamesWiderAccess(t *testing.T) {
	closed := defaults{describe.AuthorizerKey: "any"}
	f := func(own defaults, want string) {
		t.Helper()
		peer := &Answer{Catalog: CatalogOf(metadata.Empty(), closed), State: pair.State{Role: pair.Primary}}
		v := &View{Image: metadata.Empty(), StaticConfig: own, State: pair.State{Version: 1, Role: pair.Fenced}, Peer: peer}
		if p, c := Decide(v, Order{Verb: Rejoin}, kafka.UUID{}); c == nil || !strings.Contains(fmt.Sprint(p.Notes), want) {
			t.Errorf("plan %+v; want a command, and the note %q", p, want)
		}
	}
	f(closed, "[]")
	f(nil, "would ignore the ACLs")
	f(defaults{describe.AuthorizerKey: "any", describe.EveryoneKey: "true"}, "Only this cluster has "+describe.EveryoneKey)
}
