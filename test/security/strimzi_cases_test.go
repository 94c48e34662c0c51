//go:build integration

package security

import (
	"slices"
	"strings"
)

// oauthCase is a listener, and the logins that are tried on it.
type oauthCase struct {
	options string // separated by "; ", without the prefix oauth.
	// logins contains changes for issuer.token. For PLAIN, it contains USER/PASSWORD, in which
	// {TOKEN} and {EXPIRED} are replaced.
	logins         []string
	plain, builder bool
}

const (
	byKeys          = "valid.issuer.uri=i; jwks.endpoint.uri={HTTP}/keys"
	byIntrospection = "valid.issuer.uri=i; introspection.endpoint.uri={HTTP}/introspect/token"
)

// rows splits a table at | and at line ends.
func rows(text string) []string {
	return strings.Split(strings.ReplaceAll(strings.ReplaceAll(text, "\t", ""), "\n", " | "), " | ")
}

var (
	usualToken = []string{`"sub":"s"`}
	signatures = rows(`"alg":"RS256" | "alg":"PS384" | "alg":"none" | "alg":"HS256" | "alg":"ES256","kid":"ec" | "alg":"ES256","kid":"other"
		"alg":"ES256" | "alg":"EdDSA","kid":"ed" | "kid":"-" | "kid":"unknown" | "kid":"enc" | "kid":"nouse"`)
	validity = rows(`"exp":1 | "exp":"-" | "exp":null | "exp":"9999999999" | "exp":9999999999.5 | "nbf":9999999998 | "iat":9999999998
		"active":false | "active":"true" | "active":"-" | "scope":"a b" | "scope":"a a" | "scope":["a","a"] | "scope":null | "scope":""`)
	issuers   = rows(`"iss":"i" | "iss":"I" | "iss":"i/" | "iss":"-" | "iss":["i"]`)
	audiences = rows(`"aud":"kafka" | "aud":"kafka2" | "aud":"-" | "aud":["a","kafka"] | "aud":"a kafka" | "aud":["a kafka"] | "aud":[] | "aud":null`)
	types     = rows(`"typ":"Bearer" | "typ":"bearer" | "typ":"-" | "typ":"-","token_type":"Bearer" | "typ":"ID","token_type":"Bearer" | "token_type":"access"`)
	names     = rows(`"sub":"-" | "sub":null | "sub":" s " | "sub":9007199254740993 | "name":"-" | "name":"-","sub":"-" | "name":"" | "name":null
		"name":" é:\u00a0" | "name":true | "name":1.50 | "name":["x"] | "name":{"a":"x"} | "name.a":"x"`)
	userInfos = rows(`"info":{} | "info":{"sub":"S","name":"N"} | "name":"-","info":{"name":"N"} | "name":"-","info":{"sub":"S"} | "iss":"x","info":{"iss":"i"}`)
	values    = rows(`"x":"-" | "x":null | "x":"a" | "x":"A" | "x":"ab" | "x":"a\n" | "x":"" | "x":5 | "x":5.0 | "x":"5" | "x":"05" | "x":7 | "x":true | "x":false
		"x":"true" | "x":[] | "x":["a"] | "x":["b","a"] | "x":["ab"] | "x":[5] | "x":["5"] | "x":{"a":"a"} | "x":{"a-b":["a"]}`)
	checks = rows(`@.x | !@.x | @.x.a | @.x[1] | @.x == 'a' | @.x != 'a' | @.x == 5 | @.x=='5' | 5 == @.x | @.x == true | @.x == null | @.x.a != null | @.x == ['a']
		@.x > 5 | @.x <= 5 | @.x >= 'a' | 'a' in @.x | 'a' nin @.x | 5 in @.x | @.x in ['a', 5] | @.x nin ['a','5'] | @.x contains 'a' | @.x[0] == 'a'
		'a' in @.x.a-b | 'a' in @.['x']['a-b'] | @.x =~ /a/i | @.x =~ /^[a-c]+|\d$/ | @.x =~ /.*/ | !(@.x =~ /a.*/) | !('a' in @.x) | !(@.x > 5)
		'a' in @.x || @.sub | @.sub || 'a' in @.x | @.x == 5 || @.x == 7 && @.y | (@.x == 5 || @.x == 7) && @.sub | !(@.x == 5) && @.y | !(@.x == 5) || @.sub`)
	passwords = rows(`s/{TOKEN} | s/$accessToken:{TOKEN} | t/{TOKEN} | t/$accessToken:{TOKEN} | s/{EXPIRED} | s/$accessToken:{EXPIRED} | c/a+b | c/wrong | listed/listed`)
)

func oauthCases() (cases []oauthCase) {
	add := func(options string, logins ...[]string) {
		cases = append(cases, oauthCase{options: options, logins: slices.Concat(logins...), builder: len(cases)%2 == 0})
	}
	for _, by := range []string{byKeys, byIntrospection} {
		add(by, validity, issuers, audiences, types, names)
		add(by+"; check.issuer=false; check.access.token.type=no; valid.token.type=access", issuers, types)
		add(strings.Replace(by, "valid.issuer.uri=i", "check.issuer=false", 1)+"; validation.skip.type.check=true", issuers, types)
		add(by+"; check.audience=true; client.id=kafka", audiences)
		add(by+"; username.claim=name; username.prefix=u-; fallback.username.claim=sub; fallback.username.prefix=f-", names)
		add(by+"; username.claim=['name']", names)
		add(by+"; userinfo.endpoint.uri={HTTP}/userinfo", userInfos)
		add(by+"; groups.claim=$.x", values)
		add(by+"; custom.claim.check=@.x && @.x == 'a'", values)
		for _, login := range rows(`client.id=kafka; client.secret=a+b | client.id=kafka; client.secret=wrong | server.bearer.token=broker | server.bearer.token.location={TOKEN_FILE}`) {
			add(strings.Replace(by, "{HTTP}", "{HTTP}/private", 1)+"; fail.fast=false; "+login, usualToken)
		}
		for _, trust := range rows(`{HTTPS} {CA} | {HTTPS} {OTHER_CA} | {MISNAMED} {CA} | {MISNAMED} {CA}; ssl.endpoint.identification.algorithm=`) {
			url, store, _ := strings.Cut(trust, " ")
			add(strings.Replace(by, "{HTTP}", url, 1)+"; fail.fast=false; ssl.truststore.type=PEM; ssl.truststore.location="+store, usualToken)
		}
	}
	add(byKeys+"; jwks.ignore.key.use=false", signatures)
	add(byKeys+"; jwks.ignore.key.use=true", signatures)
	for _, claim := range rows(`name | name.a | ['name'].['a']; fallback.username.claim=['name'][0] | $.name.a; force.jsonpath.username.extraction=true`) {
		add(byKeys+"; username.claim="+claim, names)
	}
	add(byIntrospection+"; userinfo.endpoint.uri={HTTP}/userinfo; username.claim=name", userInfos)
	add(byIntrospection+"2; introspection.token.param.name=token2; access.token.is.jwt=false", usualToken)
	for _, check := range checks {
		add(byKeys+"; custom.claim.check="+check, values)
	}
	const grant = "; token.endpoint.uri={HTTP}/token"
	// The listeners without the builder come last. The library queues their principals by user
	// name, and a listener with the builder would get those.
	for _, builder := range []bool{true, false} {
		for _, options := range []string{byKeys, byKeys + grant, byIntrospection + grant + "; scope=-s; audience=-a", byKeys + grant + "; custom.claim.check=@.sub == 's'"} {
			cases = append(cases, oauthCase{options, passwords, true, builder})
		}
	}
	return cases
}
