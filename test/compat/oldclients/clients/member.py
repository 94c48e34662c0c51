"""A member of a group that uses kafka-python, pinned to the Kafka of its third argument; see ../doc.go."""

import os
import sys
import threading
import time

from kafka import KafkaConsumer, KafkaProducer
from kafka.errors import KafkaError

brokers, topic, version = sys.argv[1:]
connection = {"bootstrap_servers": brokers.split(","), "api_version": tuple(map(int, version.split(".")))}
if authority := os.environ.get("MEMBER_CA"):
    connection |= {
        "security_protocol": "SASL_SSL",
        "ssl_cafile": authority,
        "sasl_mechanism": "PLAIN",
        "sasl_plain_username": "app",
        "sasl_plain_password": "secret",
    }


def write() -> None:
    producer = KafkaProducer(**connection, acks="all", compression_type="gzip")
    for line in sys.stdin:
        while True:
            try:
                producer.send(topic, line.strip().encode(), partition=int(line.split()[0])).get()
                break
            except KafkaError as e:
                print(repr(e), file=sys.stderr)
                time.sleep(0.2)


writer = threading.Thread(target=write, daemon=True)
writer.start()
consumer = KafkaConsumer(
    topic,
    **connection,
    group_id=topic,
    auto_offset_reset="earliest",
    auto_commit_interval_ms=200,
    heartbeat_interval_ms=200,
    session_timeout_ms=10000,
)
while writer.is_alive():
    try:
        for records in consumer.poll(200).values():
            for record in records:
                print(record.value.decode(), flush=True)
    except KafkaError as e:
        print(repr(e), file=sys.stderr)
consumer.close()
