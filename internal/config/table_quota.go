package config

// userQuotaKeys are the quotas of users and client ids.
var userQuotaKeys = []*Key{
	{Name: "consumer_byte_rate", Type: Long, Default: "9223372036854775807", Importance: Medium,
		Effect: InForce, Doc: "Maximum number of bytes per second that consumers can fetch."},
	{Name: "controller_mutation_rate", Type: Double, Default: "2.147483647E9", Importance: Medium,
		Effect: InForce, Doc: "Maximum number of partitions per second that can be created or deleted."},
	{Name: "producer_byte_rate", Type: Long, Default: "9223372036854775807", Importance: Medium,
		Effect: InForce, Doc: "Maximum number of bytes per second that producers can send."},
	{Name: "request_percentage", Type: Double, Default: "2.147483647E9", Importance: Medium,
		Effect: InForce, Doc: "Maximum CPU time for requests, as a percentage of one thread."},
}

// ipQuotaKeys are the quotas of addresses.
var ipQuotaKeys = []*Key{
	{Name: "connection_creation_rate", Type: Int, Default: "2147483647", Check: atLeast(0), Importance: Medium,
		Effect: InForce, Doc: "Maximum number of new connections per second."},
}

// brokerQuotaKeys exist only as dynamic broker configs.
var brokerQuotaKeys = []*Key{
	{Name: "follower.replication.throttled.rate", Type: Long, Default: "9223372036854775807", Check: atLeast(0), Importance: Medium,
		Effect: InForce, Doc: "Maximum number of bytes per second that throttled followers can fetch.", Update: ClusterWide},
	{Name: "leader.replication.throttled.rate", Type: Long, Default: "9223372036854775807", Check: atLeast(0), Importance: Medium,
		Effect: InForce, Doc: "Maximum number of bytes per second that throttled leaders can send to followers.", Update: ClusterWide},
	{Name: "replica.alter.log.dirs.io.max.bytes.per.second", Type: Long, Default: "9223372036854775807", Check: atLeast(0), Importance: Medium,
		Effect: InForce, Doc: "Maximum number of bytes per second for moving replicas between log directories.", Update: ClusterWide},
}
