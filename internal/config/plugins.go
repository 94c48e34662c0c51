package config

import "strings"

const oauthPackage = "org.apache.kafka.common.security.oauthbearer."

// VerifyTokens says how a listener gets to verify tokens. It names the handler, because that
// refuses to start without keys. With neither, an unsecured… JAAS option admits unsigned tokens.
const VerifyTokens = "set sasl.server.callback.handler.class=" + oauthPackage + "OAuthBearerValidatorCallbackHandler, " +
	"sasl.oauthbearer.jwks.endpoint.url, sasl.oauthbearer.expected.issuer and sasl.oauthbearer.expected.audience, " +
	"each with the prefix listener.name.LISTENER.oauthbearer."

const (
	stayOnKafka = " If that is not enough, keep this node on Kafka."

	insteadOfTokenCheck = "Without a validator and keys, no token can be verified. In its place, " + VerifyTokens +
		" The user is the claim in sasl.oauthbearer.sub.claim.name, and other claims are not checked."
	insteadOfPlainCheck = "Without it, PLAIN accepts exactly the user_NAME options of the JAAS entry. " +
		"Delete old and placeholder users there, and add the real ones or move them to SCRAM, before you remove the key."
	insteadOfScramCheck = "Without it, SCRAM accepts exactly the users in the cluster's metadata. " +
		"Review them with kafka-configs --describe --entity-type users, and delete those that the plug-in shut out, before you remove the key."
	insteadOfLogin = "Without it, the login uses the password or keytab of the JAAS entry. For OAUTHBEARER, set sasl.login.callback.handler.class=" +
		oauthPackage + "OAuthBearerLoginCallbackHandler and sasl.oauthbearer.token.endpoint.url in its place."
	insteadOfAssignor = "Name only Kafka's own assignors. Groups that used the plug-in then get other assignments."
)

// insteadOf says, for each key that names a plug-in, what applies without the plug-in. "Remove the
// key" is never enough, because what applies then is usually weaker.
var insteadOf = map[string]string{
	"principal.builder.class": "Without it, users get other names, so ACLs that deny, quotas and super.users may miss them or meet others. " +
		"Produce the same names with ssl.principal.mapping.rules or sasl.kerberos.principal.to.local.rules before you remove the key.",
	"ssl.engine.factory.class": "Without it, only the ssl.* keys apply, and without a trust store every public authority is trusted. " +
		"Set ssl.keystore.location, ssl.truststore.location and, for a listener, ssl.client.auth to what the plug-in enforced before you remove the key.",
	"create.topic.policy.class.name": "Without it, everyone who may create a topic can choose any settings. " +
		"Put its checks into the keys below highwater.topic.rules., or limit Create with ACLs, before you remove the key.",
	"alter.config.policy.class.name": "Without it, everyone who may alter configs can set any value, also a retention that deletes records. " +
		"Put its checks into the keys below highwater.topic.rules., or limit AlterConfigs with ACLs, before you remove the key.",
	"client.quota.callback.class": "Without it, only the quotas of users and client ids apply. Set them with kafka-configs before you remove the key.",
	"config.providers": "Without its provider, the text ${…} itself becomes the value, also of a password. " +
		"Put the values into files or variables, and refer to them with " + fileProvider + ", DirectoryConfigProvider or EnvVarConfigProvider.",

	"group.streams.topology.description.plugin.class": "Without it, the topologies of streams groups are not described. Remove the key if you can do without that.",

	"sasl.server.callback.handler.class":   "For PLAIN: " + insteadOfPlainCheck + " For SCRAM: " + insteadOfScramCheck + " For OAUTHBEARER: " + insteadOfTokenCheck,
	"sasl.oauthbearer.jwt.validator.class": "Change the value to " + oauthPackage + "BrokerJwtValidator. " + insteadOfTokenCheck,
	"sasl.oauthbearer.jwt.retriever.class": "Without it, tokens come from sasl.oauthbearer.token.endpoint.url: from a file, or with a client's id and secret.",
	"sasl.client.callback.handler.class":   insteadOfLogin,
	"sasl.login.callback.handler.class":    insteadOfLogin,
	"sasl.login.class":                     insteadOfLogin,

	"group.consumer.assignors": insteadOfAssignor,
	"group.share.assignors":    insteadOfAssignor,
	"group.streams.assignors":  insteadOfAssignor,
}

// InsteadOfPlugin says what takes the place of the plug-in that a key names, or returns "" for
// other keys. mechanism is the SASL mechanism that uses the plug-in, or "".
func InsteadOfPlugin(key, mechanism string) string {
	text := insteadOf[key]
	if key == "sasl.server.callback.handler.class" {
		switch {
		case mechanism == "OAUTHBEARER":
			text = insteadOfTokenCheck
		case mechanism == "PLAIN":
			text = insteadOfPlainCheck
		case strings.HasPrefix(mechanism, "SCRAM-"):
			text = insteadOfScramCheck
		case mechanism == "GSSAPI":
			text = "Without it, GSSAPI accepts every principal that sasl.kerberos.principal.to.local.rules matches. " +
				"Narrow the rules, and leave out DEFAULT, which matches the whole realm, before you remove the key."
		}
	}
	if text == "" || key == "ssl.engine.factory.class" { // a tool gets this advice too
		return text
	}
	return text + stayOnKafka
}
