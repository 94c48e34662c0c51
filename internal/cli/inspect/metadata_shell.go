package inspect

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/term"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/metadata"
)

// RunMetadataShell implements kafka-metadata-shell. Kafka's shell reads a snapshot; this one can
// also read a metadata log directory or a running cluster.
func RunMetadataShell(e *tool.Env) int {
	p := metadataShellParser()
	options, command := splitShellArgs(e.Args)
	n, err := p.Parse(e, options)
	if errors.Is(err, tool.ErrHelp) {
		return 1 // like Kafka's tool
	}
	if err == nil && !n.Has("snapshot") && !n.Has("bootstrap-server") && !n.Has("bootstrap-controller") {
		err = &tool.ArgError{Parser: p, Text: "argument --snapshot/-s is required"}
	}
	if err != nil {
		return tool.HandleError(e.Stderr, err)
	}
	if err := metadataShell(e, n, command); err != nil {
		e.Errorf("Unexpected error: %s", err.Error())
		tool.PrintTrace(e, err)
		return 1
	}
	return 0
}

func metadataShellParser() *tool.ArgParser {
	p := &tool.ArgParser{Prog: "kafka-metadata-shell", Description: "Shows the metadata of a cluster as a tree of files. The commands are cat, find, ls and tree; without a command, the shell is interactive."}
	p.Is(tool.Reads | tool.NeedsNoArgs)
	p.Group(false,
		tool.Arg{Names: []string{"--snapshot", "-s"}, Meta: "SNAPSHOT", Is: tool.Elsewhere, Help: "A snapshot or a segment of __cluster_metadata-0, or this directory."},
		tool.Arg{Names: []string{"--bootstrap-server"}, Meta: "BOOTSTRAP_SERVER", Help: "Any broker of a running cluster from which to read the metadata."},
		tool.Arg{Names: []string{"--bootstrap-controller"}, Meta: "BOOTSTRAP_CONTROLLER", Help: "Any controller of a running cluster from which to read the metadata."})
	p.Add(tool.Arg{Names: []string{"--command-config"}, Meta: "COMMAND_CONFIG", Help: "A file with properties for the connection to a running cluster."})
	return p
}

// splitShellArgs splits args at the first word that isn't an option or an option's value. The rest
// is a command.
func splitShellArgs(args []string) (options, command []string) {
	for i := 0; i < len(args); i++ {
		if !strings.HasPrefix(args[i], "-") {
			return args[:i], args[i:]
		}
		if args[i] == "-s" || (strings.HasPrefix(args[i], "--") && !strings.Contains(args[i], "=") && args[i] != "--help") {
			i++
		}
	}
	return args, nil
}

func metadataShell(e *tool.Env, n *tool.Namespace, command []string) error {
	var source imageSource
	switch {
	case n.Has("snapshot"):
		source = fileSource(n.Get("snapshot"))
	default:
		a, err := tool.AdminOf(e, n.Get("command-config"), n.Get("bootstrap-server"), n.Get("bootstrap-controller"))
		if err != nil {
			return err
		}
		defer a.Close()
		source = newLiveSource(a)
	}
	image, err := source.load()
	if err != nil {
		return err
	}
	s := &shell{env: e, out: e.Stdout, root: metadataTree(image), dir: "/"}
	for len(command) > 0 && command[len(command)-1] == "" {
		command = command[:len(command)-1]
	}
	if len(command) > 0 {
		return s.run(command)
	}
	s.interactive = true
	read, finish := shellReader(e, s)
	defer finish()
	fmt.Fprintln(s.out, "[ Kafka Metadata Shell ]")
	for !s.done {
		line, err := read()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if strings.TrimSpace(line) == "" {
			continue
		}
		s.history = append(s.history, line)
		if image, err = source.load(); err != nil {
			s.failf("The metadata could not be read again: %v\n", err)
		} else {
			s.root = metadataTree(image)
		}
		if err := s.run(strings.Fields(line)); err != nil {
			s.failf("%v\n", err)
		}
	}
	return nil
}

// imageSource reads the metadata. Each call of load returns its latest state.
type imageSource interface {
	load() (*metadata.Image, error)
}

