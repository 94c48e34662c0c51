// Package pin keeps stored formats from changing unnoticed. A package's TestFormats lists its
// formats, and Check compares them with the golden values in testdata/formats-VERSION.json.
//
// A release's own code has written its file. formats-unreleased.json has what came since. Each
// field of a type must be set in a value of one of these files. TestStoredTypes in package arch
// finds the types that no file has. docs/ARCHITECTURE.md says how to add or change a format.
//
// Start reading at Check. The package starts no goroutines.
package pin
