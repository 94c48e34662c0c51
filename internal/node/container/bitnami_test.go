package container

import "testing"

const (
	bitnamiNode = `KAFKA_CFG_NODE_ID=0 KAFKA_CFG_PROCESS_ROLES=controller,broker KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@a:9093
		KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER KAFKA_CFG_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093 `
	bitnamiSASL = bitnamiNode + `KAFKA_CFG_LISTENERS=CLIENT://:9092,CONTROLLER://:9093,INTERNAL://:9094 KAFKA_CFG_INTER_BROKER_LISTENER_NAME=INTERNAL
		KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CLIENT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT
		KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL=PLAIN KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL=PLAIN
		KAFKA_CLIENT_USERS=a,b KAFKA_CLIENT_PASSWORDS_FILE=/secret /secret=x;y~ KAFKA_INTER_BROKER_USER=broker KAFKA_INTER_BROKER_PASSWORD=z `
)

func TestFamily(t *testing.T) {
	f := func(setup string, want bool) {
		t.Helper()
		c := full(t, setup)
		if got := c.Bitnami(); got != want {
			t.Errorf("%s: Bitnami is %v", setup, got)
		}
		c.Full = false
		if c.Bitnami() {
			t.Errorf("%s: the minimal image has none of Bitnami's directories", setup)
		}
	}
	f("", false)
	f("KAFKA_CFG_NUM_PARTITIONS=1", true)
	f("KAFKA_CFG_NUM_PARTITIONS=1 KAFKA_CONTROLLER_LISTENER_NAMES=C", false)
	f("KAFKA_CFG_CONTROLLER_LISTENER_NAMES=C KAFKA_CONTROLLER_LISTENER_NAMES=C", true)
	f("/bitnami/kafka/config/server.properties=", true)
	f("ALLOW_PLAINTEXT_LISTENER=yes /mnt/shared/config/server.properties=", false)
}

func TestBitnami(t *testing.T) {
	configured(t, bitnamiNode, "node.id=0", "offsets.topic.replication.factor=1", "sasl.enabled.mechanisms", "ssl.client.auth")
	configured(t, bitnamiNode+"KAFKA_CFG_OFFSETS_TOPIC_REPLICATION_FACTOR=3", "offsets.topic.replication.factor=3")
	configured(t, bitnamiNode+"KAFKA_CFG_NUM_PARTITIONS=2 KAFKA_NUM_PARTITIONS=3 KAFKA_MAX_MESSAGE_BYTES=9 KAFKA_MIN_INSYNC_REPLICAS=2",
		"num.partitions=3", "message.max.bytes=9", "min.insync.replicas")
	configured(t, bitnamiNode+"KAFKA_CFG_LISTENER_NAME_SASL_SSL_SSL_PROTOCOL=TLS", "listener.name.sasl_ssl.ssl.protocol=TLS")
	configured(t, bitnamiNode+"/bitnami/kafka/config/server.properties=node.id=5", "node.id=5")
	c := configured(t, bitnamiNode+"KAFKA_CFG_MAX_REQUEST_SIZE=7", "max.request.size")
	has(t, c, bitnamiConfig+"/producer.properties", "max.request.size=7")
}

func TestBitnamiSASL(t *testing.T) {
	c := configured(t, bitnamiSASL+`KAFKA_CONTROLLER_PASSWORD=q"\`,
		"listener.name.client.plain.sasl.jaas.config="+plainModule+` required user_a="x" user_b="y";`,
		"listener.name.client.scram-sha-256.sasl.jaas.config="+scramModule+" required;",
		"listener.name.internal.plain.sasl.jaas.config="+plainModule+` required username="broker" password="z" user_a="x" user_b="y" user_broker="z";`,
		"listener.name.controller.sasl.enabled.mechanisms=PLAIN",
		"listener.name.controller.plain.sasl.jaas.config="+plainModule+` required username="controller_user" password="q\"\\" user_controller_user="q\"\\";`)
	has(t, c, bitnamiConfig+"/consumer.properties", "security.protocol=SASL_PLAINTEXT", "sasl.mechanism=SCRAM-SHA-512",
		"sasl.jaas.config="+scramModule+` required username="a" password="x";`)
	configured(t, bitnamiSASL+bitnamiConfig+"/kafka_jaas.conf=", "listener.name.client.plain.sasl.jaas.config")
	refused(t, bitnamiSASL+"KAFKA_CLIENT_USERS=a", "one password for each user")
	refused(t, bitnamiSASL+"KAFKA_CLIENT_PASSWORDS_FILE=/missing", "KAFKA_CLIENT_PASSWORDS_FILE")
	refused(t, bitnamiSASL+"KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL=", "set KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL")
}

func TestBitnamiTLS(t *testing.T) {
	const (
		tls   = bitnamiNode + "KAFKA_CFG_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093,SSL://:9094 KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT," + standardProtocols + " "
		certs = bitnamiConfig + "/certs/kafka."
	)
	configured(t, tls+certs+"keystore.jks= /trust= KAFKA_TLS_TRUSTSTORE_FILE=/trust KAFKA_CERTIFICATE_PASSWORD=p KAFKA_TLS_SSL_CLIENT_AUTH=none",
		"ssl.keystore.location="+certs+"keystore.jks", "ssl.truststore.location=/trust", "ssl.truststore.password=p",
		"ssl.client.auth=required", "listener.name.ssl.ssl.client.auth=none")
	configured(t, tls+"KAFKA_TLS_TYPE=PEM "+certs+"keystore.key=a~b "+certs+"keystore.pem=c "+certs+"truststore.pem=d",
		"ssl.keystore.type=PEM", "ssl.keystore.key=a\nb", "ssl.keystore.certificate.chain=c", "ssl.truststore.certificates=d")
	refused(t, tls, "kafka.keystore.jks")
	refused(t, tls+"KAFKA_TLS_TYPE=DER", "use JKS or PEM")
}
