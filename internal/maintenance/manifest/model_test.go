package manifest

// This file tests the guarantees in doc.go on random clusters. The real authorizer judges rights.

import (
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/security/auth"
)

func pick[T any](t *rapid.T, choices ...T) T { return rapid.SampledFrom(choices).Draw(t, "choice") }

func some[T comparable](t *rapid.T, choices ...T) []T {
	return rapid.SliceOfDistinct(rapid.SampledFrom(choices), rapid.ID).Draw(t, "choices")
}

// drawCluster uses few names, so that two clusters overlap. odd adds names that YAML may mangle.
func drawCluster(t *rapid.T, odd bool) *Cluster {
	c := &Cluster{Topics: map[string]*LiveTopic{}, Brokers: []int32{1, 2, 3}, Moves: pick(t, false, true), Logins: Logins{Self: "admin"}}
	topics, users, resources := []string{"a", "ab", "b"}, []string{"a", "CN=a", "b"}, []string{"a", "ab", "b", "*"}
	if odd {
		text := rapid.StringN(1, 8, -1).Draw(t, "text")
		topics = append(topics, "A_b", "a.b", "1e3", "010", "null", "no", "-", "__x", "__consumer_offsets")
		users = append(users, "CN=", "CN=CN=a", "CN=a,O=b: c", "CN=*", "*", "true", "~", "<<", "\xff", text)
		resources = append(resources, " a", "a\n", "#", "1.0", "\xff", text)
	}
	for _, name := range some(t, topics...) {
		live := &LiveTopic{Replicas: rapid.SliceOfN(rapid.IntRange(1, 3), 1, 3).Draw(t, "replicas"), Moving: c.Moves && pick(t, false, true), Config: map[string]string{}}
		for _, key := range some(t, "retention.ms", "cleanup.policy", minISRKey, "min.cleanable.dirty.ratio", "preallocate", "vendor.key", throttleKeys[0]) {
			live.Config[key] = pick(t, map[string][]string{
				"retention.ms": {"-1", "1000", "9223372036854775807"}, "cleanup.policy": {"", "compact,delete"}, minISRKey: {"1", "2"},
				"min.cleanable.dirty.ratio": {"0.5", "1.0", "1.0E-4"}, "preallocate": {"true"}, "vendor.key": {"3.0", "007", "on"}, throttleKeys[0]: {"*", "0:1,1:20"},
			}[key]...)
		}
		live.InForce, c.Topics[name] = maps.Clone(live.Config), live
	}
	for _, name := range some(t, users...) {
		for range rapid.IntRange(0, 4).Draw(t, "ACLs") {
			a := ACL{Type: pick(t, kmsg.ACLResourceTypeTopic, kmsg.ACLResourceTypeTopic, kmsg.ACLResourceTypeCluster), Name: pick(t, resources...), Prefix: pick(t, false, true),
				Host: pick(t, "*", "*", "10.0.0.1"), Deny: pick(t, false, false, true), Operation: pick(t, kmsg.ACLOperationRead, kmsg.ACLOperationDescribe, kmsg.ACLOperationAll, auth.TwoPhaseCommit)}
			if a.Type == kmsg.ACLResourceTypeCluster && pick(t, true, true, false) {
				a.Name, a.Prefix = auth.ClusterName, false
			}
			c.AddACL("User:"+name, a)
		}
		for _, m := range some(t, Scram256, Scram512) {
			c.User(name).Mechanisms = append(c.User(name).Mechanisms, m)
		}
		for _, key := range some(t, "producer_byte_rate", "request_percentage") {
			c.User(name).Quotas[key] = pick(t, 0.5, 100, 1e18)
		}
	}
	return c
}

func exported(t *rapid.T, c *Cluster, prefix string) *Files {
	text, _, err := Export(c, prefix)
	f := read(string(text))
	if err != nil || f.Errors != nil {
		t.Fatalf("%v %v\n%s", err, f.Errors, text)
	}
	return f
}

func TestExportChangesNothing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c, prefix := drawCluster(t, true), pick(t, "", "a", "C", "CN=", "CN=a")
		f := exported(t, c, prefix)
		delete(c.Users, "\xff") // no file can list it
		o := Options{Prune: []string{prefix}}
		if p := NewPlan(f, c, o); p.Steps != nil || p.Errors != nil || p.Refusals != nil || p.Doubts != nil {
			t.Fatalf("%+v", p)
		}
	})
}

// take does to a cluster what a controller would.
func take(c *Cluster, f *Files, s Step) {
	if s.Action == CreateTopic {
		want := f.Topics[s.Topic]
		c.Topics[s.Topic] = &LiveTopic{Replicas: slices.Repeat([]int{max(want.Replicas, 1)}, max(want.Partitions, 1)), Config: map[string]string{}}
	}
	t := c.Topics[s.Topic]
	switch s.Action {
	case CreateTopic, ChangeConfigs:
		for _, x := range s.Changes {
			delete(t.Config, x.Key)
			if x.To != nil {
				t.Config[x.Key] = *x.To
			}
		}
		t.InForce = maps.Clone(t.Config)
	case DeleteTopic:
		delete(c.Topics, s.Topic)
	case AddPartitions:
		t.Replicas = append(t.Replicas, slices.Repeat(t.Replicas[:1], s.To-s.From)...)
	case ChangeReplicas:
		if s.To > 0 {
			t.Replicas = slices.Repeat([]int{s.To}, len(t.Replicas))
		}
	case SetPassword:
		c.User(s.User).Mechanisms = append(c.User(s.User).Mechanisms, s.Mechanism)
	case RemoveCredential:
		c.User(s.User).Mechanisms = slices.DeleteFunc(c.User(s.User).Mechanisms, func(m string) bool { return m == s.Mechanism })
	case AddACL:
		c.AddACL("User:"+s.User, s.ACL)
	case RemoveACL:
		c.User(s.User).ACLs = slices.DeleteFunc(c.User(s.User).ACLs, func(a ACL) bool { return a == s.ACL })
	case ChangeQuotas:
		for _, x := range s.Changes {
			delete(c.User(s.User).Quotas, x.Key)
			if x.To != nil {
				c.User(s.User).Quotas[x.Key], _ = strconv.ParseFloat(*x.To, 64)
			}
		}
	}
}