// shellReader returns a function that reads a command line. On a terminal, it supports a prompt,
// line editing and tab completion.
func shellReader(e *tool.Env, s *shell) (read func() (string, error), finish func()) {
	in, ok := e.Stdin.(*os.File)
	if !ok || !term.IsTerminal(int(in.Fd())) {
		r := bufio.NewReader(e.Stdin)
		return func() (string, error) {
			line, err := r.ReadString('\n')
			if line != "" {
				err = nil
			}
			return strings.TrimRight(line, "\r\n"), err
		}, func() {}
	}
	before, err := term.MakeRaw(int(in.Fd()))
	if err != nil {
		before = nil
	}
	e.Flush()
	t := term.NewTerminal(struct {
		io.Reader
		io.Writer
	}{in, os.Stdout}, ">> ")
	t.AutoCompleteCallback = func(line string, pos int, key rune) (string, int, bool) {
		if key != '\t' || pos != len(line) {
			return "", 0, false
		}
		line = s.complete(line)
		return line, len(line), true
	}
	s.out = t
	if width, height, err := term.GetSize(int(in.Fd())); err == nil {
		s.width = width
		_ = t.SetSize(width, height) // only wrong until the next line
	}
	return t.ReadLine, func() {
		if before != nil {
			_ = term.Restore(int(in.Fd()), before) // there is no way to recover from this
		}
	}
}

// shell runs commands on the tree of an image. Its output is the same as that of Kafka's shell.
type shell struct {
	env         *tool.Env
	out         io.Writer
	root        *metaNode
	dir         string // the working directory
	interactive bool   // also accept commands that need a session
	width       int    // width of the terminal; 0 means one name per line
	history     []string
	done        bool
}

type shellCommand struct {
	name, about string
	session     bool // needs an interactive shell
	least, most int  // the number of arguments; most is -1 for any
	run         func(s *shell, args []string) error
}

func shellCommands() []shellCommand {
	return []shellCommand{
		{"cat", "Show the contents of metadata files.", false, 1, -1, (*shell).cat},
		{"cd", "Set the current working directory.", true, 0, 1, (*shell).cd},
		{"exit", "Exit the metadata shell.", true, 0, 0, func(s *shell, _ []string) error { s.done = true; return nil }},
		{"find", "Search for nodes in the directory hierarchy.", false, 0, -1, (*shell).find},
		{"help", "Display this help message.", true, 0, 0, (*shell).help},
		{"history", "Print command history.", true, 0, 1, (*shell).printHistory},
		{"ls", "List metadata nodes.", false, 0, -1, (*shell).ls},
		{"man", "Show the help text for a specific command.", true, 1, 1, (*shell).man},
		{"pwd", "Print the current working directory.", true, 0, 0, func(s *shell, _ []string) error { fmt.Fprintln(s.out, s.dir); return nil }},
		{"tree", "Show the contents of metadata nodes in a tree structure.", false, 1, -1, (*shell).tree},
	}
}

func (s *shell) run(words []string) error {
	var names []string
	for _, c := range shellCommands() {
		if c.session && !s.interactive {
			continue
		}
		names = append(names, "'"+c.name+"'")
		if c.name != words[0] {
			continue
		}
		args := words[1:]
		switch {
		case len(args) < c.least:
			s.failf("too few arguments\n")
		case c.most >= 0 && len(args) > c.most:
			s.failf("unrecognized arguments: '%s'\n", strings.Join(args[c.most:], " "))
		default:
			return c.run(s, args)
		}
		return nil
	}
	s.failf("invalid choice: '%s' (choose from %s)\n", words[0], strings.Join(names, ", "))
	return nil
}

// failf reports a command's error. At a terminal it is only an answer, and no failure of the tool.
func (s *shell) failf(format string, args ...any) {
	if s.out != s.env.Stdout {
		fmt.Fprintf(s.out, format, args...)
		return
	}
	s.env.Failf(format, args...)
}

// parts splits a path into its names. Relative paths start at the working directory.
func (s *shell) parts(path string) []string {
	if !strings.HasPrefix(path, "/") {
		path = s.dir + "/" + path
	}
	out := []string{}
	for _, name := range strings.Split(path, "/") {
		switch name {
		case "", ".":
		case "..":
			out = out[:max(len(out)-1, 0)]
		default:
			out = append(out, name)
		}
	}
	return out
}

