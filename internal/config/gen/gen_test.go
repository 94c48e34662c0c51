package main

import (
	"bytes"
	"os"
	"testing"
)

// TestGeneratedFileIsCurrent tests that the generated file is up to date with the tables.
func TestGeneratedFileIsCurrent(t *testing.T) {
	want, err := generate()
	if err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile("../zz_generated_accessors.go"); err != nil || !bytes.Equal(got, want) {
		t.Errorf("zz_generated_accessors.go is not what the generator makes (%v): run go generate ./internal/config", err)
	}
}
