package tools

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"sort"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/highwater/highwater/internal/testkit/wait"
)

// Runner runs cases, one at a time. Its fields must be set before the first case.
type Runner struct {
	Command     func(tool string) []string // returns the command line of a tool
	Brokers     []string                   // host:port of the brokers, ordered by ID
	SASL        []string                   // the brokers' SASL_PLAINTEXT listeners, if any
	Controllers []string                   // the controllers' listeners, if any
	// Control starts, stops and kills nodes, as in Control("stop", 3). If it is nil, cases that
	// need it are skipped.
	Control func(verb string, id int) error
	// Settle, if set, waits until all brokers know the changes made so far.
	Settle func(context.Context) error
	Dir    string // a directory for the files of the cases
	Data   string // an unpacked data directory for tools that read one; "" means none

	files   string // the directory for the files of the current case
	spawned []*exec.Cmd
	maps    map[string]string
}

// ErrSkip is the error for a case that the runner can't run.
var ErrSkip = errors.New("skipped")

// placeholders returns the values of the placeholders for addresses and paths.
func (r *Runner) placeholders() map[string]string {
	if r.maps != nil {
		return r.maps
	}
	r.maps = map[string]string{"BOOTSTRAP": strings.Join(r.Brokers, ","), "SASL": strings.Join(r.SASL, ","), "CONTROLLERS": strings.Join(r.Controllers, ",")}
	if len(r.Brokers) > 0 {
		if host, _, err := net.SplitHostPort(r.Brokers[0]); err == nil {
			r.maps["HOST"] = host
		}
	}
	for letter, list := range map[string][]string{"B": r.Brokers, "S": r.SASL, "C": r.Controllers} {
		for i, a := range list {
			r.maps[letter+strconv.Itoa(i+1)] = a
		}
	}
	if r.Data != "" {
		r.maps["DATA"] = r.Data
		if snapshots, err := filepath.Glob(filepath.Join(r.Data, "1", "data", "__cluster_metadata-0", "*.checkpoint")); err == nil && len(snapshots) > 0 {
			sort.Strings(snapshots)
			r.maps["SNAPSHOT"] = snapshots[len(snapshots)-1]
		}
	}
	return r.maps
}

func (r *Runner) fill(s string) string {
	for k, v := range r.placeholders() {
		s = strings.ReplaceAll(s, "{"+k+"}", v)
	}
	if r.files != "" {
		s = strings.ReplaceAll(s, "{FILES}", r.files)
	}
	return s
}

// places replaces addresses and paths in a tool's output with the placeholders.
func (r *Runner) places(lines []string) []string {
	type pair struct{ key, value string }
	var list []pair
	for k, v := range r.placeholders() {
		if v != "" && (len(k) == 2 || strings.Contains(v, ",") || k == "DATA" || k == "SNAPSHOT") {
			list = append(list, pair{k, v})
		}
	}
	sort.Slice(list, func(i, j int) bool {
		if len(list[i].value) != len(list[j].value) {
			return len(list[i].value) > len(list[j].value)
		}
		return list[i].key < list[j].key
	})
	var out []string
	for _, l := range lines {
		l = strings.ReplaceAll(l, r.files, "{FILES}")
		for _, p := range list {
			l = strings.ReplaceAll(l, p.value, "{"+p.key+"}")
		}
		for _, p := range list {
			if len(p.key) == 2 {
				l = replaceNumber(l, p.value[strings.LastIndexByte(p.value, ':')+1:], "{"+p.key+"PORT}")
			}
		}
		out = append(out, l)
	}
	return out
}

// replaceNumber replaces a number, unless it is part of a longer number.
func replaceNumber(l, number, with string) string {
	digit := func(i int) bool { return i >= 0 && i < len(l) && l[i] >= '0' && l[i] <= '9' }
	for at := 0; ; {
		i := strings.Index(l[at:], number)
		if i < 0 {
			return l
		}
		i += at
		if digit(i-1) || digit(i+len(number)) {
			at = i + len(number)
			continue
		}
		l = l[:i] + with + l[i+len(number):]
		at = i + len(with)
	}
}