// each calls found for every node that matches a pattern and reports whether there was any.
func (s *shell) each(pattern string, found func(path []string, n *metaNode)) bool {
	var walk func(rest, path []string, n *metaNode) bool
	walk = func(rest, path []string, n *metaNode) bool {
		if len(rest) == 0 {
			found(path, n)
			return true
		}
		if !n.directory() {
			return false
		}
		match := globPattern(rest[0])
		if match == nil {
			child := n.open(rest[0])
			return child != nil && walk(rest[1:], append(slices.Clip(path), rest[0]), child)
		}
		any := false
		for _, name := range n.names() {
			if match.MatchString(name) && walk(rest[1:], append(slices.Clip(path), name), n.open(name)) {
				any = true
			}
		}
		return any
	}
	return walk(s.parts(pattern), nil, s.root)
}

// globPattern converts a name with *, ?, {a,b} or \ to a regular expression, or returns nil for a
// plain name or an invalid pattern.
func globPattern(glob string) *regexp.Regexp {
	var b strings.Builder
	plain, group := true, false
	for i := 0; i < len(glob); i++ {
		switch c := glob[i]; {
		case c == '*':
			plain = false
			b.WriteString(".*")
		case c == '?':
			plain = false
			b.WriteString(".")
		case c == '{':
			if group {
				return nil
			}
			plain, group = false, true
			b.WriteString("(?:")
		case c == ',' && group:
			b.WriteString("|")
		case c == '}' && group:
			group = false
			b.WriteString(")")
		case c == '\\' && i+1 < len(glob):
			i++
			b.WriteString(regexp.QuoteMeta(glob[i : i+1]))
		default:
			b.WriteString(regexp.QuoteMeta(glob[i : i+1]))
		}
	}
	if plain || group {
		return nil
	}
	re, err := regexp.Compile("^(?s:" + b.String() + ")$")
	if err != nil {
		return nil
	}
	return re
}

// orHere returns paths, or the working directory if paths is empty.
func orHere(paths []string) []string {
	paths = slices.DeleteFunc(slices.Clone(paths), func(p string) bool { return p == "" })
	if len(paths) == 0 {
		return []string{"."}
	}
	return paths
}

func (s *shell) cat(targets []string) error {
	for _, t := range targets {
		if !s.each(t, func(_ []string, n *metaNode) {
			if n.directory() {
				s.failf("cat: %s: Is a directory\n", t)
			} else {
				fmt.Fprintln(s.out, n.text)
			}
		}) {
			s.failf("cat: %s: No such file or directory.\n", t)
		}
	}
	return nil
}

func (s *shell) cd(target []string) error {
	to := "/"
	if len(target) > 0 {
		to = target[0]
	}
	dir := ""
	if !s.each(to, func(path []string, n *metaNode) {
		if !n.directory() {
			s.failf("cd: %s: not a directory.\n", to)
		} else {
			dir = "/" + strings.Join(path, "/")
		}
	}) {
		s.failf("cd: %s: no such directory.\n", to)
	}
	if dir != "" {
		s.dir = dir
	}
	return nil
}

func (s *shell) find(paths []string) error {
	var show func(path string, n *metaNode)
	show = func(path string, n *metaNode) {
		fmt.Fprintln(s.out, path)
		if !n.directory() {
			return
		}
		for _, name := range n.names() {
			show(strings.TrimSuffix(path, "/")+"/"+name, n.open(name))
		}
	}
	for _, p := range orHere(paths) {
		if !s.each(p, func(_ []string, n *metaNode) { show(p, n) }) {
			s.failf("find: %s: no such file or directory.\n", p)
		}
	}
	return nil
}

func (s *shell) tree(targets []string) error {
	var show func(n *metaNode, indent string)
	show = func(n *metaNode, indent string) {
		if !n.directory() {
			fmt.Fprintln(s.out, indent+n.text)
			return
		}
		for _, name := range n.names() {
			fmt.Fprintln(s.out, indent+name+":")
			show(n.open(name), indent+"  ")
		}
	}
	for _, t := range targets {
		if !s.each(t, func(_ []string, n *metaNode) { show(n, "") }) {
			s.failf("tree: %s: No such file or directory.\n", t)
		}
	}
	return nil
}

