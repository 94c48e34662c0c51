// Package awsconf finds credentials and endpoints in AWS's variables, Java options and profiles.
//
// A source is absent, usable or unusable. Only an absent one is passed over. An unusable one is an
// error, because the next source would sign as somebody else. No error quotes a secret.
//
// AWS's library parses the profiles, which reach it through filter.go, and builds their providers.
// The order of the sources is ours, because the library knows neither Java's options nor its single
// providers, and ends at the machine's role whenever it finds nothing else.
//
// The package keeps no keys, and its goroutines end with a call. Start reading at Chain.Choose.
package awsconf