// call runs a tool until it exits. After the timeout, call stops it with SIGTERM.
func (r *Runner) call(ctx context.Context, tool string, argv []string, stdin *string, timeout time.Duration) (Exit, string, string, error) {
	words := append(slices.Clone(r.Command(tool)), argv...)
	for i := range words {
		words[i] = r.fill(words[i])
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	c := exec.CommandContext(ctx, words[0], words[1:]...)
	c.Cancel = func() error { return c.Process.Signal(syscall.SIGTERM) }
	c.WaitDelay = 20 * time.Second
	var out, errs bytes.Buffer
	c.Stdout, c.Stderr = &out, &errs
	if stdin != nil {
		c.Stdin = strings.NewReader(r.fill(*stdin))
	}
	err := c.Run()
	if ctx.Err() != nil {
		return Exit{Timeout: true}, out.String(), errs.String(), nil
	}
	var status *exec.ExitError
	if err != nil && !errors.As(err, &status) {
		return Exit{}, "", "", fmt.Errorf("run %s: %w", tool, err)
	}
	return Exit{Status: c.ProcessState.ExitCode()}, out.String(), errs.String(), nil
}

// setup runs one step before a case:
//
//	cluster VERB ID · spawn TOOL ARG… (runs until the case ends)
//	until REGEX TOOL ARG… (repeated until standard output matches)
//	TOOL ARG… ["<<" STDIN]; with a dash before the tool's name, its exit status is ignored
func (r *Runner) setup(ctx context.Context, s []string) error {
	switch s[0] {
	case "cluster":
		if r.Control == nil {
			return fmt.Errorf("%w: it needs a cluster whose nodes can be stopped", ErrSkip)
		}
		id, err := strconv.Atoi(s[2])
		if err != nil {
			return err
		}
		return r.Control(s[1], id)
	case "spawn":
		words := append(slices.Clone(r.Command(s[1])), s[2:]...)
		for i := range words {
			words[i] = r.fill(words[i])
		}
		c := exec.Command(words[0], words[1:]...)
		if err := c.Start(); err != nil {
			return err
		}
		r.spawned = append(r.spawned, c)
		return nil
	case "until":
		re, err := regexp.Compile(s[1])
		if err != nil {
			return err
		}
		return wait.Poll(func() error {
			_, out, errs, err := r.call(ctx, s[2], s[3:], nil, time.Minute)
			if err != nil {
				return wait.Final(err)
			}
			if !re.MatchString(out) {
				return fmt.Errorf("never matched %q: %q\n%s%s", s[1], s[2:], out, errs)
			}
			return nil
		})
	}
	tool, may := strings.CutPrefix(s[0], "-")
	argv := s[1:]
	var stdin *string
	if i := slices.Index(argv, "<<"); i >= 0 {
		argv, stdin = argv[:i], &argv[i+1]
	}
	exit, out, errs, err := r.call(ctx, tool, argv, stdin, time.Minute)
	if err != nil {
		return err
	}
	if exit != (Exit{}) && !may {
		return fmt.Errorf("setup %q: exit %v\n%s%s", s, exit, out, errs)
	}
	return nil
}

func (r *Runner) settle(ctx context.Context) error {
	if r.Settle == nil {
		return nil
	}
	return r.Settle(ctx)
}

// prepare writes the files of a case and runs its setup.
func (r *Runner) prepare(ctx context.Context, c *Case) (err error) {
	for name, text := range c.Files {
		body := []byte(r.fill(text))
		if b64, ok := strings.CutPrefix(text, "b64:"); ok {
			if body, err = base64.StdEncoding.DecodeString(b64); err != nil {
				return err
			}
		}
		path := filepath.Join(r.files, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o777); err != nil {
			return err
		}
		if err := os.WriteFile(path, body, 0o666); err != nil {
			return err
		}
	}
	for _, s := range c.Setup {
		if err := r.setup(ctx, s); err != nil {
			return err
		}
		if err := r.settle(ctx); err != nil {
			return err
		}
	}
	return nil
}

// run runs the tool of a prepared case.
func (r *Runner) run(ctx context.Context, tool string, c *Case) (got answer, err error) {
	timeout := time.Duration(c.Timeout) * time.Second
	if timeout == 0 {
		timeout = time.Minute
	}
	exit, out, errs, err := r.call(ctx, tool, c.Argv, c.Stdin, timeout)
	if err != nil {
		return got, err
	}
	if exit == (Exit{}) && !c.asks() {
		if err := r.settle(ctx); err != nil {
			return got, err
		}
	}
	rules, err := c.rules()
	if err != nil {
		return got, err
	}
	return c.shaped(exit, normalised(r.places(tidy(out, c.Log)), rules), normalised(r.places(tidy(errs, c.Log)), rules))
}

func (r *Runner) stopSpawned() error {
	var errs []error
	for _, c := range r.spawned {
		if err := c.Process.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
			errs = append(errs, err)
		}
		kill := time.AfterFunc(20*time.Second, func() { _ = c.Process.Kill() })
		_ = c.Wait() // the exit status is irrelevant
		kill.Stop()
	}
	r.spawned = nil
	return errors.Join(errs...)
}

// Replay runs a case and returns the differences, or "" if there are none. The error is either
// ErrSkip or the reason why the case could not run.
//
// The tool runs only once. A case that needs more than the metadata, such as a stable group, waits
// for that in a setup step "until".
func (r *Runner) Replay(ctx context.Context, tool string, c *Case) (diff string, err error) {
	want, err := c.shaped(c.Exit, c.Stdout, c.Stderr)
	if err != nil {
		return "", err
	}
	if r.files, err = os.MkdirTemp(r.Dir, "case"); err != nil {
		return "", err
	}
	defer func() {
		err = errors.Join(err, r.stopSpawned(), os.RemoveAll(r.files))
	}()
	if err := r.prepare(ctx, c); err != nil {
		return "", err
	}
	got, err := r.run(ctx, tool, c)
	if err != nil {
		return "", err
	}
	return want.diff(got), nil
}

// diff returns the differences between two answers.
func (want answer) diff(got answer) string {
	var b strings.Builder
	if want.exit != got.exit {
		fmt.Fprintf(&b, "exit: want %v, got %v\n", want.exit, got.exit)
	}
	for _, s := range []struct {
		name      string
		want, got []string
	}{{"stdout", want.stdout, got.stdout}, {"stderr", want.stderr, got.stderr}} {
		if s.want == nil || slices.Equal(s.want, s.got) {
			continue
		}
		w, g := s.want, s.got
		for len(w) > 0 && len(g) > 0 && w[0] == g[0] {
			w, g = w[1:], g[1:]
		}
		for len(w) > 0 && len(g) > 0 && w[len(w)-1] == g[len(g)-1] {
			w, g = w[:len(w)-1], g[:len(g)-1]
		}
		for _, l := range w {
			fmt.Fprintf(&b, "%s: - %s\n", s.name, l)
		}
		for _, l := range g {
			fmt.Fprintf(&b, "%s: + %s\n", s.name, l)
		}
	}
	return b.String()
}
