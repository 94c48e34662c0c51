// Package awstest gives a test a home directory, variables and AWS services of its own.
package awstest
