// Package kerberos implements the SASL mechanism GSSAPI (RFC 4752) for Kerberos 5 with AES keys.
// It is the only package that uses gokrb5. It reads krb5.conf and keytabs as leniently as Java
// does. Both sides read the keytab whenever they need a key, so a renewed key needs no restart.
//
// The client is our own, although franz-go has one. That one leaves the tickets to a single gokrb5
// client with a fixed keytab. It can't try another version of a key, or another spelling of a host,
// and it can't keep a ticket while the keytab is read again.
//
// A request to the KDC runs in its own goroutine, which may outlive a canceled login by the KDC's
// timeout. Nothing else runs in the background.
//
// Start reading at Service in service.go, and at Login.Client in client.go.
package kerberos
