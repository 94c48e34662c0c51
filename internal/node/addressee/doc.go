// Package addressee finds the brokers that a request between nodes is meant for, according to an
// image of the metadata. A node stops waiting for a broker that is no longer among them, and the
// request's sender tries again.
//
// A request belongs here only if it may be repeated at a new leader. The reasons are in
// README.md. The package is pure.
package addressee
