// Package auth decides what a client may do, by the rules of Kafka's StandardAuthorizer:
//
//  1. A super user may do everything.
//  2. Nobody else may do anything until the node has loaded its metadata.
//  3. A matching DENY refuses the operation, even if an ALLOW is more specific.
//  4. A matching ALLOW permits it. READ, WRITE, DELETE and ALTER also permit DESCRIBE, and
//     ALTER_CONFIGS also permits DESCRIBE_CONFIGS. A DENY has no such implications.
//  5. If the resource has no ACL for any principal, allow.everyone.if.no.acl.found decides.
//  6. Everything else is refused.
//
// The package is pure. Its values are immutable, so any goroutine may use them, and a decision
// doesn't allocate. Start reading at Policy.Decide in policy.go.
package auth
