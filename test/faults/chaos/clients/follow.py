"""Runs librdkafka's producers and group members until stdin ends.
silent_clients_run_test.go describes its arguments and its output."""

import os
import sys
import threading
import time

from confluent_kafka import Consumer, Producer

servers, partitions = sys.argv[1], int(sys.argv[2])


def say(line):
    os.write(1, (line + "\n").encode())


def now():
    return str(time.time_ns() // 1000000)


def write(topic, config):
    def done(err, m):
        say(f"{topic} error {err}" if err else f"{topic} write {m.partition()} {m.value().decode()}")

    producer = Producer(config)
    while True:
        for p in range(partitions):
            producer.produce(topic, value=now(), partition=p, on_delivery=done)
        end = time.time() + 0.1
        while (left := end - time.time()) > 0.001:
            producer.poll(left)


def read(topic, config):
    began = None  # when the outstanding commit began

    def done(err, _):
        nonlocal began
        if not err:
            say(f"{topic} commit 0 {began}")
        began = None

    consumer = Consumer(config | {"group.id": topic, "enable.auto.commit": False, "on_commit": done})
    consumer.subscribe([topic])
    while True:
        messages = consumer.consume(1000, 0.05)
        for m in messages:
            say(f"{topic} error {m.error()}" if m.error() else f"{topic} read {m.partition()} {m.value().decode()}")
        if messages and not began:
            began = now()
            consumer.commit(asynchronous=True)


def run(job, topic, settings):
    try:
        job(topic, {"bootstrap.servers": servers, "log_level": 0} | dict(s.split("=") for s in settings.split()))
    except Exception as e:
        say(f"{topic} error {e}")


for i in range(3, len(sys.argv), 3):
    threading.Thread(target=run, args=(write, sys.argv[i], sys.argv[i + 1])).start()
    threading.Thread(target=run, args=(read, sys.argv[i], sys.argv[i + 2])).start()
sys.stdin.read()
os._exit(0)
