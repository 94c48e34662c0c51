// Package archive keeps the points of a backup in a bucket.
//
// A pack has batches of many logs, and ends with a table of them. A layer is some packs, with an
// index that repeats their tables, and a list of their names from which that index can be rebuilt.
// A state names its layers and its logs, and a small last object turns it into a point. Merges keep
// the layers few, and the packs large.
//
// That is format 2. In format 1, which links.go and walk.go still read, packs have no table, and
// each index links a log to its entry in an earlier one.
//
// No two runs write the same name, and no object ever changes. expire.go explains how deletions
// stay clear of a running backup. Start with store.go, then writer.go and contents.go.
// docs/contributors/format/backup.md describes the objects.
package archive
