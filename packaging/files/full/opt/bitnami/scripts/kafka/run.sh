#!/bin/bash
config=/opt/bitnami/kafka/config
if [ -f $config/kafka_jaas.conf ]; then
  export KAFKA_OPTS="${KAFKA_OPTS:-} -Djava.security.auth.login.config=$config/kafka_jaas.conf"
fi
exec highwater container launch $config/server.properties
