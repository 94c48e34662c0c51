package migrate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client/clientconf"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/zookeeper/rollback"
	"github.com/highwater/highwater/internal/zookeeper/zktree"
)

const about = `Leads a running cluster from ZooKeeper to KRaft, and back. FILE is a controller's properties file.

  highwater migrate check FILE       says what would block the migration, and how to begin
  highwater migrate status FILE      shows the step, what it waits for, and what to do next
  highwater migrate verify FILE      compares ZooKeeper with the metadata log
  highwater migrate rollback FILE    takes the next step back to ZooKeeper

highwater migrate COMMAND --help shows the options.`

// migrationKey turns the migration on, for controllers and for brokers.
const migrationKey = rollback.MigrationKey

// command is what the four commands share.
type command struct {
	*tool.CommandLine
	world               world
	json, commandConfig *tool.Option

	path string
	file *config.Broker // nil if status has no file

	// Each is nil until it is opened.
	zk                   zooKeeper
	controllers, brokers nodes
	logins               []clientconf.Login // of controllers and brokers
}

// Run implements highwater migrate. It returns 0 for success, 1 for a no or a refusal, and 2 for an
// error.
func Run(e *tool.Env) int { return realWorld.run(e) }

func (w world) run(e *tool.Env) int {
	c := &command{CommandLine: tool.NewCommandLine(e), world: w}
	defer c.close()
	c.json = c.Flag("json", "Print JSON.")
	err := c.Dispatch(about,
		tool.Command{Name: "check", Summary: "find what would block the migration", Run: func() error { return check(c) }},
		tool.Command{Name: "status", Summary: "show the current step and the next one", Run: func() error { return showStatus(c) }},
		tool.Command{Name: "verify", Summary: "compare ZooKeeper with the metadata log", Run: func() error { return verify(c) }},
		tool.Command{Name: "rollback", Summary: "take the next step back to ZooKeeper", Run: func() error { return rollBack(c) }})
	if status, ok := errors.AsType[tool.Exit](err); ok || err == nil {
		return int(status)
	}
	if e.Context.Err() != nil {
		return int(e.Stopped())
	}
	e.Errorf("%s: %s", c.Title("migrate"), tool.Printable(err.Error()))
	return 2
}

func (c *command) close() {
	for _, client := range []interface{ Close() }{c.zk, c.controllers, c.brokers} {
		if client != nil {
			client.Close()
		}
	}
	for _, l := range c.logins {
		l.Close()
	}
}

// parse reads the command line.
func (c *command) parse(about string) error {
	if err := c.Parse(); err != nil {
		return fmt.Errorf("%w; --help lists the options", err)
	}
	return c.HelpOrVersion(about)
}

// load reads the file that the command line names.
func (c *command) load() (err error) {
	if len(c.Rest) != 1 {
		return errors.New("name one file, a controller's properties")
	}
	c.path = c.Rest[0]
	c.file, err = loadFile(c.path)
	return err
}

func (c *command) addCommandConfig() {
	c.commandConfig = c.Value("command-config", "file", "A client's properties for reaching the controllers. (default: FILE's own settings for the controller listener)")
}

// deadline returns the time at which the option --timeout runs out.
func (c *command) deadline(o *tool.Option, otherwise time.Duration) (time.Time, error) {
	text, err := c.Get(o)
	if err != nil || !c.Has(o) {
		return time.Now().Add(otherwise), err
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 {
		return time.Time{}, fmt.Errorf("--timeout needs a duration with a unit, such as 30s or 5m, not %q", text)
	}
	return time.Now().Add(d), nil
}

// pollInterval is the pause between two looks at the cluster.
const pollInterval = 500 * time.Millisecond

// sleep returns an error if the tool is interrupted.
func (c *command) sleep(d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-c.Env.Context.Done():
		return context.Cause(c.Env.Context)
	}
}

// readControl asks ZooKeeper who controls the cluster.
func (c *command) readControl() (zktree.Control, error) {
	tree, err := c.zk.Read(c.Env.Context, zktree.ControlPatterns...)
	if err != nil {
		return zktree.Control{}, err
	}
	return zktree.ParseControl(tree)
}

// readContents reads the metadata in ZooKeeper.
func (c *command) readContents(patterns []string) (*zktree.Contents, *zktree.Passwords, error) {
	passwords, err := zktree.PasswordsOf(c.file.StaticMap())
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", c.path, err)
	}
	tree, err := c.zk.Read(c.Env.Context, patterns...)
	if err != nil {
		return nil, nil, err
	}
	return zktree.Parse(tree, passwords), passwords, nil
}

// say prints a line, unless the output is JSON. Much of the text comes from the cluster.
func (c *command) say(format string, args ...any) {
	if !c.Has(c.json) {
		c.Env.Println(tool.Printable(fmt.Sprintf(format, args...)))
		c.Env.Flush()
	}
}

// sayList prints indented lines under a heading, if there are any.
func (c *command) sayList(heading string, lines []string) {
	if len(lines) > 0 {
		c.say("%s", heading)
	}
	for _, line := range lines {
		c.say("  %s", line)
	}
}

// emit prints a value on one line, if the output is JSON.
func (c *command) emit(v any) error {
	if !c.Has(c.json) {
		return nil
	}
	defer c.Env.Flush()
	e := json.NewEncoder(c.Env.Stdout)
	e.SetEscapeHTML(false)
	return e.Encode(v)
}

// conclude emits a command's result, and returns its exit status.
func (c *command) conclude(result any, fine bool) error {
	if err := c.emit(result); err != nil || fine {
		return err
	}
	return tool.Exit(1)
}

// named returns "broker 1" or "brokers 1, 2".
func named(ids []kafka.BrokerID) string {
	return tool.Plural("broker ", "brokers ", len(ids)) + tool.JoinInts(ids, ", ")
}
