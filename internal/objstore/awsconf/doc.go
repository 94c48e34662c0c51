// Package awsconf finds credentials and endpoints in AWS's variables, Java options and profiles.
//
// A source is absent, usable or unusable. Only an absent one is passed over. An unusable one is an
// error, because the next source would sign as somebody else. No error quotes a secret.
//
// AWS's library talks to AWS's services, but its config module isn't used. That module skips a file
// or a line that it can't read, and then takes the machine's role. It rejects settings of other AWS
// tools, such as retry_mode = legacy, and it needs a shell for credential_process. Guarding against
// all that takes as much code as reading the files.
//
// The package keeps no keys, and its calls leave no goroutines. Start reading at Chain.Choose.
package awsconf
