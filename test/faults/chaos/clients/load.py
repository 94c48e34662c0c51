"""Writes to a topic with librdkafka's default settings, and reads it at the same time, until a line arrives on stdin.
external_test.go describes its output."""

import sys
import threading
import time

from confluent_kafka import Consumer, Producer, TopicPartition

servers, topic, session, partitions = sys.argv[1], sys.argv[2], sys.argv[3], int(sys.argv[4])
lock = threading.Lock()
acked = 0
stop, finished = threading.Event(), threading.Event()


def say(line):
    with lock:
        sys.stdout.write(line + "\n")


def flush():
    with lock:
        sys.stdout.flush()


def done(partition, n):
    def f(err, m):
        global acked
        if err:
            say(f"e partition {partition}, record {n}: {err}")
        else:
            acked += 1
            say(f"a {partition} {n} {m.offset()}")

    return f


def read():
    c = Consumer(
        {"bootstrap.servers": servers, "group.id": "unused", "enable.auto.commit": False, "auto.offset.reset": "error", "log_level": 0}
    )
    c.assign([TopicPartition(topic, p, 0) for p in range(partitions)])
    got, end = 0, None
    while not finished.is_set() or got < acked:
        if finished.is_set():
            end = end or time.time() + 60
            if time.time() > end:
                say(f"e the consumer got {got} records, and {acked} were acknowledged")
                break
        for m in c.consume(1000, 0.1):
            if m.error():
                say(f"e consumer: {m.error()}")
                continue
            s, _, n, _ = m.value().split(b"/", 3)
            say(f"r {m.partition()} {s.decode()} {n.decode()} {m.offset()}")
            got += 1
    c.close()


def wait():
    sys.stdin.readline()
    stop.set()


threading.Thread(target=wait, daemon=True).start()
reader = threading.Thread(target=read)
reader.start()
producer = Producer({"bootstrap.servers": servers, "acks": "all", "enable.idempotence": True, "log_level": 0})
sent = [0] * partitions
while not stop.is_set():
    for p in range(partitions):
        n = sent[p]
        sent[p] += 1
        while True:
            try:
                producer.produce(topic, value=f"{session}/{p}/{n}/" + "v" * (n * 37 % 700), partition=p, on_delivery=done(p, n))
                break
            except BufferError:  # the queue is full: 100,000 records are waiting for a leader
                producer.poll(0.1)
    producer.poll(0)
    flush()
    time.sleep(0.005)
producer.flush()
finished.set()
reader.join()
for p, n in enumerate(sent):
    say(f"s {p} {n}")
flush()
