package security

import (
	"path"
	"testing"

	"github.com/highwater/highwater/internal/testkit/mutant"
)

// TestGuards lists the vulnerabilities that Kafka and its clients have had. Each entry names the
// test for it, and the edit that would bring it into Highwater.
func TestGuards(t *testing.T) {
	var guards []mutant.Guard
	f := func(cve, rule, test, file, guard, without string) {
		guards = append(guards, mutant.Guard{
			Mutant:  mutant.Mutant{Name: "CVE-" + cve, Rule: rule, Edits: []mutant.Edit{{file, guard, without}}},
			Package: path.Dir(file), Test: test,
		})
	}
	f("2026-111108", "a decoded request has a limited size", "TestDecodedSize",
		"schema/messages.go", `cost-len(body) > maxDecoded`, `cost < 0`)
	f("2026-111115", "the number of tagged fields is limited", "TestManyTags",
		"schema/check.go", `n > maxTags`, `false`)
	f("2026-111073", "decompression stops at a limit", "TestBomb",
		"codec/codec.go", `len(dst)-start > limit`, `start < 0`)
	f("2026-110985", "OAUTHBEARER doesn't start without an audience", "TestRefusedSettings",
		"security/saslconf/server.go", `len(v.Audiences) == 0 &&`, `false &&`)
	f("2026-33557", "a token's signature is verified", "TestSignedTokens",
		"security/sasl/jwt.go", `v.verify(token)`, `ParseClaims(token)`)
	f("2026-41115", "ConsumerGroupDescribe needs DESCRIBE on the group", "TestEveryAPIAsks",
		"api/groups.go", `g.checkGroup(r, kmsg.ACLOperationDescribe,`, `g.checkGroup(r, kmsg.ACLOperationRead,`)
	f("2026-35554", "a buffer returns to its pool after its last use", "TestEcho",
		"transport/server/response.go", `c.l.metrics.Flushes.Add(1)`, `c.out.put()`)
	f("2023-25194", "only known login modules are accepted", "TestRefusedSettings",
		"security/saslconf/properties.go", "if i < 0 {\n\t\treturn module{}, \"\", fmt.Errorf(\"%s: the login", "if i = max(i, 0); false {\nreturn module{}, \"\", fmt.Errorf(\"%s: the login")
	f("2025-27817", "a dynamic config can't name any file or URL", "TestRefusedSettings",
		"security/saslconf/provider.go", `p.Trusted != nil &&`, `false &&`)
	f("2024-56128", "SCRAM's final message must have the right nonce", "TestScram",
		"security/sasl/scram.go", `case nonce != e.clientNonce+full:`, `case false:`)
	f("2017-12610", "a user can't act as another one", "TestScram",
		"security/sasl/scram.go", `actAs != "" &&`, `false &&`)
	f("2024-27309", "removing an ACL keeps the others of its resource", "TestACLs",
		"security/auth/filter.go", `if f.Matches(a) {`, `if f.Matches(a) || true {`)
	guards[len(guards)-1].Package = "cluster/controller" // it uses the filter
	f("2023-34455", "snappy doesn't allocate what a header claims", "TestClaims",
		"codec/snappy.go", `n > snappyRatio*len(block)`, `false`)
	f("2022-34917", "frames are small before the login", "TestLogin",
		"transport/server/login.go", `c.maxFrame = min(c.maxFrame, c.l.MaxLoginBytes)`, ``)
	f("2018-1288", "only brokers may fetch as replicas", "TestConsumerAsFollower",
		"api/01_fetch.go", `c.broker.Authorize.cluster(r, kmsg.ACLOperationClusterAction) != nil`, `false`)
	f("2018-17196", "a transactional batch needs WRITE on its ID", "TestEveryAPIAsks",
		"api/00_produce.go", `!c.HasTransactionalID || !b.may(`, `false && !b.may(`)
	f("2026-10142", "a response has a limited size", "TestBadAnswers",
		"transport/peer/connection.go", `size > c.l.c.cfg.MaxResponseBytes`, `false`)
	f("2026-82435", "no request is handled before the login", "TestLogin",
		"transport/server/login.go", `if c.login.Admits(c.now, r.Key) {`, `if r.Key == 0 || c.login.Admits(c.now, r.Key) {`)
	mutant.TestGuards(t, guards)
}
