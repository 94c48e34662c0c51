package cli

import (
	"net"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
)

// readers lists each tool's read-only options and sub-commands.
var readers = map[string][]string{
	"topics":              {"--list", "--describe"},
	"configs":             {"--describe"},
	"client-metrics":      {"--list", "--describe"},
	"consumer-groups":     {"--list", "--describe"},
	"share-groups":        {"--list", "--describe"},
	"streams-groups":      {"--list", "--describe"},
	"acls":                {"--list"},
	"groups":              {"--list"},
	"reassign-partitions": {"--list"},
	"get-offsets":         {"--topic", "--topic-partitions"},
	"log-dirs":            {"--describe"},
	"metadata-quorum":     {"describe"},
	"features":            {"describe"},
	"transactions":        {"list", "describe", "describe-producers"},
	"cluster":             {"cluster-id", "list-endpoints", "api-versions"},
}

// onlyReaders are the tools that never make changes.
var onlyReaders = []string{"isr-changes"}

// writers are the options with which the same tools make changes.
var writers = []string{"--create", "--alter", "--delete", "--delete-offsets", "--reset-offsets", "--execute", "--cancel", "--verify", "--add", "--remove"}

// addBootstrap adds --bootstrap-server=addr to a command line that lacks it, if the command is
// read-only and a broker listens on addr. Otherwise it returns args unchanged, and the tool rejects
// them as Kafka's does.
func addBootstrap(e *tool.Env, tool string, args []string, addr string) []string {
	reads := slices.Contains(onlyReaders, tool)
	for _, a := range args {
		if len(a) > 2 && a[0] == '-' && a[1] != '-' && tool != "cluster" {
			a = "-" + a // Kafka's tools also accept long options with a single dash
		}
		option, _, _ := strings.Cut(a, "=")
		switch {
		case strings.HasPrefix(option, "--bootstrap"), strings.HasPrefix(option, "--broker-list") && tool != "log-dirs", option == "--zookeeper", option == "--help", option == "--version", option == "-h", slices.Contains(writers, option),
			tool == "cluster" && (strings.HasPrefix(a, "-b") || strings.HasPrefix(a, "-C")):
			return args
		}
		reads = reads || slices.Contains(readers[tool], option)
	}
	if !reads {
		return args
	}
	c, err := net.DialTimeout("tcp", addr, time.Second)
	if err != nil {
		return args
	}
	c.Close()
	e.Errorf("--bootstrap-server is missing; using %s", addr)
	if tool == "cluster" { // the option belongs to its sub-commands, not to the tool itself
		return append(slices.Clone(args), "--bootstrap-server", addr)
	}
	return append([]string{"--bootstrap-server", addr}, args...)
}