func (s *shell) ls(targets []string) error {
	type directory struct {
		name  string
		names []string
	}
	var files []string
	var dirs []directory
	for _, t := range orHere(targets) {
		if !s.each(t, func(path []string, n *metaNode) {
			name := "/"
			if len(path) > 0 {
				name = path[len(path)-1]
			}
			if n.directory() {
				dirs = append(dirs, directory{name, n.names()})
			} else {
				files = append(files, name)
			}
		}) {
			s.failf("ls: %s: no such file or directory.\n", t)
		}
	}
	s.columns(files)
	headings := len(files) > 0 || len(dirs) > 1
	for i, d := range dirs {
		if len(d.names) == 0 {
			continue
		}
		if headings {
			if i > 0 || len(files) > 0 {
				fmt.Fprintln(s.out)
			}
			fmt.Fprintln(s.out, d.name+":")
		}
		s.columns(d.names)
	}
	return nil
}

// columns prints names in as many columns as fit on the terminal, down and then across.
func (s *shell) columns(names []string) {
	rows, widths := len(names), []int{0}
	for n := min(s.width/4, len(names)); n > 1; n-- {
		r := (len(names) + n - 1) / n
		w, total := make([]int, (len(names)+r-1)/r), 0
		for i, name := range names {
			w[i/r] = max(w[i/r], len(name)+2)
		}
		for _, x := range w {
			total += x
		}
		if total <= s.width {
			rows, widths = r, w
			break
		}
	}
	for row := range rows {
		var b strings.Builder
		for c, width := range widths {
			if i := row + c*rows; i < len(names) {
				fmt.Fprintf(&b, "%-*s", width, names[i])
			}
		}
		fmt.Fprintln(s.out, strings.TrimRight(b.String(), " "))
	}
}

func (s *shell) help([]string) error {
	fmt.Fprintln(s.out, "Welcome to the Apache Kafka metadata shell.")
	fmt.Fprintln(s.out)
	for _, c := range shellCommands() {
		fmt.Fprintf(s.out, "  %-10s %s\n", c.name, c.about)
	}
	return nil
}

func (s *shell) man(args []string) error {
	for _, c := range shellCommands() {
		if c.name == args[0] {
			fmt.Fprintf(s.out, "%s: %s\n", c.name, c.about)
			return nil
		}
	}
	s.failf("man: unknown command %s. Type help to get a list of commands.\n", args[0])
	return nil
}

func (s *shell) printHistory(args []string) error {
	n := len(s.history)
	if len(args) > 0 {
		var err error
		if n, err = strconv.Atoi(args[0]); err != nil {
			return fmt.Errorf("history: %q is not a number", args[0])
		}
	}
	for i := max(len(s.history)-max(n, 0), 0); i < len(s.history); i++ {
		fmt.Fprintf(s.out, "% 5d  %s\n", i, s.history[i])
	}
	return nil
}

// complete extends the last word of a line to the longest common prefix of all matching names.
func (s *shell) complete(line string) string {
	at := strings.LastIndexByte(line, ' ') + 1
	word := line[at:]
	var names []string
	dir := ""
	if at == 0 {
		for _, c := range shellCommands() {
			names = append(names, c.name+" ")
		}
	} else {
		dir = word[:strings.LastIndexByte(word, '/')+1]
		of := s.root
		for _, name := range s.parts(dir) {
			of = of.open(name)
			if of == nil || !of.directory() {
				return line
			}
		}
		for _, name := range of.names() {
			if n := of.open(name); n.directory() {
				name += "/"
			}
			names = append(names, name)
		}
	}
	rest := word[len(dir):]
	names = slices.DeleteFunc(names, func(n string) bool { return !strings.HasPrefix(n, rest) })
	if len(names) == 0 {
		return line
	}
	common := names[0]
	for _, n := range names[1:] {
		for !strings.HasPrefix(n, common) {
			common = common[:len(common)-1]
		}
	}
	return line[:at] + dir + common
}
