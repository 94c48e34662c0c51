#!/usr/bin/env python3
"""log_check decodes the records of real log segments and snapshots with our schema files, each to its last byte.

    log_check.py SCHEMAS NODE-DATA-DIR…

Reads __cluster_metadata-0 (segments and .checkpoint files), __consumer_offsets-*, __transaction_state-* and __share_group_state-* of each
directory; prints how many records of which type and version there are. Compressed batches are skipped. Fails on the first wrong record.
"""

import collections
import glob
import json
import os
import struct
import sys

from schema_check import Field, Reader, inside

CONTROL = {
    0: "EndTxnMarker",
    1: "EndTxnMarker",
    2: "LeaderChangeMessage",
    3: "SnapshotHeaderRecord",
    4: "SnapshotFooterRecord",
    5: "KRaftVersionRecord",
    6: "VotersRecord",
}


def varint(r):
    n = r.uvarint()
    return (n >> 1) ^ -(n & 1)


def records(path):
    with open(path, "rb") as f:
        data, at = f.read(), 0
    while at + 61 <= len(data):
        (size,) = struct.unpack(">i", data[at + 8 : at + 12])
        (attributes,) = struct.unpack(">h", data[at + 21 : at + 23])
        (count,) = struct.unpack(">i", data[at + 57 : at + 61])
        r = Reader(data)
        r.at = at + 61
        for _ in range(count if attributes & 7 == 0 else 0):
            end = varint(r) + r.at
            r.at += 1
            varint(r), varint(r)
            key, value = part(r), part(r)
            r.at = end
            yield attributes, key, value
        at += 12 + size


def part(r):
    n = varint(r)
    return r.take(n) if n >= 0 else None


def main():
    types, spaces = {}, collections.defaultdict(dict)
    for path in glob.glob(os.path.join(sys.argv[1], "records", "*.json")):
        with open(path) as f:
            t = json.load(f)
        types[t["name"]] = entry = (t, [Field(x) for x in t["fields"]])
        if "id" in t:
            topic = (
                "transaction"
                if t["name"].startswith("TransactionLog")
                else "share"
                if t["name"].startswith(("ShareSnapshot", "ShareUpdate"))
                else "group"
            )
            spaces[t["kind"], topic if t["kind"].startswith("coordinator") else ""][t["id"]] = entry
    seen = collections.Counter()

    def body(entry, r, version, label=""):
        r.struct(entry[1], version, inside(entry[0]["flexible"], version))
        assert r.at == len(r.data), (entry[0]["name"], r.data.hex())
        seen[entry[0]["name"] + label, version] += 1

    topics = {"__consumer_offsets": "group", "__transaction_state": "transaction", "__share_group_state": "share"}
    for directory in sys.argv[2:]:
        for path in sorted(
            glob.glob(os.path.join(directory, "__*-*", "*.log")) + glob.glob(os.path.join(directory, "__*-*", "*.checkpoint"))
        ):
            topic = os.path.basename(os.path.dirname(path)).rpartition("-")[0]
            for attributes, key, value in records(path):
                if attributes & 32:  # control
                    r = Reader(value)
                    kind = struct.unpack(">hh", key)[1]
                    version = struct.unpack(">h", value[:2])[0]
                    if kind < 2:
                        r.at = 2
                    body(types[CONTROL[kind]], r, version)
                elif topic == "__cluster_metadata":
                    r = Reader(value)
                    assert r.uvarint() == 1
                    entry = spaces["metadata", ""][r.uvarint()]
                    body(entry, r, r.uvarint())
                elif topic in topics:
                    r = Reader(key)
                    kind = r.fixed("int16")
                    body(spaces["coordinator-key", topics[topic]][kind], r, 0, " (tombstone)" if value is None else "")
                    if value is not None:
                        r = Reader(value)
                        version = r.fixed("int16")
                        body(spaces["coordinator-value", topics[topic]][kind], r, version)
    for (name, version), n in sorted(seen.items()):
        print("%-50s v%d %6d" % (name, version, n))


main()
