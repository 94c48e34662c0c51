package serve

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/highwater/highwater/internal/cli/tool"
)

// RunServerStop implements kafka-server-stop. It sends SIGTERM to the nodes on this machine,
// whether they are Highwater's or Kafka's. --process-role and --node-id select some of them.
func RunServerStop(e *tool.Env) int {
	var o tool.Options
	role := o.Value("process-role", "role", "Stop only nodes whose process.roles is this: broker, controller or broker,controller.")
	id := o.Value("node-id", "id", "Stop only the node whose node.id is this.")
	help := o.Flag("help", "Print usage information.")
	p, err := o.Parse(e.Args)
	if err != nil {
		e.Errorf("%v", err)
		o.PrintHelp(e.Stderr)
		return 1
	}
	if p.Has(help) {
		e.Errorf("This tool stops the nodes that run on this machine.")
		o.PrintHelp(e.Stderr)
		return 1
	}
	wantRole, err := p.Get(role)
	if err != nil {
		e.Errorf("%v", err)
		return 1
	}
	wantID, err := p.Get(id)
	if err != nil {
		e.Errorf("%v", err)
		return 1
	}
	nodes, err := runningNodes("/proc")
	if err != nil {
		e.Errorf("%v", err)
		return 1
	}
	if len(nodes) == 0 {
		e.Failf("No kafka server to stop\n")
		return 1
	}
	hasIgnored := len(p.Rest) > 0 || (p.Has(role) && wantRole == "") || (p.Has(id) && wantID == "")
	if nodes, err = chooseNodes(nodes, wantRole, wantID, hasIgnored); err != nil {
		e.Errorf("%v", err)
		return 1
	}
	status := 0
	for _, n := range nodes {
		if err := syscall.Kill(n.pid, syscall.SIGTERM); err != nil {
			e.Errorf("stop process %d: %v", n.pid, err)
			status = 1
		}
	}
	if len(nodes) == 0 {
		switch {
		case wantID != "":
			e.Failf("No process with node.id %s found\n", wantID)
		default:
			e.Failf("No process with process.roles %s found\n", wantRole)
		}
		return 1
	}
	return status
}

// chooseNodes returns the nodes to stop. Many scripts pass the node's file, which selects nothing.
// Such an ignored argument is only harmless if one node is left.
func chooseNodes(all []runningNode, role, id string, hasIgnored bool) (chosen []runningNode, _ error) {
	for _, n := range all {
		if (role == "" || n.property("process.roles") == role) && (id == "" || n.property("node.id", "broker.id") == id) {
			chosen = append(chosen, n)
		}
	}
	if hasIgnored && len(chosen) > 1 {
		return nil, fmt.Errorf("this would stop %d nodes, because a file's name, another word or an empty value selects none. Name one with --node-id, or give no arguments to stop all", len(chosen))
	}
	return chosen, nil
}

// runningNode is the process of a running node, either Highwater's or Kafka's JVM.
type runningNode struct {
	pid  int
	dir  string
	args []string // the arguments after server-start or kafka.Kafka
}

func runningNodes(proc string) ([]runningNode, error) {
	entries, err := os.ReadDir(proc)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("this system has no %s in which to find the nodes: stop a node with kill PID, which sends the same signal", proc)
	} else if err != nil {
		return nil, fmt.Errorf("list processes: %w", err)
	}
	var out []runningNode
	for _, d := range entries {
		pid, err := strconv.Atoi(d.Name())
		if err != nil || pid == os.Getpid() {
			continue
		}
		raw, err := os.ReadFile(filepath.Join(proc, d.Name(), "cmdline"))
		if err != nil || len(raw) == 0 {
			continue // the process has exited, or belongs to the kernel
		}
		argv := strings.Split(string(bytes.TrimRight(raw, "\x00")), "\x00")
		args, ok := serverArgs(argv)
		if !ok {
			continue
		}
		// Without the working directory, only files with absolute paths can be found.
		dir, _ := os.Readlink(filepath.Join(proc, d.Name(), "cwd"))
		out = append(out, runningNode{pid, dir, args})
	}
	return out, nil
}

// serverArgs returns the arguments of a node's process, or false if argv belongs to another
// program.
func serverArgs(argv []string) ([]string, bool) {
	base := func(s string) string { return strings.TrimSuffix(filepath.Base(s), ".sh") }
	switch {
	case argv[0] == ContainerRun:
		return []string{containerConfig}, true
	case len(argv) > 3 && base(argv[0]) == "highwater" && argv[1] == "container" && argv[2] == "launch":
		return argv[3:], true
	case base(argv[0]) == "kafka-server-start":
		return argv[1:], true
	case len(argv) > 1 && base(argv[0]) == "highwater" && (argv[1] == "dev" || strings.TrimPrefix(base(argv[1]), "kafka-") == "server-start"):
		return argv[2:], true
	case base(argv[0]) == "java" || base(argv[0]) == "kafka-run-class" ||
		(len(argv) > 1 && base(argv[0]) == "highwater" && strings.TrimPrefix(base(argv[1]), "kafka-") == "run-class"):
		for i, a := range argv {
			if a == "kafka.Kafka" {
				return argv[i+1:], true
			}
		}
	}
	return nil, false
}

// property returns one of the node's properties. --override values take precedence over the
// configuration file with which the node was started.
func (n runningNode) property(names ...string) string {
	file := ""
	props := map[string]string{}
	for i := 0; i < len(n.args); i++ {
		switch a := n.args[i]; {
		case a == "--override" && i+1 < len(n.args):
			i++
			if k, v, ok := strings.Cut(n.args[i], "="); ok {
				props[k] = v
			}
		case file == "" && !strings.HasPrefix(a, "-"):
			file = a
		}
	}
	if file != "" {
		if !filepath.IsAbs(file) {
			file = filepath.Join(n.dir, file)
		}
		if f, err := tool.ReadProperties(file); err == nil {
			for _, kv := range f {
				if _, ok := props[kv.Key]; !ok {
					props[kv.Key] = kv.Value
				}
			}
		}
	}
	for _, name := range names {
		if v, ok := props[name]; ok {
			return v
		}
	}
	return ""
}
