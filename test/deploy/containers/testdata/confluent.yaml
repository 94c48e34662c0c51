# In the manner of confluentinc/cp-kafka: no KAFKA_LOG_DIRS, and a command that edits the scripts.
services:
  kafka:
    image: highwater-full
    command:
      - sh
      - -ec
      - |
        sed -i /KAFKA_ZOOKEEPER_CONNECT/d /etc/confluent/docker/configure
        echo 'kafka-storage format --ignore-formatted -t q1Sh-9_ISia_zwGINzRvyQ -c /etc/kafka/kafka.properties' >>/etc/confluent/docker/ensure
        exec /etc/confluent/docker/run
    environment:
      KAFKA_BROKER_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:29093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_LISTENERS: PLAINTEXT://0.0.0.0:9092,CONTROLLER://kafka:29093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:9092
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_JMX_PORT: 9101
    volumes: ["data:/var/lib/kafka/data"]
    healthcheck:
      test: echo >/dev/tcp/localhost/9092 && cub kafka-ready -b kafka:9092 1 20 && /bin/kafka-topics --bootstrap-server kafka:9092 --list
      interval: 500ms
      retries: 600

volumes:
  data:
