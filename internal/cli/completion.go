package cli

import (
	"context"
	"embed"
	"strings"

	"github.com/highwater/highwater/internal/cli/tool"
)

// The scripts know only the programs' names. At each Tab they call
//
//	highwater completion --words PROGRAM WORD… PREFIX
//
// which prints one line for each way to complete PREFIX: the word, a tab and its description. If
// there are no lines, the shell completes file names. Installed scripts may be older than the
// binary, so this format must stay as it is.
//
//go:embed shells
var shells embed.FS

// runCompletion implements highwater completion.
func runCompletion(e *tool.Env) int {
	if len(e.Args) > 2 && e.Args[0] == "--words" {
		words := e.Args[1:]
		prefix := words[len(words)-1]
		for _, c := range candidates(e.Context, words[:len(words)-1], strings.HasPrefix(prefix, "-")) {
			if strings.HasPrefix(c.word, prefix) {
				e.Printf("%s\t%s\n", c.word, firstSentence(c.about))
			}
		}
		return 0
	}
	p := &tool.ArgParser{Prog: "highwater completion", Description: "Prints a script with which a shell completes tools and their options, also under Kafka's names."}
	p.Sub("bash", "Add to ~/.bashrc: source <(highwater completion bash)")
	p.Sub("zsh", "Add to ~/.zshrc, after compinit: source <(highwater completion zsh)")
	p.Sub("fish", "Add to ~/.config/fish/config.fish: highwater completion fish | source")
	n, err := p.Parse(e, e.Args)
	if err != nil {
		return tool.HandleError(e.Stderr, err)
	}
	script, err := shells.ReadFile("shells/completion." + n.Command)
	if err != nil {
		e.Errorf("highwater completion: %v", err)
		return 1
	}
	programs := []string{"highwater"}
	for _, t := range tools() {
		if !t.Own {
			programs = append(programs, t.program(), t.program()+".sh")
		}
	}
	e.Printf("%s", strings.ReplaceAll(string(script), "@PROGRAMS@", strings.Join(programs, " ")))
	return 0
}

// candidate is a word that may come next in a command line.
type candidate struct{ word, about string }

// candidates returns the words that may follow a program's name and some arguments. dash says
// whether the next word begins with a dash.
func candidates(ctx context.Context, words []string, dash bool) (out []candidate) {
	t, args := byProgram(words[0]), words[1:]
	if t == nil {
		if len(args) > 0 && args[0] == "help" {
			args = args[1:]
		}
		if len(args) == 0 {
			for _, t := range tools() {
				out = append(out, candidate{t.Name, t.Summary})
			}
			return out
		}
		t, args = lookup(args[0]), args[1:]
		if t == nil {
			return nil
		}
	}
	line, u := read(t.usage(), args)
	if o := line.Awaits; o != nil {
		for _, c := range o.Choices {
			out = append(out, candidate{word: c})
		}
		for _, name := range clusterNames(ctx, t, defaultsFor(isNative(t, words)), line) {
			out = append(out, candidate{word: name})
		}
		return out
	}
	if !dash {
		for _, c := range u.Commands {
			out = append(out, candidate{c.Name, c.About})
		}
		return out
	}
	for _, o := range u.Options {
		for _, name := range o.Names {
			out = append(out, candidate{name, o.Help})
		}
	}
	return out
}

// firstSentence shortens a help text to a description in a shell's menu.
func firstSentence(text string) string {
	text, _, _ = strings.Cut(strings.Join(strings.Fields(text), " "), ". ")
	return strings.TrimSuffix(text, ".")
}
