"""The four clients of load_test.go, with librdkafka. The arguments are properties."""

import itertools
import os
import sys
import threading
import time

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

common = dict(a.split("=") for a in sys.argv[1:])


def say(role, event, detail):
    os.write(1, f"rdkafka-{role} {event} {detail}\n".encode())


def produce(role):
    def delivered(error, message):
        say(role, "error" if error else "ok", error or message.value().decode())

    p = Producer(common | {"enable.idempotence": True})
    for i in itertools.count():
        p.produce(f"rdkafka-{role}", f"<{i}>", str(i), on_delivery=delivered)
        time.sleep(0.05)
        p.poll(0)


def retry(step, *args):
    while True:
        try:
            return step(*args)
        except KafkaException as e:
            if not e.args[0].retriable():
                raise


def transact(role):
    p = Producer(common | {"transactional.id": "rdkafka"})
    group = Consumer(common | {"group.id": "rdkafka"}).consumer_group_metadata()
    retry(p.init_transactions)
    for i in itertools.count(step=3):
        p.begin_transaction()
        try:
            for j in range(i, i + 3):
                p.produce(f"rdkafka-{role}", f"<{j}>", str(j))
                time.sleep(0.05)
            retry(p.send_offsets_to_transaction, [TopicPartition(f"rdkafka-{role}", 0, i)], group)
            retry(p.commit_transaction)
            for j in range(i, i + 3):
                say(role, "ok", f"<{j}>")
        except KafkaException as e:
            say(role, "error", e)
            retry(p.abort_transaction)


def consume(role):
    own = {"group.id": f"rdkafka-{role}", "group.protocol": role, "auto.offset.reset": "earliest"}
    c = Consumer(common | own | {"auto.commit.interval.ms": 500})
    c.subscribe(["franz-idempotent"])
    while True:
        if (m := c.poll(1)) is not None:
            say(role, "error" if m.error() else "ok", m.error() or m.value().decode())


def run(job, role):
    try:
        job(role)
    except (KafkaException, SystemError) as e:
        say(role, "fatal", e.__cause__ or e)


for args in (produce, "idempotent"), (transact, "transactional"), (consume, "classic"), (consume, "consumer"):
    threading.Thread(target=run, args=args).start()
