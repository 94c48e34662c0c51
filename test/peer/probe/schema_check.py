#!/usr/bin/env python3
"""schema_check proves that our schema files are right against bytes that Kafka's own classes wrote.

    schema_check.py SCHEMAS VECTORS      (VECTORS: what SchemaVectors.java wrote; *.jsonl or *.jsonl.gz)

It is an independent codec of a page, driven only by SCHEMAS/{records,messages}/*.json. For each vector it decodes the bytes, compares
every field with the value (absent fields must come out as the file's default), and encodes the value again to the same bytes.
Then it compares each `ignorable` with what Kafka did when a field was set that the version lacks. Prints counts; status 1 on a difference.
"""

import base64
import glob
import gzip
import json
import os
import struct
import sys


def inside(ranges, v):
    if ranges is None or ranges == "none":
        return False
    for part in ranges.split(","):
        low, _, high = part.partition("-")
        if int(low) <= v <= int(high or low):
            return True
    return False


class Field:
    def __init__(self, spec):
        self.name, self.type, self.tag = spec["name"], spec["type"], spec.get("tag")
        self.spec = spec
        self.array = self.type.startswith("[]")
        self.base = self.type[2:] if self.array else self.type
        self.children = [Field(f) for f in spec["fields"]] if "fields" in spec else None

    def has(self, v):
        return inside(self.spec["versions"], v)

    def nullable(self, v):
        return inside(self.spec.get("nullable"), v)

    def tagged(self, v):
        return self.tag is not None and inside(self.spec.get("tagged", self.spec["versions"]), v)

    def compact(self, v, flexible):
        return flexible and not inside(self.spec.get("classic"), v)

    def default(self):
        if "default" in self.spec:
            return self.spec["default"]
        if self.array:
            return []
        if self.children is not None:
            return {f.name: f.default() for f in self.children}
        return {"bool": False, "string": "", "bytes": "", "records": "", "uuid": "A" * 22, "float64": 0.0}.get(self.base, 0)


FIXED = {"int8": ">b", "int16": ">h", "uint16": ">H", "int32": ">i", "uint32": ">I", "int64": ">q", "float64": ">d"}


class Reader:
    def __init__(self, data):
        self.data, self.at = data, 0

    def take(self, n):
        if n < 0 or self.at + n > len(self.data):
            raise ValueError("short")
        self.at += n
        return self.data[self.at - n : self.at]

    def uvarint(self):
        value = shift = 0
        while True:
            b = self.take(1)[0]
            value |= (b & 127) << shift
            shift += 7
            if b < 128:
                return value

    def fixed(self, kind):
        return struct.unpack(FIXED[kind], self.take(struct.calcsize(FIXED[kind])))[0]

    def length(self, compact, kind):
        return self.uvarint() - 1 if compact else self.fixed(kind)

    def struct(self, fields, v, flexible):
        out = {f.name: f.default() for f in fields}
        for f in fields:
            if f.has(v) and not f.tagged(v):
                out[f.name] = self.field(f, v, flexible)
        if flexible:
            known = {f.tag: f for f in fields if f.has(v) and f.tagged(v)}
            for _ in range(self.uvarint()):
                tag, size = self.uvarint(), self.uvarint()
                end = self.at + size
                if tag in known:
                    out[known[tag].name] = self.field(known[tag], v, flexible)
                    if self.at != end:
                        raise ValueError("tag size")
                else:
                    out.setdefault("_tags", []).append([tag, self.take(size).hex()])
        return out

    def field(self, f, v, flexible):
        if f.array:
            n = self.length(f.compact(v, flexible), "int32")
            if n < 0:
                if not f.nullable(v):
                    raise ValueError("null " + f.name)
                return None
            return [self.single(f, v, flexible, False) for _ in range(n)]
        return self.single(f, v, flexible, f.nullable(v))

    def single(self, f, v, flexible, nullable):
        if f.children is not None:
            # Whether a struct is null: an int8 of -1 or 1; but within a tag an unsigned varint of 0 or 1.
            if nullable and (self.uvarint() == 0 if f.tagged(v) else self.fixed("int8") < 0):
                return None
            return self.struct(f.children, v, flexible)
        if f.base == "bool":
            return self.take(1) != b"\0"
        if f.base == "uuid":
            return base64.urlsafe_b64encode(self.take(16)).decode().rstrip("=")
        if f.base in FIXED:
            return self.fixed(f.base)
        n = self.length(f.compact(v, flexible) if not f.array else flexible, "int16" if f.base == "string" else "int32")
        if n < 0:
            if not nullable:
                raise ValueError("null " + f.name)
            return None
        raw = self.take(n)
        return raw.decode() if f.base == "string" else raw.hex()


def uvarint(n):
    out = b""
    while n > 127:
        out += bytes([n & 127 | 128])
        n >>= 7
    return out + bytes([n])


