package serve

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/mirror"
	"github.com/highwater/highwater/internal/mirror/mirrorloop"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/objstore"
	"github.com/highwater/highwater/internal/observe/agents"
	"github.com/highwater/highwater/internal/security/saslconf"
	"github.com/highwater/highwater/internal/tiered/storeconf"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

const configUsage = `usage: highwater config check [--json] [--strict] [--remote] [--override KEY=VALUE]… FILE…
Explains each FILE, a node's server.properties: the meaning and effect of every key, mistakes and how to fix them, and
what a cluster needs to survive the loss of a machine. With the files of several nodes of one cluster, it also reports
contradictions between them. It validates as a start does, with the stores, the JAAS file and this command's
variables, but starts and changes nothing. An error means that the node won't start.
A FILE may also be MirrorMaker's mm2.properties.
A problem that may not exist on the node's own machine is marked "verify", and doesn't change the exit status.
Exit status: 0 if there are no mistakes, 1 if there are any, 2 if a file cannot be read.

  highwater config check /etc/highwater/server.properties`

// checked is the result of `config check`, as --json prints it.
type checked struct {
	Files      []*config.Report `json:"files"`
	Together   []config.Finding `json:"together"`
	Errors     int              `json:"errors"`
	Mistakes   int              `json:"mistakes"`
	Advice     int              `json:"advice"` // includes the checklist items that don't hold
	Unverified int              `json:"unverified,omitempty"`

	AgentPorts map[string][]agents.Summary `json:"agentPorts,omitempty"` // by file
	Budgets    map[string]*budgets         `json:"budgets,omitempty"`    // by file
	StoreWorks []string                    `json:"storeWorks,omitempty"` // the files that passed --remote

	StoreAccess map[string]*objstore.Access `json:"storeAccess,omitempty"` // by file, with --remote
}

// RunConfig implements `highwater config`, which has only one command, check.
func RunConfig(e *tool.Env) int {
	o := tool.NewCommandLine(e)
	err := o.Dispatch(configUsage, tool.Command{Name: "check", Summary: "explain every key, and find mistakes", Run: func() error { return tool.Exit(checkConfig(o)) }})
	if status, ok := errors.AsType[tool.Exit](err); ok {
		return int(status)
	}
	e.Errorf("highwater config: %v\n\n%s", err, configUsage)
	return 2
}

func checkConfig(o *tool.CommandLine) int {
	e := o.Env
	asJSON := o.Flag("json", "Print one JSON object.")
	strict := o.Flag("strict", "Treat advice and the checklist as mistakes.")
	remote := o.Flag("remote", "Test the store of tiered storage: try every call that a broker makes, with small objects that are then deleted.")
	override := o.Value("override", "KEY=VALUE", "Like kafka-server-start's option, applied to every file.")
	err := o.Parse()
	p := o.Parsed
	if err != nil || len(p.Rest) == 0 || o.AsksForHelp() {
		e.Errorf("%s\n", configUsage)
		o.PrintHelp(e.Stderr)
		return 2
	}
	all := checked{Together: []config.Finding{}, AgentPorts: map[string][]agents.Summary{}, Budgets: map[string]*budgets{}, StoreAccess: map[string]*objstore.Access{}}
	for _, name := range p.Rest {
		r, err := all.explainFile(name, p.All(override))
		if err != nil {
			e.Errorf("highwater config check: %v", err)
			return 2
		}
		if p.Has(remote) && all.probeStore(e.Context, r) {
			all.StoreWorks = append(all.StoreWorks, name)
		}
		all.Files = append(all.Files, r)
	}
	if nodes := slices.DeleteFunc(slices.Clone(all.Files), func(r *config.Report) bool { return r.Broker() == nil }); len(nodes) > 1 {
		all.Together = append(all.Together, config.CheckTogether(nodes)...)
		all.Together = append(all.Together, node.CheckSecurityTogether(nodes)...)
		all.Together = append(all.Together, checkTiersTogether(nodes)...)
	}
	all.count()
	if p.Has(asJSON) {
		text, err := json.MarshalIndent(all, "", "  ")
		if err != nil {
			e.Errorf("highwater config check: %v", err)
			return 2
		}
		e.Println(string(text))
	} else {
		all.print(e)
	}
	if all.Errors+all.Mistakes > 0 || (p.Has(strict) && all.Advice > 0) {
		return 1
	}
	return 0
}

func isMirror(r *config.Report) bool { return r.Flows != nil }

// checkJAAS finds syntax errors in JAAS entries that no listener uses. The others are errors.
func checkJAAS(r *config.Report, p *config.Properties) {
	for _, key := range p.Keys() {
		text, _ := p.Get(key)
		reported := slices.ContainsFunc(r.Findings, func(f config.Finding) bool { return strings.Contains(f.Text, key+": line ") })
		if err := saslconf.CheckEntry(text); strings.HasSuffix(key, ".sasl.jaas.config") && text != "" && err != nil && !reported {
			r.Add(config.Finding{Level: config.LevelMistake, Key: key,
				Text: fmt.Sprintf("The value of %s is malformed: %v", key, err), Fix: `Use the form: LoginModule required name="value" …;`})
		}
	}
}

// explainFile explains one file. It only fails if the file can't be read; mistakes in the file
// become findings in the report.
func (c *checked) explainFile(name string, overrides []string) (*config.Report, error) {
	text, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	p, unresolved, err := parseServerConfig(text, overrides)
	if err != nil {
		only := config.Finding{Level: config.LevelError, Text: err.Error(), Fix: "Correct the line."}
		if errors.Is(err, config.ErrUnmarkedUTF16) {
			only.Fix = "" // the text has it
		}
		return &config.Report{File: name, Roles: []string{}, Keys: []config.ReportKey{}, Checklist: []config.CheckItem{}, Findings: []config.Finding{only}}, nil
	}
	var r *config.Report
	if _, ofNode := p.Get("process.roles"); !ofNode && mirror.Describes(p) {
		_, r = mirror.Load(name, p, mirrorloop.Checker{})
	} else {
		r = explainNode(name, p)
		if r.RolesValid() {
			c.Budgets[name] = checkBudgets(r)
		}
		ports, problems := agents.Find(r.Broker(), agents.Variables(name))
		r.Add(problems...)
		for _, port := range ports {
			c.AgentPorts[name] = append(c.AgentPorts[name], port.Summary())
		}
	}
	for _, bad := range unresolved {
		r.Add(config.Finding{Level: config.LevelError, Key: bad.Key, Line: p.Line(bad.Key), Text: bad.Text, Fix: config.FixOf(bad)})
	}
	return r, nil
}

// explainNode takes the steps of a start, up to the first one that changes something.
func explainNode(name string, p *config.Properties) *config.Report {
	kept := tool.KeepKafkaDirs(p)
	r := config.Explain(name, p)
	for _, text := range kept {
		r.Add(config.Finding{Level: config.LevelAdvice, Text: text})
	}
	c := r.Broker()
	node.Check(r, osfs.New(""), func(here bool) (errs []error) {
		if here { // another machine's hosts are neither worth a look-up nor a finding
			errs = checkHosts(c)
		}
		return append(errs, checkLogFile(c.HighwaterServerLogFile()))
	})
	if r.RolesValid() {
		r.Add(checkRights(c)...)
	}
	checkJAAS(r, p)
	checkCatalogRetention(r, p)
	r.Add(storeconf.CheckAccess(c)...)
	r.AddVariables(os.Getenv)
	return r
}

// checkHosts returns an error for each listener whose host is not this machine. It doesn't try the
// ports, because the node or Kafka may be running.
func checkHosts(c *config.Broker) (errs []error) {
	all := slices.Clone(c.Listeners)
	if h, _ := c.HTTP(); h != nil {
		all = append(all, config.Endpoint{Listener: "HTTP", Host: h.Host})
	}
	for _, e := range all {
		l, err := net.Listen(config.ListenNetwork(e.Host, os.Getenv), net.JoinHostPort(e.Host, "0"))
		if err == nil {
			err = l.Close()
		}
		if err != nil {
			errs = append(errs, &node.StartError{Text: fmt.Sprintf("Listener %s: cannot bind the host %s: %v", e.Listener, e.Host, err), Hint: "Use an address of this machine."})
		}
	}
	return errs
}

// checkLogFile returns the error that opening the server's log would have, without creating it.
func checkLogFile(path string) error {
	if path == "" {
		return nil
	}
	at := path
	info, err := os.Stat(at)
	for errors.Is(err, fs.ErrNotExist) && filepath.Dir(at) != at { // the start creates the directories
		at = filepath.Dir(at)
		info, err = os.Stat(at)
	}
	switch {
	case err != nil:
	case at == path && info.IsDir():
		err = &fs.PathError{Op: "open", Path: at, Err: unix.EISDIR}
	default:
		if err = unix.Access(at, unix.W_OK); err == nil {
			return nil
		}
		err = &fs.PathError{Op: "open", Path: at, Err: err}
	}
	return logFileError(err)
}

func (c *checked) count() {
	count := func(findings []config.Finding) {
		for _, f := range findings {
			switch f.Level {
			case config.LevelError:
				c.Errors++
			case config.LevelMistake:
				c.Mistakes++
			case config.LevelUnknown:
				c.Unverified++
			default:
				c.Advice++
			}
		}
	}
	for _, r := range c.Files {
		count(r.Findings)
		for _, i := range r.Checklist {
			if !i.OK {
				c.Advice++
			}
		}
	}
	count(c.Together)
}

