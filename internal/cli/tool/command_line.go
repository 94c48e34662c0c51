package tool

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
)

// CommandLine contains a tool's options and implements the checks of Kafka's CommandLineUtils.
type CommandLine struct {
	Options
	*Parsed // nil before Parse
	Env     *Env
	help    *Option
	version *Option
	release string // what --version prints
}

// NewCommandLine creates a parser with the options --help and --version.
func NewCommandLine(e *Env) *CommandLine {
	a := &CommandLine{Env: e, release: kafka.Release}
	a.help = a.Flag("help", "Print usage information.")
	a.version = a.Flag("version", "Display Kafka version.")
	if e.Own {
		a.version.Help, a.release = "Print Highwater's version.", VersionLine()
	}
	return a
}

// Parse parses the command line, and adds the Env's defaults. Its error is an *OptionError or an
// Exit.
func (a *CommandLine) Parse() (err error) {
	if a.Parsed, err = a.Options.Parse(a.Env.Args); err != nil {
		return err
	}
	return a.Env.parsed(a.line(a.Parsed))
}

// ParseOrUsage is Parse for a tool that prints its usage below a mistake.
func (a *CommandLine) ParseOrUsage() error {
	err := a.Parse()
	if _, isMistake := errors.AsType[*OptionError](err); isMistake {
		return a.Usage(err.Error())
	}
	return err
}

// Dispatch runs the sub-command that the first word names. The options that are declared so far
// belong to all commands, and may come before that word.
func (a *CommandLine) Dispatch(about string, commands ...Command) (err error) {
	a.commands = commands
	if a.Parsed, err = a.Options.Parse(a.Env.Args); err != nil {
		return fmt.Errorf("%w before the command; --help lists the commands", err)
	}
	var names []string
	for _, c := range commands {
		if c.Name == a.Command {
			a.commands, a.command = nil, c.Name
			return c.Run()
		}
		names = append(names, c.Name)
	}
	switch err := a.HelpOrVersion(about); err {
	case nil:
		return Tersef("name one of the commands %s; --help explains them", strings.Join(names, ", "))
	case Exit(1):
		return Exit(2) // in these tools, 1 is an answer such as "not safe"
	default:
		return err
	}
}

// Title returns "highwater TOOL" or "highwater TOOL COMMAND", for the start of an error message.
func (a *CommandLine) Title(tool string) string {
	return strings.TrimSpace("highwater " + tool + " " + a.command)
}

// JSONFlag adds the option --json. The tool must pass its answer to Env.Result.
func (a *CommandLine) JSONFlag(help string) *Option { return a.Flag("json", help).Is(JSON) }

// Usage prints message and the list of options to standard error, and returns the error that ends
// the tool with status 1.
func (a *CommandLine) Usage(message string) error {
	a.Env.Failed(message)
	a.Env.Errorf("%s", message)
	a.PrintHelp(a.Env.Stderr)
	return Exit(1)
}

// HelpOrVersion ends the tool if --help or --version is given, or if there are no arguments at all.
func (a *CommandLine) HelpOrVersion(about string) error {
	if a.IsEmpty() || a.Has(a.help) {
		return a.Usage(about)
	}
	if a.Has(a.version) {
		a.Env.Println(a.release)
		return Exit(0)
	}
	return nil
}

// AsksForHelp reports whether --help or --version is given.
func (a *CommandLine) AsksForHelp() bool { return a.Has(a.help) || a.Has(a.version) }

// IsEmpty reports whether there are no arguments, not even from the defaults.
func (a *CommandLine) IsEmpty() bool { return len(a.Env.Args) == 0 && len(a.Order) == 0 }

// ParseOrHelp calls Parse, HelpOrVersion and Require, as most of Kafka's tools do.
func (a *CommandLine) ParseOrHelp(about string, required ...*Option) error {
	if err := a.Parse(); err != nil {
		return err
	}
	if err := a.HelpOrVersion(about); err != nil {
		return err
	}
	return a.Require(required...)
}