def encode_struct(fields, value, v, flexible):
    out = b"".join(encode_field(f, value[f.name], v, flexible) for f in fields if f.has(v) and not f.tagged(v))
    if flexible:
        tags = [(t, bytes.fromhex(x)) for t, x in value.get("_tags", [])]
        for f in fields:
            if f.has(v) and f.tagged(v) and value[f.name] != f.default():
                tags.append((f.tag, encode_field(f, value[f.name], v, flexible)))
        tags.sort()
        out += uvarint(len(tags)) + b"".join(uvarint(t) + uvarint(len(x)) + x for t, x in tags)
    return out


def length(n, compact, kind):
    return uvarint(n + 1) if compact else struct.pack(FIXED[kind], n)


def encode_field(f, x, v, flexible):
    if f.array:
        if x is None:
            return length(-1, f.compact(v, flexible), "int32")
        return length(len(x), f.compact(v, flexible), "int32") + b"".join(encode_single(f, e, v, flexible, False) for e in x)
    return encode_single(f, x, v, flexible, f.nullable(v))


def encode_single(f, x, v, flexible, nullable):
    if f.children is not None:
        if nullable and x is None:
            return b"\0" if f.tagged(v) else b"\xff"
        return (b"\x01" if nullable else b"") + encode_struct(f.children, x, v, flexible)
    if f.base == "bool":
        return b"\1" if x else b"\0"
    if f.base == "uuid":
        return base64.urlsafe_b64decode(x + "==")
    if f.base in FIXED:
        return struct.pack(FIXED[f.base], x)
    raw = x if x is None else x.encode() if f.base == "string" else bytes.fromhex(x)
    compact = f.compact(v, flexible) if not f.array else flexible
    return length(-1 if raw is None else len(raw), compact, "int16" if f.base == "string" else "int32") + (raw or b"")


def prune(fields, value):
    """Without the members that no version on this path has: one class may serve two places (LeaderAndIsr in 3.9)."""
    if value is None:
        return None
    out = {"_tags": value["_tags"]} if "_tags" in value else {}
    for f in fields:
        x = value[f.name]
        if f.children is not None:
            x = [prune(f.children, e) for e in x] if f.array and x is not None else prune(f.children, x) if not f.array else x
        out[f.name] = x
    return out


def lookup(fields, path):
    for f in fields:
        if f.name == path[0]:
            return f if len(path) == 1 else lookup(f.children, path[1:])
    return None


def lines(directory, stem):
    for name in (stem + ".jsonl", stem + ".jsonl.gz"):
        path = os.path.join(directory, name)
        if os.path.exists(path):
            with (gzip.open if name.endswith("gz") else open)(path, "rt", encoding="utf-8") as f:
                for line in f:
                    yield json.loads(line)


def main():
    schemas, vectors = sys.argv[1], sys.argv[2]
    types = {}
    for path in glob.glob(os.path.join(schemas, "records", "*.json")) + glob.glob(os.path.join(schemas, "messages", "*.json")):
        with open(path, encoding="utf-8") as f:
            t = json.load(f)
        types[t["name"]] = (t, [Field(x) for x in t["fields"]])
    bad, seen, count = 0, set(), 0
    for stem in ("records", "messages"):
        for vector in lines(vectors, stem):
            t, fields = types[vector["name"]]
            v, data = vector["version"], bytes.fromhex(vector["hex"])
            flexible = inside(t["flexible"], v)
            problem = None
            try:
                r = Reader(data)
                got = r.struct(fields, v, flexible)
                if r.at != len(data):
                    problem = "%d bytes left" % (len(data) - r.at)
                elif got != prune(fields, vector["value"]):
                    problem = "value " + json.dumps(got)[:500] + " / " + json.dumps(vector["value"])[:500]
                elif encode_struct(fields, got, v, flexible) != data:
                    problem = "bytes " + encode_struct(fields, got, v, flexible).hex()[:300] + " / " + vector["hex"][:300]
            except ValueError as e:
                problem = "decode: %s" % e
            count += 1
            seen.add((vector["name"], v))
            if problem:
                bad += 1
                if bad < 20:
                    print("DIFFERS", vector["name"], v, problem)
    missing = [
        (n, v)
        for n, (t, _) in types.items()
        if t["versions"] != "none"
        for v in range(100)
        if inside(t["versions"], v) and (n, v) not in seen
    ]
    absent = refused = 0
    for line in lines(vectors, "absent"):
        f = lookup(types[line["name"]][1], line["field"].split("."))
        if f is None:
            continue
        absent += 1
        refused += line["refused"]
        if f.has(line["version"]) or line["refused"] == f.spec.get("ignorable", False):
            bad += 1
            print("DIFFERS absent", line, f and f.spec.get("ignorable"))
    print(
        "types %d, type versions %d, vectors %d, without a vector %d, absent fields %d (refused %d), differences %d"
        % (len({n for n, _ in seen}), len(seen), count, len(missing), absent, refused, bad)
    )
    sys.exit(1 if bad or missing else 0)


if __name__ == "__main__":
    main()
