package config

// These keys of Kafka 3.9 concern old clients, which Kafka 4 no longer serves.
var (
	formerBrokerKeys = []*Key{
		{Name: "log.message.downconversion.enable", Type: Boolean, Default: "true", Importance: Low, Update: ClusterWide, Internal: true, Former: true,
			Effect: InForce, Doc: "Whether records are converted for consumers that send Fetch 0 to 3. With false, these get UNSUPPORTED_VERSION. Kafka 4 has removed this key."},
	}
	formerTopicKeys = []*Key{
		{Name: "message.downconversion.enable", Type: Boolean, Default: "true", Importance: Low, Internal: true, Former: true,
			Synonyms: syn("log.message.downconversion.enable"), Effect: InForce},
	}
)
