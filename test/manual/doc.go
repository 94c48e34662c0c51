// Package manual runs the commands of the manual on real processes, and compares what they print
// with the page. Other suites import it if they already have the situation that a page describes.
//
// # In a page
//
// A block marked "console" has commands that begin with "$ ", each followed by its output. The
// block may be indented, as in a list. A command goes on after a line that ends with a backslash,
// and through a here-document. In the output, a line "..." stands for any number of lines, and "…"
// for any text within a line.
//
// # In a test
//
// The test sets the situation up, and names each command by a part of its text:
//
//	sh := manual.NewShell(t)
//	sh.Map("b1.example.com:9092", node.Addr())
//	sh.Prelude = `export HIGHWATER_BOOTSTRAP_SERVER=b1.example.com:9092`
//	page := sh.Open(t, "docs/runbooks/node-down.md")
//	page.Await("doctor", manual.Shows("Nothing listens"), manual.Status(1))
//	page.Once("--alter")
//	page.Await("doctor") // the page's second doctor
//	page.Done()
//
// Await repeats a command until it prints what the page shows. Once is for a command that changes
// something. A test that runs commands in its own way sets Shell.Exec, or calls Page.Compare.
//
// The comparison ignores empty lines, the width of blanks, Kafka's ids of 22 characters, UUIDs,
// dates, times and durations such as 2.5s. Every other word and number must be the same, unless the
// test names it with Vary or VaryColumns. A tool's line "Using cluster" counts only if the page
// shows it.
//
// # Writing the output
//
// Write only the commands into a page, and let the test fill in the rest:
//
//	go test -tags integration ./test/manual -run TestName -rewrite
//
// Output that still matches stays as it is, with its omissions. Other output is replaced in full.
// With -rewrite, only Status and Shows tell Await that the situation has arrived. Read the diff
// before you commit it.
package manual
