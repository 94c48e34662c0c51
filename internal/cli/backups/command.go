package backups

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/backup/backuploop"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
)

const about = `Backs up a cluster of Highwater or Kafka, and restores it as it was at a point in time. This is a preview.

  highwater backup run     --store URL --bootstrap-server HOST:PORT   copy, and complete a point every minute
  highwater backup list    --store URL                                show the points
  highwater backup verify  --store URL                                read a point through
  highwater backup restore --store URL --bootstrap-server HOST:PORT   restore a cluster, or one topic
  highwater backup expire  --store URL --keep 7d                      remove old points
  highwater backup upgrade --store URL                                give a store of release 0.5.0 the new format

A URL is file:///DIRECTORY or s3://BUCKET/PREFIX. highwater backup COMMAND --help shows the options.
Durations have the units ms, s, min, h, d, w and y. An option with an empty value is an error.`

// command is what all commands share.
type command struct {
	*tool.CommandLine
	ctx     context.Context
	runtime backup.Runtime
	store   *archive.Store // nil before openStore
	// resume tells the operator how to continue after an error or an interrupt.
	resume string

	where        storeOptions
	parallelism  int // set by findStore
	verbose      *tool.Option
	dryRunOption *tool.Option // nil if the command has none
	repeatable   []*tool.Option
	reported     time.Time // when progress last printed a line
	closers      []func()
}

// Run implements highwater backup. It returns 0 for success, 1 for a problem or a refusal, and 2
// for an error.
func Run(e *tool.Env) int {
	c := &command{CommandLine: tool.NewCommandLine(e), ctx: e.Context, runtime: backuploop.NewRuntime(e.Context)}
	sub := func(name, summary string, run func(*command) error) tool.Command {
		return tool.Command{Name: name, Summary: summary, Run: func() error {
			c.where = newStoreOptions(c)
			c.verbose = c.Flag("verbose", "Don't shorten long lists.")
			return run(c)
		}}
	}
	err := c.Dispatch(about,
		sub("run", "copy a cluster to a store, and complete points", runCommand),
		sub("list", "show the points, and what they lack", listCommand),
		sub("verify", "read a point through", verifyCommand),
		sub("restore", "restore a cluster, or one topic", restoreCommand),
		sub("expire", "remove old points", expireCommand),
		sub("upgrade", "give a store the newest format", upgradeCommand))
	for _, closer := range slices.Backward(c.closers) {
		closer()
	}
	return c.report(err)
}

// report prints why a command has ended, and returns its exit status.
func (c *command) report(err error) int {
	status := tool.Exit(2)
	if old, ok := errors.AsType[*archive.FirstFormatError](err); ok {
		c.resume = spaceForUpgrade(old.Bytes)
	}
	switch {
	case err == nil:
		return 0
	case errors.As(err, &status):
	case c.ctx.Err() != nil:
		status = c.Env.Stopped()
		c.Env.Errorf("Interrupted.")
	case errors.Is(err, archive.ErrKey):
		c.Env.Errorf("%s: %v; check --encryption-key-file", c.Title("backup"), err)
	default:
		c.Env.Errorf("%s: %v", c.Title("backup"), err)
	}
	if c.resume != "" && status != 0 {
		c.Env.Errorf("%s", c.resume)
	}
	return int(status)
}

// parse reads the command line. It refuses an empty value, which is usually a variable that a
// script hasn't set. The default in its place would turn encryption off, or restore another point.
func (c *command) parse(about string) error {
	if err := c.Parse(); err != nil {
		return fmt.Errorf("%w; --help lists the options", err)
	}
	if err := c.HelpOrVersion(about); err != nil {
		return err
	}
	if len(c.Rest) > 0 {
		return fmt.Errorf("unexpected argument %q; a value with blanks needs quotes, and --help lists the options", c.Rest[0])
	}
	for _, o := range c.Order {
		name, values := "--"+o.Names[0], c.All(o)
		hasValue := func(arg string) bool { return strings.HasPrefix(strings.TrimLeft(arg, "-"), o.Names[0]+"=") }
		switch {
		case o.Arg == "" && slices.ContainsFunc(c.Env.Args, hasValue): // the parser would ignore =false
			return fmt.Errorf("%s takes no value", name)
		case slices.ContainsFunc(values, func(v string) bool {
			return strings.TrimSpace(v) == "" || (strings.HasPrefix(v, "--") && c.isOption(v))
		}):
			return fmt.Errorf("%s needs a value", name)
		case len(values) > 1 && !slices.Contains(c.repeatable, o):
			return fmt.Errorf("%s is given more than once", name)
		}
	}
	return nil
}

func (c *command) isOption(word string) bool {
	return slices.ContainsFunc(c.Declared, func(o *tool.Option) bool { return "--"+o.Names[0] == word })
}

// text returns the value of an option, its default, or "".
func (c *command) text(o *tool.Option) string { return strings.Join(c.All(o), ",") }

// valueOf parses an option. Without a value or a default, the result is zero.
func valueOf[T any](c *command, o *tool.Option, parse func(string) (T, error)) (value T, err error) {
	text := c.text(o)
	if text == "" {
		return value, nil
	}
	if value, err = parse(strings.TrimSpace(text)); err != nil {
		err = fmt.Errorf("--%s %s: %w", o.Names[0], text, err)
	}
	return value, err
}

func (c *command) addThrottle() *tool.Option {
	return c.Value("throttle", "bytes/s", "Limit the rate of the copy, for example to 50000000 or 50MB.")
}

// progress prints a line, at most every three seconds. Its first call only starts that clock.
func (c *command) progress(format string, args ...any) {
	if c.reported.IsZero() {
		c.reported = time.Now()
	}
	if time.Since(c.reported) >= 3*time.Second {
		c.reported = time.Now()
		c.Env.Printf("  "+format+"\n", args...)
	}
	c.Env.Flush()
}

// section prints a title and twenty indented lines, or all with --verbose. Without lines it prints
// nothing.
func (c *command) section(title string, lines []string) {
	if len(lines) > 0 {
		c.Env.Println(title)
	}
	for i, line := range lines {
		if i == 20 && !c.Has(c.verbose) {
			c.Env.Printf("  and %d more (--verbose lists them)\n", len(lines)-i)
			return
		}
		c.Env.Println("  " + tool.Printable(line))
	}
}

// someOf joins the first few names, or all with --verbose.
func (c *command) someOf(names []string) string {
	if c.Has(c.verbose) {
		return strings.Join(names, ", ")
	}
	return clusterview.FirstFew(names)
}
