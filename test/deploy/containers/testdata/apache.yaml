# In the manner of apache/kafka, with the controller of a dynamic quorum in a container of its own.
x-cluster: &cluster
  KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS: controller:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER

services:
  controller:
    image: highwater-full
    environment:
      <<: *cluster
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: controller
      KAFKA_INITIAL_CONTROLLERS: standalone
      KAFKA_LISTENERS: CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: CONTROLLER://controller:9093
    volumes: ["metadata:/var/lib/kafka/data"]
    healthcheck: {test: nc -z localhost 9093, interval: 500ms, retries: 600}
  kafka:
    image: highwater-full
    depends_on: [controller]
    environment:
      <<: *cluster
      KAFKA_NODE_ID: 2
      KAFKA_PROCESS_ROLES: broker
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:9092
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_LOG_DIRS: /tmp/kraft-combined-logs
    volumes: ["data:/tmp/kraft-combined-logs"]
    healthcheck:
      test: [CMD, /opt/kafka/bin/kafka-broker-api-versions.sh, --bootstrap-server, "localhost:9092"]
      interval: 500ms
      retries: 600

volumes:
  metadata:
  data:
