package awsconf

import (
	"context"
	"errors"
	"io"
	"os"
	"syscall"
	"testing"
)

// The script's child keeps a pipe open, so the end of that pipe shows that the child has ended.
func TestHangingProcessEndsWithItsChildren(t *testing.T) {
	pipe := t.TempDir() + "/pipe"
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error)
	go func() {
		_, err := run(ctx, []string{"/bin/sh", "-c", `sleep 3600 > "$0" & wait`, pipe})
		ended <- err
	}()
	child, err := os.Open(pipe)
	if err != nil {
		t.Fatal(err)
	}
	defer child.Close()
	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
	if _, err := io.ReadAll(child); err != nil {
		t.Error(err)
	}
}

func TestProcessGetsNoInput(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	io.WriteString(w, "input\n")
	w.Close()
	defer func(stdin *os.File) { os.Stdin = stdin }(os.Stdin)
	os.Stdin = r
	const process = `credential_process = /bin/sh -c '/bin/sh "$HOME/a b/keys" $(cat)'`
	check(t, "", "[default]\n"+process, "", "process")
	check(t, "", "[default]\nrole_arn = r\n"+process, "", "r<process")
}
