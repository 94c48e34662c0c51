#!/usr/bin/env python3
"""apis writes apis.tsv: every API with the versions that running nodes advertise.

    apis.py SCHEMAS OUT.tsv LABEL=HOST:PORT…      e.g. broker=127.0.0.1:21001 controller=127.0.0.1:21101 broker-3.9.2=…

A column for each LABEL, from that listener's answer to ApiVersions (version 4; "-" = not advertised). The other columns come from
SCHEMAS/messages/*Request.json (what Schemas.java wrote). Also prints the features that each listener's answer carries.
"""

import glob
import json
import os
import socket
import struct
import sys

from schema_check import Field, Reader, encode_struct


def ask(schemas, address, version=4):
    def load(name):
        with open(os.path.join(schemas, "messages", name + ".json")) as f:
            return [Field(x) for x in json.load(f)["fields"]]

    host, port = address.rsplit(":", 1)
    header = {"RequestApiKey": 18, "RequestApiVersion": version, "CorrelationId": 7, "ClientId": "probe"}
    body = {"ClientSoftwareName": "probe", "ClientSoftwareVersion": "1", "ClusterId": None, "NodeId": -1}
    frame = encode_struct(load("RequestHeader"), header, 2, True) + encode_struct(load("ApiVersionsRequest"), body, version, True)
    with socket.create_connection((host, int(port)), 10) as s:
        s.sendall(struct.pack(">i", len(frame)) + frame)
        f = s.makefile("rb")
        r = Reader(f.read(struct.unpack(">i", f.read(4))[0]))
        assert r.fixed("int32") == 7
        answer = r.struct(load("ApiVersionsResponse"), version, True)
        assert answer["ErrorCode"] == 0 and r.at == len(r.data), answer
        return answer


def span(low, high):
    return str(low) if low == high else "%d-%d" % (low, high)


def main():
    schemas, out = sys.argv[1], sys.argv[2]
    nodes = [a.split("=", 1) for a in sys.argv[3:]]
    rows, columns = {}, []
    for path in glob.glob(os.path.join(schemas, "messages", "*Request.json")):
        with open(path) as f:
            t = json.load(f)
        rows[t["apiKey"]] = t
    for label, address in nodes:
        answer = ask(schemas, address)
        columns.append({k["ApiKey"]: span(k["MinVersion"], k["MaxVersion"]) for k in answer["ApiKeys"]})
        print(
            label,
            "supported",
            {f["Name"]: span(f["MinVersion"], f["MaxVersion"]) for f in answer["SupportedFeatures"]},
            "finalized",
            {f["Name"]: f["MaxVersionLevel"] for f in answer["FinalizedFeatures"]},
            "epoch",
            answer["FinalizedFeaturesEpoch"],
        )
    with open(out, "w") as f:
        print(
            "key",
            "name",
            *[label for label, _ in nodes],
            "schema",
            "flexible",
            "unstable",
            "listeners",
            "clusterAction",
            "forwardable",
            sep="\t",
            file=f,
        )
        for key in sorted(set(rows).union(*columns)):
            t = rows.get(key, {})
            print(
                key,
                t.get("name", "?").removesuffix("Request"),
                *[c.get(key, "-") for c in columns],
                t.get("versions", "-"),
                t.get("flexible", "-"),
                t.get("unstable", "-"),
                ",".join(t.get("listeners", [])) or "-",
                "yes" if t.get("clusterAction") else "-",
                "yes" if t.get("forwardable") else "-",
                sep="\t",
                file=f,
            )


if __name__ == "__main__":
    main()
