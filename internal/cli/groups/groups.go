package groups

import (
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
)

// groupsTool implements kafka-groups.
type groupsTool struct {
	*tool.CommandLine
	admin                                                                    *client.Admin
	bootstrap, commandConfig, list, kind, protocol, consumer, share, streams *tool.Option
}

// RunGroups implements kafka-groups.
func RunGroups(e *tool.Env) int {
	g := &groupsTool{CommandLine: tool.NewCommandLine(e)}
	return tool.Run(g.run, func(err error) {
		if g.admin == nil {
			e.Errorf("%s", err.Error())
			tool.PrintTrace(e, err)
			return
		}
		e.Failf("Error while executing groups command : %s\n", err.Error())
	})
}

func (g *groupsTool) run() error {
	g.bootstrap = g.Value("bootstrap-server", "server to connect to", "REQUIRED: The servers to connect to.")
	g.commandConfig = g.Value("command-config", "command config property file", "A file with properties for the AdminClient.")
	g.list = g.Flag("list", "List the groups.").Is(tool.Lists)
	g.kind = g.Value("group-type", "type", "Only groups of this type: classic, consumer, share or streams.")
	g.protocol = g.Value("protocol", "protocol", "Only groups with this protocol type.")
	g.consumer = g.Flag("consumer", "Only groups of consumers, of either type.")
	g.share = g.Flag("share", "Only share groups.")
	g.streams = g.Flag("streams", "Only streams groups.")
	if err := g.ParseOrUsage(); err != nil {
		return err
	}
	const about = "This tool helps to list groups of all types."
	if err := g.HelpOrVersion(about); err != nil {
		return err
	}
	if !g.Has(g.bootstrap) {
		return g.Usage("Missing required option(s) " + g.bootstrap.String())
	}
	if !g.Has(g.list) {
		return g.Usage("Command must include exactly one action: --list.")
	}
	kind, err := g.Get(g.kind)
	if err != nil {
		return err
	}
	if g.Has(g.kind) && !slices.Contains([]string{"classic", "consumer", "share", "streams"}, strings.ToLower(kind)) {
		return client.IllegalArgument("--group-type must be a valid group type.")
	}
	for _, o := range []*tool.Option{g.consumer, g.share, g.streams} {
		others := slices.DeleteFunc([]*tool.Option{g.consumer, g.kind, g.protocol, g.share, g.streams}, func(x *tool.Option) bool { return x == o })
		if err := g.Exclude(o, others...); err != nil {
			return err
		}
	}
	props, err := g.AdminProps(g.commandConfig, "bootstrap.servers", g.bootstrap)
	if err != nil {
		return err
	}
	if g.admin, err = g.Env.NewAdmin(props); err != nil {
		g.Env.Failf("Error while executing groups command : %s\n", err.Error())
		return tool.Exit(1)
	}
	defer g.admin.Close()
	return g.print(strings.ToLower(kind))
}

func (g *groupsTool) print(kind string) error {
	all, err := g.admin.ListGroups(nil, nil)
	if err != nil {
		return err
	}
	protocol, err := g.Get(g.protocol)
	if err != nil {
		return err
	}
	rows := [][3]string{{"GROUP", "TYPE", "PROTOCOL"}}
	for _, x := range all {
		t := strings.ToLower(x.GroupType)
		switch {
		case g.Has(g.kind) && t != kind, g.Has(g.protocol) && x.ProtocolType != protocol:
		case g.Has(g.consumer) && t != "consumer" && x.ProtocolType != "consumer" && x.ProtocolType != "":
		case g.Has(g.share) && t != "share", g.Has(g.streams) && t != "streams":
		default:
			rows = append(rows, [3]string{x.Group, title(x.GroupType), x.ProtocolType})
		}
	}
	width := 20
	for _, r := range rows {
		for _, s := range r {
			width = max(width, tool.Columns(s))
		}
	}
	for i, r := range rows {
		end := " \n" // like Kafka's tool
		if i == 0 {
			end = "\n"
		}
		g.Env.Printf("%-*s %-*s %-*s%s", width, r[0], width, r[1], width, r[2], end)
	}
	return nil
}
