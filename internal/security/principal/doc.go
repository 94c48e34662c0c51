// Package principal turns the names in certificates and Kerberos tickets into the user names that
// ACLs and quotas refer to. The results equal Kafka's, because existing ACLs depend on them.
//
// Start reading at certificate.go.
package principal
