package cli

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/highwater/highwater/internal/kafka"
)

// stop is an error that ends a tool with an exit status, after all messages have been printed. Any
// function of a tool may return it; runTool turns it into the exit status.
type stop int

func (s stop) Error() string { return fmt.Sprintf("exit status %d", int(s)) }

// toolArgs contains a tool's options and implements the checks of Kafka's CommandLineUtils.
type toolArgs struct {
	Options
	*Parsed // nil before Parse
	e       *Env
	help    *Option
	version *Option
}

// newToolArgs creates a parser with the options --help and --version.
func newToolArgs(e *Env) *toolArgs {
	a := &toolArgs{e: e}
	a.help = a.Flag("help", "Print usage information.")
	a.version = a.Flag("version", "Display Kafka version.")
	return a
}

// parse parses the command line. Its error is an *OptionError.
func (a *toolArgs) parse() error {
	var err error
	a.Parsed, err = a.Options.Parse(a.e.Args)
	return err
}

// usage prints message and the list of options to standard error, and returns the error that ends
// the tool with status 1.
func (a *toolArgs) usage(message string) error {
	a.e.Errorf("%s", message)
	a.PrintHelp(a.e.Stderr)
	return stop(1)
}

// helpOrVersion ends the tool if --help or --version is given, or if there are no arguments at all.
func (a *toolArgs) helpOrVersion(about string) error {
	if len(a.e.Args) == 0 || a.Has(a.help) {
		return a.usage(about)
	}
	if a.Has(a.version) {
		a.e.Println(kafka.Release)
		return stop(0)
	}
	return nil
}

func (a *toolArgs) require(opts ...*Option) error {
	for _, o := range opts {
		if !a.Has(o) {
			return a.usage(fmt.Sprintf("Missing required argument \"%s\"", o))
		}
	}
	return nil
}

// exclude ends the tool with an error if used is combined with any of the others.
func (a *toolArgs) exclude(used *Option, others ...*Option) error {
	if !a.Has(used) {
		return nil
	}
	for _, o := range others {
		if a.Has(o) {
			return a.usage(fmt.Sprintf("Option \"%s\" can't be used with option \"%s\"", used, o))
		}
	}
	return nil
}

func (a *toolArgs) exactlyOne(opts ...*Option) error {
	n := 0
	var names []string
	for _, o := range opts {
		if a.Has(o) {
			n++
		}
		names = append(names, o.String())
	}
	if n != 1 {
		return a.usage("Exactly one of the following arguments is required: " + strings.Join(names, ", "))
	}
	return nil
}

// bootstrapProps reads the properties file given by the option config and sets key to servers.
func (a *toolArgs) bootstrapProps(config *Option, key, servers string) ([]Property, error) {
	var props []Property
	if a.Has(config) {
		path, err := a.Get(config)
		if err != nil {
			return nil, err
		}
		if props, err = a.e.properties(path); err != nil {
			return nil, err
		}
	}
	return setProperty(props, key, servers), nil
}

func setProperty(props []Property, key, value string) []Property {
	for i := range props {
		if props[i].Key == key {
			props[i].Value = value
			return props
		}
	}
	return append(props, Property{key, value})
}

func hasProperty(props []Property, key string) bool {
	for _, p := range props {
		if p.Key == key {
			return true
		}
	}
	return false
}

// parseKeyValueArgs parses arguments of the form key=value. Without a "=", the value is "".
func parseKeyValueArgs(args []string) []Property {
	var props []Property
	for _, a := range args {
		k, v, _ := strings.Cut(a, "=")
		if k != "" || v != "" {
			props = setProperty(props, k, v)
		}
	}
	return props
}

// runTool runs main and returns the exit status. It passes any error that isn't a stop to report.
func runTool(main func() error, report func(error)) int {
	err := main()
	var s stop
	switch {
	case err == nil:
		return 0
	case errors.As(err, &s):
		return int(s)
	}
	report(err)
	return 1
}

// topicFilter works like Kafka's IncludeList. It returns a regular expression matching whole topic
// names. A comma in raw means "or"; blanks and surrounding quotes are ignored.
func topicFilter(raw string) (*regexp.Regexp, error) {
	s := strings.ReplaceAll(strings.TrimSpace(raw), ",", "|")
	s = strings.ReplaceAll(s, " ", "")
	s = strings.TrimLeft(s, `"'`)
	s = strings.TrimRight(s, `"'`)
	return wholeRegexp(s, raw)
}

// wholeRegexp compiles a Java regular expression that must match the whole string. Go supports the
// syntax that topic patterns usually need. Java-only constructs (back references, look-around) are
// rejected as invalid.
func wholeRegexp(s, shown string) (*regexp.Regexp, error) {
	if _, err := regexp.Compile(s); err != nil {
		return nil, &JavaError{Class: "java.lang.RuntimeException", Text: shown + " is an invalid regex."}
	}
	return regexp.MustCompile("^(?:" + s + ")$"), nil
}

func joinInts[T ~int32](list []T, sep string) string {
	var b strings.Builder
	for i, n := range list {
		if i > 0 {
			b.WriteString(sep)
		}
		fmt.Fprint(&b, n)
	}
	return b.String()
}

// columns returns the width of a text in a table. Kafka's tools use Java's String.length.
func columns(s string) int { return utf8.RuneCountInString(s) }
