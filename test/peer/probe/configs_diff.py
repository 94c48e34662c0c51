#!/usr/bin/env python3
"""configs_diff writes what changed between two versions' tables of configs (written by Configs.java).

    configs_diff.py OLD-DIR OLD-LABEL NEW-DIR NEW-LABEL OUT.tsv

A row for each key that was removed (the new version knows it no more), added, or whose type, default or valid values changed.
"""

import csv
import glob
import os
import sys


def load(directory):
    tables = {}
    for path in sorted(glob.glob(os.path.join(directory, "configs-*.tsv"))):
        table = os.path.basename(path)[len("configs-") : -len(".tsv")]
        with open(path) as f:
            rows = {}
            for r in csv.DictReader(f, delimiter="\t", quoting=csv.QUOTE_NONE):
                rows.setdefault((r.get("scope", table), r["name"]), r)
        tables[table] = rows
    return tables


old, new = load(sys.argv[1]), load(sys.argv[3])
count = {}
with open(sys.argv[5], "w") as f:
    print("table", "scope", "name", "change", sys.argv[2], sys.argv[4], sep="\t", file=f)
    for table in sorted(set(old) & set(new)):
        a, b = old[table], new[table]
        names_a, names_b = {n for _, n in a}, {n for _, n in b}
        for key in sorted(set(a) | set(b)):
            rows = []
            if key not in b:
                if key[1] not in names_b:
                    rows.append(("removed", "%s default %s" % (a[key]["type"], a[key]["default"]), "-"))
            elif key not in a:
                if key[1] not in names_a:
                    rows.append(("added", "-", "%s default %s" % (b[key]["type"], b[key]["default"])))
            else:
                for column in ("type", "default", "valid"):
                    x, y = a[key][column], b[key][column]
                    if x != y:
                        rows.append((column, a[key][column], b[key][column]))
            for change, x, y in rows:
                print(table, key[0], key[1], change, x, y, sep="\t", file=f)
                count[change] = count.get(change, 0) + 1
print(count)
