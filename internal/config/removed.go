package config

// removed maps keys of older Kafka versions, and keys that guides mention by mistake, to advice on
// how to replace them. Their values are ignored.
var removed = map[string]string{
	"inter.broker.protocol.version":                  "removed in Kafka 4.0: controlled by the feature metadata.version, see kafka-features",
	migrationKey:                                     "has an effect only if it is true, on a node with process.roles=controller",
	"log.message.format.version":                     "removed in Kafka 4.0: records are always written in format 2",
	"log.message.timestamp.difference.max.ms":        "removed in Kafka 4.0: use log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms",
	"leader.imbalance.per.broker.percentage":         "removed in Kafka 4.0: every imbalance is corrected, see leader.imbalance.check.interval.seconds",
	"broker.id.generation.enable":                    "removed in Kafka 4.0: use node.id",
	"reserved.broker.max.id":                         "removed in Kafka 4.0: use node.id",
	"control.plane.listener.name":                    "removed in Kafka 4.0: use controller.listener.names",
	"controlled.shutdown.max.retries":                "removed in Kafka 4.0: a stopping broker waits for the controller",
	"controlled.shutdown.retry.backoff.ms":           "removed in Kafka 4.0: a stopping broker waits for the controller",
	"delegation.token.master.key":                    "removed in Kafka 4.0: use delegation.token.secret.key",
	"offsets.commit.required.acks":                   "removed in Kafka 4.0: offsets are always committed with acks=all",
	"auto.include.jmx.reporter":                      "removed in Kafka 4.0",
	"eligible.leader.replicas.enable":                "never released: controlled by the feature eligible.leader.replicas.version, see kafka-features",
	"group.coordinator.new.enable":                   "removed in Kafka 4.0: there is one group coordinator",
	"metadata.log.segment.min.bytes":                 "removed in Kafka 4.1: use metadata.log.segment.bytes",
	"group.share.enable":                             "removed: controlled by the feature share.version, see kafka-features",
	"group.share.max.groups":                         "removed in Kafka 4.1",
	"alter.config.policy.kraft.compatibility.enable": "removed",
	"request.required.acks":                          "an old producer key: producers use acks",
	"replication.factor":                             "no such key: use default.replication.factor",
	"offsets.replication.factor":                     "no such key: use offsets.topic.replication.factor",
	"transaction.replication.factor":                 "no such key: use transaction.state.log.replication.factor",
	"snapshot.interval.ms":                           "no such key: use metadata.log.max.snapshot.interval.ms",
	"host.name":                                      "removed in Kafka 3.0: use listeners",
	"port":                                           "removed in Kafka 3.0: use listeners",
	"advertised.host.name":                           "removed in Kafka 3.0: use advertised.listeners",
	"advertised.port":                                "removed in Kafka 3.0: use advertised.listeners",
	"quota.producer.default":                         "removed in Kafka 3.0: set producer_byte_rate with kafka-configs",
	"quota.consumer.default":                         "removed in Kafka 3.0: set consumer_byte_rate with kafka-configs",
}

// removedTopicKeys contains keys that may still occur in a topic's metadata if it was written by an
// older version.
var removedTopicKeys = map[string]string{
	"message.format.version":              "removed in Kafka 4.0: records are always written in format 2",
	"message.timestamp.difference.max.ms": "removed in Kafka 4.0: replaced by message.timestamp.before.max.ms and message.timestamp.after.max.ms",
}

// clientKeys contains keys of producers and consumers that are sometimes put into a broker's file
// by mistake.
var clientKeys = map[string]bool{"acks": true, "batch.size": true, "linger.ms": true, "retries": true, "buffer.memory": true, "enable.idempotence": true,
	"bootstrap.servers": true, "group.id": true, "client.id": true, "auto.offset.reset": true, "enable.auto.commit": true, "max.poll.records": true,
	"session.timeout.ms": true, "heartbeat.interval.ms": true, "fetch.min.bytes": true, "fetch.max.wait.ms": true, "max.request.size": true,
	"delivery.timeout.ms": true, "isolation.level": true, "key.serializer": true, "value.serializer": true, "security.protocol": true, "sasl.mechanism": true}

var removedPrefixes = []struct{ prefix, hint string }{
	{"zookeeper.", "removed in Kafka 4.0: the metadata is in the controllers, see controller.quorum.bootstrap.servers"},
	{"password.encoder.", "removed in Kafka 4.0: dynamic passwords are kept in the metadata log"},
}
