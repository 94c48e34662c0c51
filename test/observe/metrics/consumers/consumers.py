"""consumers.py BROKERS NAME…: the consumers that lag_test.go describes, with librdkafka."""

import sys
import threading
import time

from confluent_kafka import Consumer


def consume(name: str) -> bytes:
    consumer = Consumer(
        {
            "bootstrap.servers": sys.argv[1],
            "group.id": name,
            "client.id": name,
            "group.protocol": "consumer" if ".consumer." in name else "classic",
            "auto.offset.reset": "earliest",
            "enable.auto.offset.store": False,
            "log_level": 2,
        }
    )
    consumer.subscribe([name])
    while True:
        record = consumer.poll(1)
        if record is None or record.error():
            continue
        if record.key() in (b"stop", b"crash"):
            consumer.close()
            return record.key()
        time.sleep({b"hang": 3600, b"slow": 3}.get(record.key(), 0))
        consumer.store_offsets(record)


def run(name: str) -> None:
    while consume(name) == b"crash":
        time.sleep(2)


for group in sys.argv[2:]:
    threading.Thread(target=run, args=(group,)).start()
