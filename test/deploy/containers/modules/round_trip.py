"""round_trip.py IMAGE starts the image with Testcontainers, and sends one record through it."""

import sys

from confluent_kafka import Consumer, Producer
from testcontainers.community.kafka import KafkaContainer

with KafkaContainer(sys.argv[1]).with_kraft() as kafka:
    servers = {"bootstrap.servers": kafka.get_bootstrap_server()}
    producer = Producer(servers)
    producer.produce("greetings", b"hello")
    producer.flush(60)
    consumer = Consumer({**servers, "group.id": "readers", "auto.offset.reset": "earliest"})
    consumer.subscribe(["greetings"])
    print("consumed", consumer.poll(60).value().decode())
    consumer.close()
