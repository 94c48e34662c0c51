"""A member of a group that uses kafka-python, pinned to Kafka 0.10; see ../doc.go."""

import sys
import threading
import time

from kafka import KafkaConsumer, KafkaProducer
from kafka.errors import KafkaError

brokers, topic = sys.argv[1].split(","), sys.argv[2]
VERSION = (0, 10)


def write() -> None:
    producer = KafkaProducer(bootstrap_servers=brokers, api_version=VERSION, acks="all", compression_type="gzip")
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
    bootstrap_servers=brokers,
    api_version=VERSION,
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
