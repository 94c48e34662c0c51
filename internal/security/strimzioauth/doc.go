// Package strimzioauth decides, from the options of Strimzi's OAuth library, whether a token logs
// in and under which name. It follows release 0.18 of that library, also where that is odd, because
// ACLs depend on the names. An option or a query that it can't apply is an error.
//
// The package is pure. Package saslconf asks the identity provider.
//
// Start reading at Merge in options.go, and then at NewRules in rules.go.
package strimzioauth
