package logging

import (
	"math"
	"os"
	"path/filepath"
	"testing"
)

func TestFile(t *testing.T) {
	f := func(files int, want map[string]string) {
		t.Helper()
		dir := filepath.Join(t.TempDir(), "log")
		for _, entries := range [][]string{{"one\n", "two\n", "three\n"}, {"four\n", "a long entry\n", "six\n"}} {
			l, err := OpenFile(filepath.Join(dir, "server.log"), 10, files)
			if err != nil {
				t.Fatal(err)
			}
			for _, s := range entries {
				if _, err := l.Write([]byte(s)); err != nil {
					t.Fatal(err)
				}
			}
			if err := l.Close(); err != nil {
				t.Fatal(err)
			}
		}
		there, err := os.ReadDir(dir)
		if err != nil {
			t.Fatal(err)
		}
		if len(there) != len(want) {
			t.Errorf("%d files, want %d", len(there), len(want))
		}
		for name, text := range want {
			if b, err := os.ReadFile(filepath.Join(dir, name)); err != nil || string(b) != text {
				t.Errorf("%s: %q, %v; want %q", name, b, err, text)
			}
		}
	}
	f(1, map[string]string{"server.log": "six\n"})
	f(3, map[string]string{"server.log": "six\n", "server.log.1": "a long entry\n", "server.log.2": "four\n"})
	for _, files := range []int{5, 9, math.MaxInt32} {
		f(files, map[string]string{"server.log": "six\n", "server.log.1": "a long entry\n", "server.log.2": "four\n", "server.log.3": "three\n", "server.log.4": "one\ntwo\n"})
	}
}
