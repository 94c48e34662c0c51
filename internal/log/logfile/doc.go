// Package logfile has the names and formats of the files in a log directory. They are those of
// Kafka. Batches belong to package record.
//
// A decoder accepts any bytes, and returns an error for those that it can't trust. Its caller makes
// a CorruptError of that. The package has no state, so tools such as fsck use it without opening a
// log.
//
// Start reading at filenames.go. Each format_ file has a page in docs/contributors/format.
package logfile
