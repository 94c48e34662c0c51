// Package tieredtest has remote stores that exist only in tests.
package tieredtest