// Require ends the tool with an error unless all of the options are given.
func (a *CommandLine) Require(opts ...*Option) error {
	for _, o := range opts {
		if !a.Has(o) {
			return a.Usage(fmt.Sprintf("Missing required argument \"%s\"", o))
		}
	}
	return nil
}

// Exclude ends the tool with an error if used is combined with any of the others.
func (a *CommandLine) Exclude(used *Option, others ...*Option) error {
	if !a.Has(used) {
		return nil
	}
	for _, o := range others {
		if a.Has(o) {
			return a.Usage(fmt.Sprintf("Option \"%s\" can't be used with option \"%s\"", used, o))
		}
	}
	return nil
}

// Needs ends the tool with an error if used is given without any of the others.
func (a *CommandLine) Needs(used *Option, others ...*Option) error {
	if !a.Has(used) || a.CountGiven(others...) > 0 {
		return nil
	}
	return a.Usage(fmt.Sprintf("Option \"%s\" would be ignored without option \"%s\"", used, JoinStrings(others, `" or "`)))
}

// ExactlyOne ends the tool with an error unless exactly one of the options is given.
func (a *CommandLine) ExactlyOne(opts ...*Option) error {
	n := 0
	var names []string
	for _, o := range opts {
		if a.Has(o) {
			n++
		}
		names = append(names, o.String())
	}
	if n != 1 {
		return a.Usage("Exactly one of the following arguments is required: " + strings.Join(names, ", "))
	}
	return nil
}

// BootstrapProps reads the properties file given by the option config and sets key to servers.
func (a *CommandLine) BootstrapProps(config *Option, key, servers string) ([]client.Property, error) {
	var props []client.Property
	if a.Has(config) {
		path, err := a.Get(config)
		if err != nil {
			return nil, err
		}
		if props, err = a.Env.ReadProperties(path); err != nil {
			return nil, err
		}
	}
	return client.SetProperty(props, key, servers), nil
}

// AdminProps is like BootstrapProps, but takes the servers from an option.
func (a *CommandLine) AdminProps(config *Option, key string, servers *Option) ([]client.Property, error) {
	list, err := a.Get(servers)
	if err != nil {
		return nil, err
	}
	return a.BootstrapProps(config, key, list)
}

// Duration returns the only value of an option, such as 30s.
func (a *CommandLine) Duration(o *Option) (time.Duration, error) {
	text, err := a.Get(o)
	if err != nil {
		return 0, err
	}
	return time.ParseDuration(text)
}

// CountGiven returns how many of the options are on the command line.
func (a *CommandLine) CountGiven(options ...*Option) (n int) {
	for _, o := range options {
		if a.Has(o) {
			n++
		}
	}
	return n
}

// LocalBroker is the broker used by read-only commands if --bootstrap-server is missing.
const LocalBroker = "localhost:9092"

// These variables hold the defaults of --bootstrap-server and --command-config. Package cli adds
// them to a tool's Line.
const (
	ServersVariable = "HIGHWATER_BOOTSTRAP_SERVER"
	ConfigVariable  = "HIGHWATER_COMMAND_CONFIG"
)

// OrSetVariables ends the error of our own tools for a missing --bootstrap-server.
const OrSetVariables = ", or set " + ServersVariable + " (and " + ConfigVariable + " for TLS or SASL)"

// AdminOf creates an admin client from the options that all tools with sub-commands share.
func AdminOf(e *Env, config, servers, controllers string) (*client.Admin, error) {
	var props []client.Property
	if config != "" {
		var err error
		if props, err = e.ReadProperties(config); err != nil {
			return nil, err
		}
	}
	switch {
	case controllers != "":
		props = client.SetProperty(props, "bootstrap.controllers", controllers)
	case servers != "":
		props = client.SetProperty(props, "bootstrap.servers", servers)
	}
	return e.NewAdmin(props)
}
