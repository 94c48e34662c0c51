package apply

import (
	"errors"
	"fmt"
	"strings"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

// Tool has what the two commands need from other tools.
type Tool struct {
	// Connect's throttle limits the moves in bytes per second, unless it is 0.
	Connect func(e *tool.Env, props []client.Property, throttle int64) (Session, error)
}

// Session is a connection, with the planner and the mover of highwater balance.
type Session interface {
	Links() *client.Links
	Close()
	// PlanResize returns the moves that give topics their numbers of replicas, with those that are
	// under way. A factor of 0 keeps the number. minISR has values that will be set before.
	PlanResize(factors, minISR map[string]int) ([]safety.Move, safety.Verdict, error)
	// PrintMoves and Resize take the latest plan. Resize waits until the moves have ended.
	PrintMoves([]safety.Move) error
	Resize(factors map[string]int, moves []safety.Move) error
	// RemoveThrottle removes what finished moves have left on topics and brokers.
	RemoveThrottle() error
}

// command is what apply and export share.
type command struct {
	*tool.CommandLine
	Tool
	bootstrap, commandConfig *tool.Option

	session Session // nil before connect
	admin   *client.Admin
}

// run returns 0 for success, 1 for a no, a difference or a refusal, and 2 for an error.
func (t Tool) run(e *tool.Env, main func(*command) error) int {
	c := &command{CommandLine: tool.NewCommandLine(e), Tool: t}
	c.bootstrap = c.Value("bootstrap-server", "host:port,…", "REQUIRED: Brokers of the cluster. The default is $"+tool.ServersVariable+".")
	c.commandConfig = c.Value("command-config", "file", "Properties of the admin client, for example for TLS and SASL.")
	err := main(c)
	if c.session != nil {
		c.session.Close()
	}
	status := tool.Exit(2)
	switch {
	case err == nil:
		return 0
	case e.Context.Err() != nil:
		status = e.Stopped()
		e.FailLine("Interrupted.")
	case !errors.As(err, &status):
		for line := range strings.SplitSeq(err.Error(), "\n") {
			e.FailLine("highwater %s: %s", e.Name, tool.Printable(line))
		}
	}
	return int(status)
}

func (c *command) parse(about string) error {
	if err := c.Parse(); err != nil {
		return fmt.Errorf("%w; --help lists the options", err)
	}
	return c.HelpOrVersion(about)
}

func (c *command) connect(throttle int64) error {
	servers, err := c.Get(c.bootstrap)
	if err != nil {
		return err
	}
	if servers == "" {
		return errors.New("name a broker, for example with --bootstrap-server " + tool.LocalBroker + tool.OrSetVariables)
	}
	props, err := c.BootstrapProps(c.commandConfig, "bootstrap.servers", servers)
	if err != nil {
		return fmt.Errorf("read --command-config: %w", err)
	}
	session, err := c.Connect(c.Env, props, throttle)
	if err != nil {
		return fmt.Errorf("%w; check --bootstrap-server and, for TLS or SASL, --command-config", err)
	}
	c.session, c.admin = session, session.Links().Admin
	return nil
}

// say prints a line, which may contain names from the files or from the cluster.
func (c *command) say(format string, args ...any) {
	c.Env.Println(tool.Printable(fmt.Sprintf(format, args...)))
}
