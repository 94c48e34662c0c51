// Package objstoretest has two object stores for tests. Both keep their objects in memory.
//
// [Faulty] is an objstore.Bucket that fails on request, for tests without a network. [S3] is an
// HTTP server that is as unfriendly as S3's documentation allows, also for real processes.
package objstoretest
