// Package mutant proves that random tests detect mistakes. A mutant is a copy of the code with one
// rule removed. It exists only while a test is running, and never in the source tree: Go's -overlay
// flag replaces source files for a single build.
//
// Test recompiles the calling package's tests with all mutants in a single binary, and then runs
// that binary once per mutant. Compiling a separate binary for each mutant would take minutes.
//
// TestGuards does the same for rules that an ordinary test covers.
//
// Start reading at Test. overlay.go generates the replaced files.
package mutant
