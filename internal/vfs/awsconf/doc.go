// Package awsconf finds credentials and endpoints in AWS's variables and profiles.
//
// A source is absent, usable or unusable. Only an absent one is passed over. An unusable one is an
// error, because the next source would sign as somebody else. No error quotes a secret.
//
// AWS's library talks to AWS's services, but it doesn't make the choice. Its config package skips a
// file that it can't read, misreads a byte order mark, and takes the machine's role for a profile
// without credentials. It also needs a shell for credential_process, and quotes that program's
// output in errors.
//
// The package keeps no keys, and its calls leave no goroutines. Start reading at Chain.Choose.
package awsconf
