// Package tree finds the files of the source tree for tests and benchmarks.
//
// It starts from the working directory, not from a path that the compiler recorded. So tests also
// work with -trimpath, which lets them share compiled packages with the binary and with other
// checkouts.
package tree

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
)

// start is read before any test can change the working directory.
var start, errStart = os.Getwd()

var root = sync.OnceValue(func() string {
	if errStart != nil {
		panic(errStart)
	}
	for dir := start; ; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "cmd", "highwater", "main.go")); err == nil {
			return dir
		}
		if dir == filepath.Dir(dir) {
			panic(fmt.Sprintf("%s is not in Highwater's source tree: run this program there", start))
		}
	}
})

// Path returns the absolute path of a file. name is slash-separated and relative to the root.
func Path(name string) string { return filepath.Join(root(), filepath.FromSlash(name)) }
