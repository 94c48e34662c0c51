// Package objstore keeps named objects in a directory or in an S3 bucket.
//
// An object is reported as missing only if the store has said so. A store that can't be reached, an
// absent bucket and an unmounted directory give other errors. Opening a store does no I/O.
//
// Start at [Bucket]. s3_call.go has the rules for repeating a request, and [Probe] tries every kind
// of request. Package objstoretest has stores that fail on request.
package objstore
