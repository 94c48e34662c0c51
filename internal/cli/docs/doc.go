// Package docs is highwater docs, which searches and prints the manual of the running release.
//
// page.go reads the embedded Markdown, and search.go ranks it. There is no stored index, because a
// search through all pages takes a few hundredths of a second.
package docs
