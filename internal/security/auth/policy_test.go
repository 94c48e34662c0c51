package auth

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/metadata"
)

// hostsOf maps each client address to the ACL hosts that match it.
var hostsOf = map[string][]string{
	"10.0.0.1":        {"*", "10.0.0.1", "10.0.0.0/30", "010.1.2.3/8"},
	"::ffff:10.0.0.1": {"*", "10.0.0.1", "10.0.0.0/30", "010.1.2.3/8"},
	"10.0.0.4":        {"*", "010.1.2.3/8"},
	"::1":             {"*", "0:0:0:0:0:0:0:1"},
	"fe80::1%eth0":    {"*", "fe80::/10"},
}

// model decides by looking at every ACL.
func model(acls []*metadata.ACL, open bool, c Client, a Action) bool {
	implies := map[string]string{"READ": "DESCRIBE", "WRITE": "DESCRIBE", "DELETE": "DESCRIBE", "ALTER": "DESCRIBE", "ALTER_CONFIGS": "DESCRIBE_CONFIGS"}
	filter := Filter{ResourceType: a.Type, ResourceName: &a.Name, ResourcePatternType: kmsg.ACLResourcePatternTypeMatch, Operation: anyCode, PermissionType: anyCode}
	allowed := false
	for _, x := range acls {
		if !filter.Matches(x) {
			continue
		}
		open = false
		if (x.Principal != c.Principal && x.Principal != "User:*") || !slices.Contains(hostsOf[c.Host.String()], x.Host) {
			continue
		}
		op := kmsg.ACLOperation(x.Operation)
		same := op == a.Operation || op == kmsg.ACLOperationAll
		if x.Permission == int8(kmsg.ACLPermissionTypeAllow) {
			allowed = allowed || same || implies[op.String()] == a.Operation.String()
		} else if same {
			return false
		}
	}
	return allowed || open
}

func TestAgainstModel(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	pick := func(words string) string { w := strings.Fields(words); return w[rng.IntN(len(w))] }
	name := func() (s string) {
		for range 1 + rng.IntN(3) {
			s += pick("a a b *")
		}
		return s
	}
	answers := map[bool]int{}
	for round := range 1000 {
		var acls []*metadata.ACL
		for range rng.IntN(60) {
			acls = append(acls, &metadata.ACL{
				ResourceType: int8(2 + rng.IntN(2)), ResourceName: name(), PatternType: int8(3 + rng.IntN(2)),
				Principal: pick("User:a User:b User:* Group:*"), Operation: int8(max(2, rng.IntN(22)-6)), Permission: int8(min(3, 2+rng.IntN(3))),
				Host: pick("* * * * * * 10.0.0.1 10.0.0.0/30 010.1.2.3/8 ::1 0:0:0:0:0:0:0:1 fe80::/10 localhost"),
			})
		}
		index, p := NewIndex(slices.Values(acls)), Policy{AllowEveryone: round%4 == 0}
		for i := range 50 {
			c := Client{pick("User:a User:b Group:a"), netip.MustParseAddr(pick("10.0.0.1 ::ffff:10.0.0.1 10.0.0.4 ::1 fe80::1%eth0"))}
			a := Action{Operation: kmsg.ACLOperation(3 + rng.IntN(13)), Type: kmsg.ACLResourceTypeTopic, Name: name(), AnyName: i < 5}
			allows := func(name string, open bool) bool {
				return model(acls, open, c, Action{Operation: a.Operation, Type: a.Type, Name: name})
			}
			want := allows(a.Name, p.AllowEveryone)
			if a.AnyName {
				want = allows("z", p.AllowEveryone) || slices.ContainsFunc(acls, func(x *metadata.ACL) bool {
					return allows(x.ResourceName, false) || allows(x.ResourceName+"z", false)
				})
			}
			if got := p.Decide(index, c, a); got.Allowed != want {
				t.Fatalf("round %d: %v %+v: %+v by %+v", round, c, a, got, got.ACL)
			}
			if round == 1 && testing.AllocsPerRun(5, func() { p.Decide(index, c, a) }) > 0 {
				t.Fatalf("%v %+v allocates", c, a)
			}
			answers[want]++
		}
	}
	if min(answers[true], answers[false]) < 5000 {
		t.Errorf("the cases are one-sided: %v", answers)
	}
}

func TestOnlySuperUsers(t *testing.T) {
	p := Policy{SuperUsers: []string{"User:root", "User:*"}, AllowEveryone: true}
	denyAll := &metadata.ACL{ResourceType: 2, ResourceName: "*", PatternType: 3, Principal: "User:*", Host: "*", Operation: 2, Permission: 2}
	read := Action{Operation: kmsg.ACLOperationRead, Type: kmsg.ACLResourceTypeTopic, Name: "a"}
	for what, index := range map[string]*Index{"not loaded": nil, "denied": NewIndex(slices.Values([]*metadata.ACL{denyAll}))} {
		for _, principal := range []string{"User:root", "User:Root", "User:a"} {
			if d := p.Decide(index, Client{Principal: principal}, read); d.Allowed != (principal == "User:root") {
				t.Errorf("%s: %s: %+v", what, principal, d)
			}
		}
	}
}