// drawWork returns a cluster, files that it can reach, and the steps in one of their orders.
func drawWork(t *rapid.T) (c *Cluster, f *Files, o Options, steps []Step) {
	c, o = drawCluster(t, false), Options{Prune: some(t, "a", "b")}
	f = exported(t, drawCluster(t, false), "")
	c.Logins.MayAllowEveryone, c.Logins.NodeMechanisms = pick(t, false, true), some(t, Scram512)
	if u := c.Users["b"]; u != nil && u.Mechanisms != nil {
		c.Logins.NodeUsers = some(t, "b")
	}
	for name, live := range c.Topics {
		if want := f.Topics[name]; want != nil {
			want.Partitions = max(want.Partitions, len(live.Replicas))
		}
	}
	p := NewPlan(f, c, o)
	if p.Refusals != nil {
		t.Skip()
	}
	for _, stage := range p.Stages() {
		if slices.ContainsFunc(stage, func(s Step) bool { return s.Action != stage[0].Action }) {
			t.Fatalf("a stage has several actions: %+v", stage)
		}
		steps = append(steps, rapid.Permutation(stage).Draw(t, "order")...)
	}
	return c, f, o, steps
}

func TestNextRunFinishes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c, f, o, steps := drawWork(t)
		for _, s := range steps[:rapid.IntRange(0, len(steps)).Draw(t, "killed after")] {
			take(c, f, s)
		}
		p := NewPlan(f, c, o)
		if p.Errors != nil || p.Refusals != nil {
			t.Fatal(p.Errors, p.Refusals)
		}
		for _, s := range slices.Concat(p.Stages()...) {
			take(c, f, s)
		}
		if p := NewPlan(f, c, o); p.Steps != nil {
			t.Fatalf("still to do: %+v", p.Steps)
		}
		for _, s := range steps {
			if u := c.Users[s.User]; s.Action == RemoveACL && slices.Contains(u.ACLs, s.ACL) {
				t.Fatalf("the second run has left out %+v", s)
			}
		}
	})
}

// rights returns what a user may do.
func rights(c *Cluster, user string) (allowed []string) {
	var acls []*metadata.ACL
	for name, u := range c.Users {
		for _, a := range u.ACLs {
			x := &metadata.ACL{ResourceType: int8(a.Type), ResourceName: a.Name, PatternType: int8(kmsg.ACLResourcePatternTypeLiteral),
				Principal: "User:" + name, Host: a.Host, Operation: int8(a.Operation), Permission: int8(kmsg.ACLPermissionTypeAllow)}
			x.ID[0] = byte(len(acls) + 1)
			if a.Prefix {
				x.PatternType = int8(kmsg.ACLResourcePatternTypePrefixed)
			}
			if a.Deny {
				x.Permission = int8(kmsg.ACLPermissionTypeDeny)
			}
			acls = append(acls, x)
		}
	}
	policy, index := auth.Policy{AllowEveryone: c.Logins.MayAllowEveryone}, auth.NewIndex(slices.Values(acls))
	for _, host := range []string{"10.0.0.1", "10.0.0.2"} {
		for _, topic := range []string{"a", "ab", "abc", "b", "c", "*"} {
			for _, op := range []kmsg.ACLOperation{kmsg.ACLOperationRead, kmsg.ACLOperationWrite, kmsg.ACLOperationDescribe} {
				if policy.Decide(index, auth.Client{Principal: "User:" + user, Host: netip.MustParseAddr(host)}, auth.Action{Operation: op, Type: kmsg.ACLResourceTypeTopic, Name: topic}).Allowed {
					allowed = append(allowed, op.String()+" "+topic+" "+host)
				}
			}
		}
	}
	return allowed
}

func within(part, whole []string) bool {
	return !slices.ContainsFunc(part, func(right string) bool { return !slices.Contains(whole, right) })
}

func TestRightsOnTheWay(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c, f, _, steps := drawWork(t)
		history := map[string][][]string{}
		look := func() {
			for _, user := range []string{"a", "CN=a", "b", "stranger"} {
				history[user] = append(history[user], rights(c, user))
			}
		}
		look()
		for _, s := range steps {
			take(c, f, s)
			look()
		}
		for user, all := range history {
			before, after := all[0], all[len(all)-1]
			for i, now := range all {
				isOldOrNew := within(now, before) || within(now, after)
				isMix := c.Logins.MayAllowEveryone && within(now, slices.Concat(before, after))
				if !isOldOrNew && !isMix {
					t.Fatalf("after %d of %+v, %s may %v\nbefore: %v\nafter: %v", i, steps, user, now, before, after)
				}
			}
		}
	})
}
