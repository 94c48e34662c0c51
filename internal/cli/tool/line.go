package tool

import "slices"

// Mark says what a tool, a sub-command or an option means to the code that all tools share: the
// defaults, completion and --json. Marks are combined with |.
type Mark uint32

// These marks decide whether a command changes anything; see Line.OnlyReads.
const (
	Reads   Mark = 1 << iota // it changes nothing, unless an option Changes
	Changes                  // for an option
	DryRun                   // the option overrides Changes
	MayJoin                  // the tool commits offsets if it has a group

	Servers          // the option names the brokers
	Elsewhere        // the command needs no cluster, or names it in another way
	ClientFile       // the option names a file with the client's properties
	ClientProperties // the option's values are properties of the client

	TriesLocalhost // without servers, a command that only reads uses LocalBroker
	NeedsNoArgs    // with default servers, the tool works without arguments, and prints no help
	WordNames      // a word that stands alone names a node with its listeners
	OwnFile        // its --command-config is more than a client file
	FileWins       // bootstrap.servers in the client file overrides the option
	ServersInFile  // bootstrap.servers in the properties can replace the option
	Advises        // it prints commands without their servers

	Topic      // the option's value is an existing topic
	Group      // an existing group
	EntityType // "topics", "groups" or another kind of Entity
	Entity

	JSON // the option makes standard output one document; see Env.Result

	Lists = Reads | TriesLocalhost
)

// usualMarks has the options that mean the same in all tools. A tool may give them other marks.
func usualMarks(name string) Mark {
	switch name {
	case "--bootstrap-server":
		return Servers
	case "--bootstrap-controller", "--help", "--version":
		return Elsewhere
	case "--command-config", "--producer.config", "--consumer.config", "--consumer-config", "--admin.config", "--config-file":
		return ClientFile
	case "--command-property", "--producer-props", "--producer-property", "--consumer-property":
		return ClientProperties
	case "--dry-run":
		return DryRun
	case "--topic":
		return Topic
	case "--group", "--group-id":
		return Group
	}
	return 0
}

// Line is a parsed command line, whichever parser has read it.
type Line struct {
	Command string       // the sub-command, or ""
	Words   []string     // the arguments that belong to no option
	Awaits  *UsageOption // the last argument is this option, without its value

	marks   Mark // of the tool and its sub-command
	options []*lineOption
}

// lineOption is an option that the command takes.
type lineOption struct {
	name   string // with its dashes
	marks  Mark
	given  bool
	values []string
	set    func(value string) // makes the tool see the value
}

// Has reports whether the tool, its sub-command or a given option has one of the marks.
func (l *Line) Has(m Mark) bool {
	return l.marks&m != 0 || slices.ContainsFunc(l.options, func(o *lineOption) bool { return o.given && o.marks&m != 0 })
}

// IsEmpty reports whether there were no arguments.
func (l *Line) IsEmpty() bool {
	return l.Command == "" && len(l.Words) == 0 && !slices.ContainsFunc(l.options, func(o *lineOption) bool { return o.given })
}

// OnlyReads reports whether the command changes nothing. One that doesn't say counts as a change.
func (l *Line) OnlyReads() bool { return l.Has(DryRun) || (l.Has(Reads) && !l.Has(Changes)) }

// Values returns the given values of the options that have a mark.
func (l *Line) Values(m Mark) (values []string) {
	for _, o := range l.options {
		if o.marks&m != 0 {
			values = append(values, o.values...)
		}
	}
	return values
}

// Options returns the names of the command's options that have a mark, given or not.
func (l *Line) Options(m Mark) (names []string) {
	for _, o := range l.options {
		if o.marks&m != 0 {
			names = append(names, o.name)
		}
	}
	return names
}

// Set gives an option a value, as if the user had typed it.
func (l *Line) Set(name, value string) {
	for _, o := range l.options {
		if o.name == name {
			o.given, o.values = true, []string{value}
			o.set(value)
		}
	}
}
