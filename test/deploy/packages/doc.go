// Package packages tests the artifacts that users install: the archive, the Debian package and the
// container image. Each is installed into a separate root directory, where its server is started
// with its own configuration, and its own tools produce and consume a record.
//
// The tests require root and Linux. Each test has its own network namespace, so port 9092 is free.
// Start reading at TestArchive.
package packages
