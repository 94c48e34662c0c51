// Package kerberos implements the SASL mechanism GSSAPI (RFC 4752) for Kerberos 5 with AES keys.
// It is the only package that uses gokrb5. It reads krb5.conf and keytabs as leniently as Java
// does. Both sides read the keytab whenever they need a key, so a renewed key needs no restart.
//
// A request to the KDC runs in its own goroutine, which may outlive a canceled login by the KDC's
// timeout. Nothing else runs in the background.
//
// Start reading at Service in service.go, and at Login.Client in client.go.
package kerberos
