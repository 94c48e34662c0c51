package main

import (
	"errors"
	"os"
	"syscall"
)

// prepareMemory gives every measurement that writes to files the same start. It waits until earlier
// writes are on disk, and then fills and deletes a file of the given size in dir.
//
// The kernel reuses that file's pages first. On a virtual machine, the first use of a page can cost
// twice as much as all of a broker's work on it, and luck decides which broker pays for that.
func prepareMemory(dir string, bytes int64) error {
	syscall.Sync()
	f, err := os.CreateTemp(dir, "pages")
	if err != nil {
		return err
	}
	for chunk := make([]byte, 1<<20); bytes > 0 && err == nil; bytes -= int64(len(chunk)) {
		_, err = f.Write(chunk)
	}
	return errors.Join(err, f.Close(), os.Remove(f.Name()))
}
