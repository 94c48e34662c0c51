// Package kerberos implements the SASL mechanism GSSAPI (RFC 4752) for Kerberos 5 with AES keys.
// It is the only package that uses gokrb5. A client that has logged in at the KDC has a goroutine
// that renews its ticket until the mechanism is closed.
//
// Start reading at Service in service.go.
package kerberos
