// Package awsconf finds credentials and endpoints in AWS's variables, Java options and profiles.
//
// A source is absent, usable or unusable. Only an absent one is passed over. An unusable one is an
// error, because the next source would sign as somebody else. No error quotes a secret.
//
// AWS's library reads the profiles, follows source_profile, and talks to AWS's services. check.go
// refuses what it would skip in a file. The library's LoadDefaultConfig is not used: it ends at the
// machine's role whenever it finds nothing else, knows neither Java's options nor its single
// providers, and needs a shell for credential_process, whose output it quotes in errors.
//
// The package keeps no keys, and its calls leave no goroutines. Start reading at Chain.Choose.
package awsconf
