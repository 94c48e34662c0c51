package awsconf

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"golang.org/x/term"
)

const (
	processKey = "credential_process"
	shell      = "/bin/sh"
)

var quotedAtBothEnds = regexp.MustCompile(`^(".*".*"|'.*'.*')$`)

// fromProcess hides the library's errors, which quote the program's output.
func fromProcess(command string) (Identity, error) {
	command, _ = url.QueryUnescape(command) // the filter has escaped it
	if _, err := os.Stat(shell); err != nil {
		return Identity{}, fmt.Errorf("%s needs a shell: %w; add one, or let the program write keys to the credentials file", processKey, err)
	}
	if quotedAtBothEnds.MatchString(command) {
		return Identity{}, errors.New(`AWS's tools disagree on this ` + processKey + `; don't both begin and end it with a quote ("\ " also stands for a space)`)
	}
	return Identity{fetch: func(ctx context.Context, _ *x509.CertPool) (Key, error) {
		ctx, cancel := context.WithTimeoutCause(ctx, processcreds.DefaultTimeout, errors.New("it did not end within a minute"))
		defer cancel()
		key, err := retrieve(ctx, processcreds.NewProviderCommand(program(command)))
		exit, failed := errors.AsType[*exec.ExitError](err)
		switch {
		case err == nil && key.Expires.After(time.Now()):
			return key, nil
		case ctx.Err() != nil:
			return Key{}, context.Cause(ctx)
		case failed:
			return Key{}, fmt.Errorf("%w; run the command with %s as this user to see why", exit, shell)
		case errors.Is(err, exec.ErrWaitDelay):
			return Key{}, errors.New("a child keeps its output open; redirect that to /dev/null")
		}
		return Key{}, errors.New(`the output is not JSON with "Version": 1, "AccessKeyId" and "SecretAccessKey", ` +
			`or its "Expiration" is not a future time such as 2030-01-01T00:00:00Z`)
	}}, nil
}

// program is a command that gets neither the node's standard input nor its standard error.
type program string

func (p program) NewCommand(ctx context.Context) (*exec.Cmd, error) {
	cmd := exec.CommandContext(ctx, shell, "-c", string(p))
	cmd.Stdout, cmd.WaitDelay = new(outputLimit), 5*time.Second // a child may keep the pipe open
	// In a group of its own, a script ends with its children. But then it can't use the terminal.
	if !term.IsTerminal(int(os.Stdin.Fd())) {
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	}
	return cmd, nil
}

// outputLimit counts bytes, and fails at many times the size of the largest session token.
type outputLimit int

func (n *outputLimit) Write(b []byte) (int, error) {
	*n += outputLimit(len(b))
	if *n > 64<<10 {
		return 0, errors.New("too much output")
	}
	return len(b), nil
}
