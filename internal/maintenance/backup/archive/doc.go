// Package archive keeps the points of a backup in a bucket.
//
// A pack has batches of many logs. An index says where they are, and links each log to its entry in
// an earlier index. A state has the last link of each log, and a small last object turns it into a
// point. So the number of objects grows with the bytes and with the time, but not with the logs.
//
// No two runs write the same name, and no object ever changes. expire.go explains how deletions
// stay clear of a running backup. Start with store.go, then writer.go and contents.go.
// docs/format/backup.md describes the objects.
package archive
