# In the manner of bitnami/kafka, with its user, and with SASL on every listener.
services:
  kafka:
    image: highwater-full
    user: "1001"
    environment:
      - KAFKA_NODE_ID_COMMAND=echo 0
      - KAFKA_CFG_PROCESS_ROLES=controller,broker
      - KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@kafka:9093
      - KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER
      - KAFKA_CFG_INTER_BROKER_LISTENER_NAME=INTERNAL
      - KAFKA_CFG_LISTENERS=CLIENT://:9092,CONTROLLER://:9093,INTERNAL://:9094
      - KAFKA_CFG_ADVERTISED_LISTENERS=CLIENT://:9092,INTERNAL://:9094
      - KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CLIENT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT
      - KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL=PLAIN
      - KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL=PLAIN
      - KAFKA_CLIENT_USERS=app
      - KAFKA_CLIENT_PASSWORDS=app-secret
    volumes: ["data:/bitnami"]
    healthcheck:
      test: kafka-topics.sh --bootstrap-server localhost:9092 --list --command-config /opt/bitnami/kafka/config/producer.properties
      interval: 500ms
      retries: 600

volumes:
  data:
