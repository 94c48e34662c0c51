package awsconf

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"syscall"
	"time"
	"unicode"

	"golang.org/x/term"
)

const (
	processKey = "credential_process"
	// processTimeout is that of AWS's library for Go.
	processTimeout = time.Minute
	// maxOutput is many times the size of the largest session token.
	maxOutput = 64 << 10
)

var assignment = regexp.MustCompile(`^\w+=`)

// fromProcess runs the command without a shell, as AWS's CLI does.
func fromProcess(command string) (Identity, error) {
	words, err := splitCommand(command)
	if err == nil && assignment.MatchString(words[0]) { // an error must not show its value
		err = errors.New(processKey + " begins with a variable, but runs without a shell; put env before it")
	}
	return Identity{fetch: func(ctx context.Context, _ *x509.CertPool) (Key, error) {
		output, err := run(ctx, words)
		if err != nil {
			return Key{}, fmt.Errorf("run %s: %w", words[0], err)
		}
		return parseOutput(output)
	}}, err
}

// splitCommand knows a shell's quotes, backslashes and comments, but expands nothing.
func splitCommand(command string) (words []string, _ error) {
	var word []rune // nil between words
	var quote rune
	escaped := false
scan:
	for _, c := range command + " " {
		switch {
		case escaped:
			if quote == '"' && c != '"' && c != '\\' {
				word = append(word, '\\')
			}
			word, escaped = append(word, c), false
		case c == '\\' && quote != '\'':
			escaped = true
		case quote != 0 && c == quote:
			quote = 0
		case quote != 0:
			word = append(word, c)
		case c == '"' || c == '\'':
			word, quote = append([]rune{}, word...), c
		case word == nil && (c == '#' || c == ';'):
			break scan
		case !unicode.IsSpace(c):
			word = append(word, c)
		case word != nil:
			words, word = append(words, string(word)), nil
		}
	}
	if word != nil || len(words) == 0 {
		return nil, errors.New(processKey + " has no program, or ends within quotes or with a backslash")
	}
	return words, nil
}

func run(ctx context.Context, words []string) ([]byte, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, processTimeout, fmt.Errorf("it did not end within %v", processTimeout))
	defer cancel()
	var output, messages limitedBuffer
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.Stdout, cmd.Stderr = &output, &messages
	cmd.WaitDelay = 5 * time.Second // a child that stays may keep the pipes open
	// In a group of its own, a script ends with its children. But then it can't use the terminal.
	if !term.IsTerminal(int(os.Stdin.Fd())) {
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	}
	err := cmd.Run()
	lastMessage := bytes.TrimSpace(messages.b)
	lastMessage = lastMessage[bytes.LastIndexByte(lastMessage, '\n')+1:]
	switch {
	case err == nil, errors.Is(err, exec.ErrWaitDelay):
		return output.b, nil
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case len(lastMessage) > 0:
		return nil, fmt.Errorf("%w: %.300s", err, lastMessage)
	}
	return nil, err
}

// limitedBuffer drops what exceeds maxOutput.
type limitedBuffer struct{ b []byte }

func (l *limitedBuffer) Write(b []byte) (int, error) {
	l.b = append(l.b, b[:min(len(b), maxOutput-len(l.b))]...)
	return len(b), nil
}

// parseOutput accepts a missing Version, because only one exists.
func parseOutput(output []byte) (Key, error) {
	var answer struct {
		Version                                                int
		AccessKeyID, SecretAccessKey, SessionToken, Expiration string
	}
	if json.Unmarshal(bytes.TrimPrefix(output, []byte("\ufeff")), &answer) != nil || answer.Version > 1 {
		return Key{}, errors.New(`the output is not JSON with "Version": 1, "AccessKeyId" and "SecretAccessKey"`)
	}
	key := Key{ID: answer.AccessKeyID, Secret: answer.SecretAccessKey, Token: answer.SessionToken}
	if answer.Expiration == "" {
		return key.until(time.Time{}), nil
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05Z0700", "2006-01-02 15:04:05Z07:00"} {
		expires, err := time.Parse(layout, answer.Expiration)
		if err == nil && time.Until(expires) <= 0 {
			return Key{}, fmt.Errorf("the key in the output expired at %s", expires.Format(time.RFC3339))
		} else if err == nil {
			return key.until(expires), nil
		}
	}
	return Key{}, errors.New("the output's Expiration is not a time such as 2030-01-01T00:00:00Z")
}