func (c *checked) print(e *tool.Env) {
	for i, r := range c.Files {
		if i > 0 {
			e.Println()
		}
		printReport(e, r, c.Budgets[r.File], c.AgentPorts[r.File])
		c.printStore(e, r)
	}
	if len(c.Together) > 0 {
		e.Println("\nThe files together")
		printFindings(e, c.Together)
	}
	if len(c.Files) > 1 || c.Errors+c.Mistakes+c.Unverified+c.Advice > 0 {
		e.Println()
	}
	switch {
	case c.Errors > 0:
		program := "node"
		if isMirror(c.Files[0]) {
			program = "mirror"
		}
		e.Printf("%s, %s, %s: a %s will not start with this configuration.\n", tool.Many(c.Errors, "error"), tool.Many(c.Mistakes, "mistake"), adviceText(c.Advice), program)
	case c.Mistakes > 0:
		e.Printf("%s, %s.\n", tool.Many(c.Mistakes, "mistake"), adviceText(c.Advice))
	case c.Unverified > 0:
		e.Printf("%s could not be verified here, and may keep a node from starting; %s.\n", tool.Many(c.Unverified, "setting"), adviceText(c.Advice))
	case c.Advice > 0:
		e.Printf("No mistakes, %s.\n", adviceText(c.Advice))
	default:
		e.Println("No mistakes.")
	}
}

func adviceText(n int) string {
	if n == 1 {
		return "1 piece of advice"
	}
	return fmt.Sprintf("%d pieces of advice", n)
}

func printReport(e *tool.Env, r *config.Report, limits *budgets, ports []agents.Summary) {
	title, loss := fmt.Sprintf("node %d, %s", r.NodeID, cmp.Or(strings.Join(r.Roles, " and "), "no role")), "machine"
	if isMirror(r) {
		title, loss = strings.Join(append([]string{"a mirror"}, r.Flows...), ", "), "cluster"
	}
	e.Printf("%s: %s\n", r.File, title)
	if len(r.Keys) > 0 {
		e.Println("\nKeys")
	}
	for _, k := range r.Keys {
		e.Printf("  %s=%s\n", k.Key, k.Value)
		var about []string
		if k.Line > 0 {
			about = append(about, fmt.Sprintf("line %d", k.Line))
		} else {
			about = append(about, "overridden")
		}
		switch {
		case k.Why != "" && k.Effect != "unknown":
			about = append(about, k.Effect+": "+k.Why)
		default:
			about = append(about, k.Effect)
		}
		if k.Type != "" {
			switch {
			case k.Value == config.Hidden:
			case k.Default == k.Value:
				about = append(about, "the default")
			case k.Default == "":
				about = append(about, `default ""`)
			default:
				about = append(about, "default "+k.Default)
			}
			if k.Valid != "" {
				about = append(about, "valid "+k.Valid)
			}
			if k.Update != "" && k.Update != "read-only" {
				about = append(about, "dynamic, "+k.Update)
			}
		}
		e.Printf("      %s\n", strings.Join(about, " · "))
		if k.Doc != "" {
			e.Printf("      %s\n", k.Doc)
		}
	}
	if len(r.Variables) > 0 {
		e.Println("\nVariables")
	}
	for _, v := range r.Variables {
		e.Printf("  %s\n      no effect: %s\n", v, v.Why)
	}
	limits.print(e)
	if len(ports) > 0 {
		e.Println("\nPorts of agents")
	}
	for _, p := range ports {
		e.Printf("  %s\n      address=%s tls=%t login=%t policy=%t\n", p.Agent, p.Address, p.TLS, p.Login, p.Policy)
	}
	if len(r.Checklist) > 0 {
		e.Println("\nTo survive the loss of a " + loss)
	}
	for _, i := range r.Checklist {
		mark := "ok "
		if !i.OK {
			mark = "-- "
		}
		e.Printf("  %s %s\n", mark, i.Text)
		if i.Fix != "" {
			e.Printf("      %s\n", i.Fix)
		}
	}
	if len(r.Findings) > 0 {
		e.Println("\nFound")
		printFindings(e, r.Findings)
	}
}

func printFindings(e *tool.Env, findings []config.Finding) {
	for _, f := range findings {
		at := ""
		if f.Line > 0 {
			at = fmt.Sprintf("line %d: ", f.Line)
		}
		e.Printf("  %-8s%s%s\n", f.Level, at, f.Text)
		if f.Fix != "" {
			e.Printf("          %s\n", f.Fix)
		}
	}
}
