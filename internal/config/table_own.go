package config

// ownBrokerKeys are the keys that Kafka doesn't have. They start with "highwater." to distinguish
// them from Kafka's keys. A file containing them also works with Kafka, which ignores unknown keys.
var ownBrokerKeys = []*Key{
	{Name: "highwater.compression.validation", Type: String, Default: "full", Check: choice("full", "header"), Importance: Medium,
		Update: ReadOnly, Ours: true,
		Effect: InForce, Doc: "How thoroughly a compressed batch is validated when it is produced: full reads every record, as Kafka does; " +
			"header only checks the batch header and the CRC and trusts the producer for the rest."},
	{Name: "highwater.console.access", Type: String, Default: "read", Check: choice("none", "read", "write"), Importance: Medium, Update: ReadOnly, Ours: true,
		Effect: InForce, Doc: "What the console on the HTTP listener allows: none turns it off, read shows the cluster, and write also allows changes. " +
			"A user never sees or does more than the ACLs allow. Records and changes need a login, or the node's token if the cluster has no logins."},
	{Name: "highwater.console.cluster.name", Type: String, Default: "", Importance: Low, Update: ReadOnly, Ours: true,
		Effect: InForce, Doc: "What the console calls this cluster on each page. Empty means the cluster id."},
	{Name: "highwater.console.listener.name", Type: String, Default: "", Importance: Low, Update: ReadOnly, Ours: true,
		Effect: InForce, Doc: "The Kafka listener whose logins the console uses. Empty means this node's most protected listener for clients."},
	{Name: "highwater.console.hosts", Type: List, Default: "", Importance: Low, Update: ReadOnly, Ours: true,
		Effect: InForce, Doc: "The host names under which browsers may open the console, such as that of a proxy. " +
			"IP addresses, localhost and the names in advertised.listeners always work."},
	{Name: "highwater.controlled.shutdown.linger.ms", Type: Long, Default: "0", Check: between(0, 60000), Importance: Low, Update: ReadOnly, Ours: true,
		Effect: InForce, Doc: "The shortest time for which a stopping broker keeps its connections open after its leaders have moved. " +
			"1200 avoids one cause of rare pauses of Java producers. A stop then takes at least that long. " +
			"During highwater roll, a broker waits at least 1200 ms without this key."},
	{Name: "highwater.deleted.topics.retention.ms", Type: Long, Default: "0", Check: atLeast(-1), Importance: Medium, Update: ClusterWide, Ours: true,
		Effect: InForce, Doc: "How long the logs of a deleted topic are kept for highwater undelete. 0 keeps none, and -1 sets no limit. A lower value only applies to later deletions. Set it only as the cluster's dynamic default."},
	{Name: "highwater.election.wait.ms", Type: Long, Default: "15000", Check: atLeast(-1), Importance: Medium, Update: ClusterWide, Ours: true,
		Effect: InForce, Doc: "How long a partition waits for a better copy if the replica that Kafka would elect has lost its unsynced records, as in a power failure. " +
			"Then the best running replica leads. With -1 it waits for all of its brokers, or for an unclean election. The value of that replica's broker counts."},
	{Name: "highwater.failover.client.hints.enable", Type: Boolean, Default: "false", Importance: Medium, Update: ClusterWide, Ours: true,
		Effect: InForce, Doc: "Whether the surviving brokers make clients leave a silent broker, so that they don't wait for their timeouts. " +
			"A hint names a survivor's address for the silent broker. It must be true on all brokers. Controllers read it from their registrations."},
	{Name: "highwater.failover.client.hints.listeners", Type: List, Default: "", Check: list(true, false), Importance: Medium, Update: ClusterWide, Ours: true,
		Effect: InForce, Doc: "The listeners whose clients get hints while highwater.failover.client.hints.enable is true. Empty means all. " +
			"Leave out those behind a proxy. Give all brokers the same value."},
	{Name: "highwater.failure.detection.enable", Type: Boolean, Default: "true", Importance: Medium, Update: ReadOnly, Ours: true,
		Effect: InForce, Doc: "Whether this node looks for failed nodes, and lets others replace it early. A node counts as failed if its " +
			"connections have closed, or if it is silent. With false on all nodes, only the timeouts apply, as in Kafka."},
	{Name: "highwater.failure.detection.silence.ms", Type: Int, Default: "1250", Check: between(1000, 30000), Importance: Medium, Update: ReadOnly, Ours: true,
		Effect: InForce, Doc: "How long this broker may show no sign of life before its partitions go on without it. Other nodes read the value " +
			"from its registration. An idle broker is heard every 500 ms, so allow that much more than its longest pause. " +
			"A shorter broker.session.timeout.ms takes its place."},
	{Name: "highwater.http.listener", Type: String, Default: "", Importance: Medium, Update: ReadOnly, Ours: true,
		Effect: InForce, Doc: "Address for health checks and Prometheus metrics, such as http://:9404 or https://:9404. Empty means no listener. " +
			"Without both TLS and users, it only binds to the loopback address, unless highwater.http.open is true."},
	{Name: "highwater.http.open", Type: Boolean, Default: "false", Importance: Medium, Update: ReadOnly, Ours: true,
		Effect: InForce, Doc: "Whether the HTTP listener binds to any address without TLS and users, as probes and scrapes in a pod need. " +
			"It then serves only /livez, /readyz and /metrics, to anybody. Metrics contain the names of topics and groups."},
	{Name: "highwater.http.users", Type: Password, Null: true, Importance: Medium, Update: ReadOnly, Ours: true,
		Effect: InForce, Doc: "Users of the HTTP listener, as NAME:PASSWORD,NAME:PASSWORD. If it is set, every path except /livez and /readyz needs a password."},
	{Name: "highwater.leader.racks", Type: List, Default: "", Importance: Medium, Update: ClusterWide, Ours: true,
		Effect: InForce, Doc: "Leaders stay in these racks, in this order, while a replica there is in sync. Set it only as the cluster's dynamic default."},
	{Name: "highwater.log.dir.reserve.bytes", Type: Long, Default: "-1", Check: between(-1, 1<<50), Importance: Medium, Update: ReadOnly, Ours: true,
		Effect: InForce, Doc: "The free space below which a log directory is full and refuses producers' records. The rest is kept for offsets, transactions and metadata. " +
			"-1 means 1/32 of the disk, but at least 8 MiB and at most 1 GiB. With 0, a directory is full only when a write fails."},
	{Name: "highwater.log.sync.interval.ms", Type: Long, Default: "60000", Check: atLeast(0), Importance: Low, Update: ReadOnly, Ours: true,
		Effect: InForce, Doc: "About how often each written log is synced in the background, so that a start after a crash has little to read. " +
			"It takes longer with many logs or a slow disk. 0 turns it off, as in Kafka."},
	{Name: "highwater.log.writeback.bytes", Type: Int, Default: "262144", Check: atLeast(0), Importance: Low, Update: ReadOnly, Ours: true,
		Effect: InForce, Doc: "On Linux, a segment's new bytes go to the disk in pieces of about this size, so that appends don't wait behind large bursts. This is no sync. " +
			"Raise it for disks that allow few operations per second. 0 leaves the writeback to the kernel."},
	{Name: "highwater.metadata.backup.dir", Type: String, Default: "", Importance: Medium, Update: ReadOnly, Ours: true,
		Effect: InForce, Doc: "An existing directory, on another disk or host, in which this node keeps a copy of its newest metadata snapshot " +
			"for highwater quorum-recover. Nodes can share it. Empty means no backup."},
	{Name: "highwater.min.insync.racks", Type: Int, Default: "1", Check: atLeast(1), Importance: Medium, Update: ClusterWide, Ours: true,
		Effect: InForce, Doc: "A record is committed only when in-sync replicas in so many racks have it, or in all of the partition's racks. Set it only as the cluster's dynamic default."},
	{Name: "highwater.old.clients.enable", Type: Boolean, Default: "true", Importance: Medium, Update: ReadOnly, Ours: true,
		Effect: InForce, Doc: "Whether this node serves the clients that work with Kafka 3.9, but not with Kafka 4: old versions of requests, " +
			"and the SCRAM logins of librdkafka before 2.6.1. With false, it refuses them as Kafka 4 does."},
	{Name: "highwater.protected.topics", Type: List, Default: "", Importance: Medium, Update: ClusterWide, Ours: true,
		Effect: InForce, Doc: "Topics whose name matches one of these patterns can't be deleted. Neither can the coordinators' topics, unless an entry such as !__consumer_offsets allows it. Set it only as the cluster's dynamic default."},
	{Name: "highwater.quorum.await.all.voters.ms", Type: Long, Default: "-1", Check: between(-1, 3600000), Importance: Low, Update: ReadOnly, Ours: true,
		Effect: InForce, Doc: "How long an election waits for all voters if its majority needs controllers with an empty metadata log, or if controller.quorum.voters has changed. " +
			"A voter that starts later may have the cluster's metadata. With -1, there is no limit for empty logs, and one of five seconds for changed voters. " +
			"With 0, a majority is enough at once, as in Kafka."},
	{Name: "highwater.recovery.hold.deletions", Type: Boolean, Default: "false", Importance: Low, Update: ClusterWide, Ours: true,
		Effect: InForce, Doc: "Set by highwater quorum-recover if the metadata may be outdated, and by highwater backup restore: brokers apply neither retention nor compaction. Delete it when you have checked the configs. Only the cluster's dynamic default counts."},
	{Name: "highwater.recovery.leader.epoch", Type: Int, Default: "-1", Importance: Low, Update: ClusterWide, Ours: true,
		Effect: InForce, Doc: "Set by highwater quorum-recover --lost, and not by hand: partitions with this leader epoch wait for the reports of their replicas."},
	{Name: "highwater.recovery.lost.brokers", Type: List, Default: "", Importance: Low, Update: ClusterWide, Ours: true,
		Effect: InForce, Doc: "The brokers for which a recovered quorum doesn't wait. Only the cluster's dynamic default counts, and it is removed when the recovery ends."},
	{Name: "highwater.recovery.waiting.for", Type: List, Default: "", Importance: Low, Update: ClusterWide, Ours: true,
		Effect: InForce, Doc: "Set by the controller, and not by hand: the brokers for which a recovered quorum still waits."},
	{Name: "highwater.remote.deletions.enable", Type: Boolean, Default: "true", Importance: Low, Update: ReadOnly, Ours: true,
		Effect: InForce, Doc: "Whether this broker deletes expired and deleted segments from tiered storage. " +
			"Set it to false on all brokers of a cluster that was started from a copy of another one's disks, because both use the same objects."},
	{Name: "highwater.replace.lost.brokers.after.ms", Type: Long, Default: "-1", Check: atLeast(-1), Importance: Medium, Update: ClusterWide, Ours: true,
		Effect: InForce, Doc: "When a broker has been away for so long, its replicas are rebuilt on others. With -1 or 0 they are not. Set it only as the cluster's dynamic default."},
	{Name: "highwater.replace.lost.brokers.bytes.per.second", Type: Long, Default: "20971520", Check: atLeast(1024), Importance: Low, Update: ClusterWide, Ours: true,
		Effect: InForce, Doc: "The rate at which each broker copies the replicas of a lost one. It must exceed the rate of the writes to them."},
	{Name: "highwater.scrub.bytes.per.second", Type: Long, Default: "10485760", Check: atLeast(1024), Importance: Low, Update: ReadOnly, Ours: true,
		Effect: InForce, Doc: "The rate at which the scrub reads each log directory."},
	{Name: "highwater.scrub.interval.ms", Type: Long, Default: "604800000", Check: atLeast(0), Importance: Medium, Update: ReadOnly, Ours: true,
		Effect: InForce, Doc: "How often the scrub reads all segments, to find damage before a reader does. 0 turns it off. " +
			"Damage that a reader finds is still repaired."},
	{Name: "highwater.server.log.file", Type: String, Default: "", Importance: Low, Update: ReadOnly, Ours: true,
		Effect: InForce, Doc: "File for the server's own log, in addition to standard output. Empty means no file."},
	{Name: "highwater.server.log.file.max.bytes", Type: Long, Default: "104857600", Check: atLeast(1024), Importance: Low, Update: ReadOnly, Ours: true,
		Effect: InForce, Doc: "Size at which the server's log file is rotated: the old file becomes server.log.1, and the previous one server.log.2."},
	{Name: "highwater.server.log.files", Type: Int, Default: "10", Check: atLeast(1), Importance: Low, Update: ReadOnly, Ours: true,
		Effect: InForce, Doc: "Maximum number of log files of the server, including the current one. The oldest one is removed."},
	{Name: "highwater.server.log.format", Type: String, Default: "text", Check: choice("text", "json"), Importance: Low, Update: ReadOnly, Ours: true,
		Effect: InForce, Doc: "The form of the server's own log: text, or json for one JSON object on each line."},
	{Name: "highwater.slow.request.ms", Type: Long, Default: "0", Check: atLeast(0), Importance: Low, Update: ClusterWide, Ours: true,
		Effect: InForce, Doc: "A request that takes at least this long is logged, with where its time went. " +
			"The time for which the client asked to wait doesn't count. 0 turns this log off."},
	{Name: "highwater.standby.client.config", Type: String, Default: "", Importance: Low, Update: ReadOnly, Ours: true,
		Effect: InForce, Doc: "A file of client properties with the TLS and SASL settings with which this broker reaches the other cluster of highwater standby. Empty means PLAINTEXT."},
	{Name: "highwater.telemetry.otlp.endpoint", Type: String, Default: "", Importance: Low, Update: ReadOnly, Ours: true,
		Effect: InForce, Doc: "The URL to which a broker forwards its clients' metrics with OTLP over HTTP, such as http://localhost:4318/v1/metrics. " +
			"Without it, clients send no metrics."},
	{Name: "highwater.telemetry.otlp.headers", Type: Password, Null: true, Importance: Low, Update: ReadOnly, Ours: true,
		Effect: InForce, Doc: "HTTP headers for highwater.telemetry.otlp.endpoint, as NAME=VALUE,NAME=VALUE."},
	{Name: "highwater.topic.rules.exempt", Type: List, Default: "", Importance: Low, Update: ClusterWide, Ours: true,
		Effect: InForce, Doc: "The rules for topics don't apply to a topic whose name begins with one of these prefixes."},
	{Name: "highwater.topic.rules.max.partitions", Type: Int, Default: "0", Check: atLeast(0), Importance: Low, Update: ClusterWide, Ours: true,
		Effect: InForce, Doc: "The controller refuses to give a topic more partitions. 0 sets no rule."},
	{Name: "highwater.topic.rules.max.retention.ms", Type: Long, Default: "-1", Check: atLeast(-1), Importance: Low, Update: ClusterWide, Ours: true,
		Effect: InForce, Doc: "The controller refuses to give a topic a longer retention.ms, or none, unless the topic is only compacted. -1 and 0 set no rule."},
	{Name: "highwater.topic.rules.min.insync.replicas", Type: Int, Default: "0", Check: atLeast(0), Importance: Medium, Update: ClusterWide, Ours: true,
		Effect: InForce, Doc: "The controller refuses to give a topic a lower min.insync.replicas, or fewer replicas than that. 0 sets no rule."},
	{Name: "highwater.topic.rules.min.replicas", Type: Int, Default: "0", Check: atLeast(0), Importance: Medium, Update: ClusterWide, Ours: true,
		Effect: InForce, Doc: "The controller refuses to give a partition fewer replicas. 0 sets no rule."},
	{Name: "highwater.topic.rules.unclean.elections", Type: Boolean, Default: "true", Importance: Medium, Update: ClusterWide, Ours: true,
		Effect: InForce, Doc: "With false, the controller refuses to give a topic unclean.leader.election.enable=true. An operator can still ask for an unclean election."},
	{Name: "highwater.unsynced.topics", Type: String, Default: "", Check: topicExpression{}, Importance: High, Update: ClusterWide, Ours: true,
		Effect: InForce, Doc: "Topics whose whole name matches this expression are acknowledged from the page cache, as in Kafka. " +
			"That saves writes to the disk, but a power failure can lose acknowledged records. `.*` also covers committed offsets and transactions."},
}
