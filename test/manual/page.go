package manual

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/highwater/highwater/internal/testkit/tree"
	"github.com/highwater/highwater/internal/testkit/wait"
)

var rewrite = flag.Bool("rewrite", false, "write what the commands print into the manual's pages")

// files guards the pages on disk, because parallel tests may rewrite parts of the same one.
var files sync.Mutex

// Page is a page that a test follows. Its methods take a part of a command's text, and choose the
// first such command that the test hasn't used yet. They end the test if they fail.
type Page struct {
	t       testing.TB
	shell   *Shell
	path    string
	options []Option
	steps   []step
	used    []bool // by step
	heading string // if set, only the steps below it count
}

// Open reads a page, by its path from the top of the tree. The options apply to all its commands.
func (s *Shell) Open(t testing.TB, path string, options ...Option) *Page {
	t.Helper()
	if !filepath.IsAbs(path) {
		path = tree.Path(path)
	}
	files.Lock()
	defer files.Unlock()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	steps := parse(string(text))
	return &Page{t: t, shell: s, path: path, options: options, steps: steps, used: make([]bool, len(steps))}
}

// Section returns the part of the page between a heading and the next one of any level.
func (p *Page) Section(heading string) *Page {
	section := *p
	section.heading = heading
	return &section
}

// Once runs a command, compares its output with the page, and returns the output.
func (p *Page) Once(part string, options ...Option) string {
	p.t.Helper()
	i := p.take(part)
	output, status := p.shell.Run(p.t, p.steps[i].command)
	if err := p.check(i, output, status, options); err != nil {
		p.t.Fatal(err)
	}
	return output
}

// Await repeats a command until it prints what the page shows, and returns the output.
func (p *Page) Await(part string, options ...Option) (output string) {
	p.t.Helper()
	i := p.take(part)
	wait.For(p.t, "the page's output", func() error {
		var status int
		output, status = p.shell.Run(p.t, p.steps[i].command)
		return p.check(i, output, status, options)
	})
	return output
}

// Compare is Once for a command that the test has run itself. The output has the test's names.
func (p *Page) Compare(part, output string, options ...Option) {
	p.t.Helper()
	if err := p.check(p.take(part), translate(output, p.shell.toPage), 0, options); err != nil {
		p.t.Fatal(err)
	}
}

// Done checks that the test has used every command whose output the page shows.
func (p *Page) Done() {
	p.t.Helper()
	for i, s := range p.steps {
		if p.isOpen(i) && s.output != "" {
			p.t.Fatalf("%s:%d: the test has not run: %s", p.path, s.first, s.command)
		}
	}
}

func (p *Page) isOpen(i int) bool {
	return !p.used[i] && (p.heading == "" || p.heading == p.steps[i].heading)
}

func (p *Page) take(part string) int {
	p.t.Helper()
	for i, s := range p.steps {
		if p.isOpen(i) && strings.Contains(s.command, part) {
			p.used[i] = true
			return i
		}
	}
	p.t.Fatalf("%s has no further command with %q in a console block (section %q)", p.path, part, p.heading)
	return 0
}

// check compares the result of step i with the page, or writes it there.
func (p *Page) check(i int, output string, status int, options []Option) error {
	s, e := p.steps[i], expect(p.options, options)
	output = withoutCluster(output, s.output)
	problem := e.unmet(output, status)
	if problem == "" {
		if e.matches(output, s.output) {
			return nil
		}
		if *rewrite {
			return p.write(i, output)
		}
		problem = "the output differs; if it is right, run the test with -rewrite"
	}
	return fmt.Errorf("%s:%d: %s\n$ %s\n%s\nThe page shows:\n%s", p.path, s.first, problem, s.command, output, s.output)
}

func (p *Page) write(i int, output string) error {
	files.Lock()
	defer files.Unlock()
	text, err := os.ReadFile(p.path)
	if err != nil {
		return wait.Final(err)
	}
	steps := parse(string(text)) // earlier writes have moved the lines
	if i >= len(steps) || steps[i].command != p.steps[i].command {
		return wait.Final(fmt.Errorf("the commands of %s have changed during the test", p.path))
	}
	return os.WriteFile(p.path, []byte(steps[i].withOutput(string(text), output)), 0o644)
}

// Block returns a page's first script or file that contains a text.
func Block(t *testing.T, path, part string) string {
	t.Helper()
	page, err := os.ReadFile(tree.Path(path))
	if err != nil {
		t.Fatal(err)
	}
	for i, block := range strings.Split(string(page), "```") {
		language, block, _ := strings.Cut(block, "\n")
		if i%2 == 1 && language != "console" && strings.Contains(block, part) {
			return block
		}
	}
	t.Fatalf("%s has no block with %q", path, part)
	return ""
}
