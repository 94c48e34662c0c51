package admin

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/java"
)

const aboutClientMetrics = "This tool helps to manipulate and describe client metrics configurations."

// clientMetricsTool is kafka-client-metrics.
type clientMetricsTool struct {
	*tool.CommandLine
	bootstrap, config                *tool.Option
	alter, delete, describe, list    *tool.Option
	name, generate                   *tool.Option
	interval, match, metricsPrefixes *tool.Option

	admin *client.Admin
}

// RunClientMetrics implements kafka-client-metrics.
func RunClientMetrics(e *tool.Env) int {
	t := &clientMetricsTool{CommandLine: tool.NewCommandLine(e)}
	t.bootstrap = t.Value("bootstrap-server", "server to connect to", "REQUIRED: The server to connect to.")
	t.config = t.Value("command-config", "command config property file", "Properties for the AdminClient.")
	t.alter = t.Flag("alter", "Create or change a subscription.").Is(tool.Changes)
	t.delete = t.Flag("delete", "Delete a subscription.").Is(tool.Changes)
	t.describe = t.Flag("describe", "Show one subscription, or all.").Is(tool.Lists)
	t.list = t.Flag("list", "List the names of the subscriptions.").Is(tool.Lists)
	t.name = t.Value("name", "name", "The subscription's name.")
	t.generate = t.Flag("generate-name", "Use a random id as the name.")
	t.interval = t.Value("interval", "push interval", "Milliseconds between a client's pushes. An empty value restores the default.")
	t.match = t.Value("match", "k1=v1,k2=v2", "Regular expressions that select clients by client_id, client_instance_id, client_software_name, "+
		"client_software_version, client_source_address or client_source_port.").Split()
	t.metricsPrefixes = t.Value("metrics", "m1,m2", "Prefixes of the names of metrics, or * for all.").Split()
	return tool.Run(t.run, func(err error) {
		e.Errorf("%s", err.Error())
		tool.PrintTrace(e, err)
	})
}

func (t *clientMetricsTool) run() error {
	if err := t.parseArgs(); err != nil {
		return err
	}
	props, err := t.AdminProps(t.config, "bootstrap.servers", t.bootstrap)
	if err != nil {
		return err
	}
	if t.admin, err = t.Env.NewAdmin(props); err == nil {
		defer t.admin.Close()
		err = client.Cause(t.act())
	}
	if err != nil {
		t.Env.Failf("Error while executing client metrics command : %s\n", err.Error())
		return tool.Exit(1)
	}
	return nil
}

func (t *clientMetricsTool) parseArgs() error {
	if err := t.ParseOrUsage(); err != nil {
		return err
	}
	if err := t.HelpOrVersion(aboutClientMetrics); err != nil {
		return err
	}
	if t.CountGiven(t.alter, t.delete, t.describe, t.list) != 1 {
		return t.Usage("Command must include exactly one action: --alter, --delete, --describe or --list.")
	}
	if !t.Has(t.bootstrap) {
		return client.IllegalArgument("--bootstrap-server must be specified.")
	}
	if err := t.Exclude(t.list, t.name); err != nil {
		return err
	}
	for _, action := range []*tool.Option{t.delete, t.describe, t.list} {
		if err := t.Exclude(action, t.generate, t.interval, t.match, t.metricsPrefixes); err != nil {
			return err
		}
	}
	switch {
	case t.Has(t.alter) && t.CountGiven(t.name, t.generate) != 1:
		return client.IllegalArgument("One of --name or --generate-name must be specified with --alter.")
	case t.Has(t.delete) && !t.Has(t.name):
		return client.IllegalArgument("A client metrics resource name must be specified with --delete.")
	}
	interval, err := t.Get(t.interval)
	if _, bad := java.ParseInt(interval, 32); err == nil && interval != "" && bad != nil {
		return client.IllegalArgument("Invalid interval value. Enter an integer, or leave empty to reset.")
	}
	return err
}

func (t *clientMetricsTool) act() error {
	name, err := t.Get(t.name)
	switch {
	case err != nil:
		return err
	case t.Has(t.alter):
		return t.alterSubscription(name)
	case t.Has(t.delete):
		return t.deleteSubscription(name)
	}
	names, err := configResources(t.admin, kmsg.ConfigResourceTypeClientMetrics)
	switch {
	case err != nil:
		return err
	case t.Has(t.list):
		t.Env.Println(strings.Join(names, "\n"))
		return nil
	case t.Has(t.name) && !slices.Contains(names, name):
		t.Env.Failf("The client metric resource %s doesn't exist and doesn't have dynamic config.\n", name)
		return nil
	case t.Has(t.name):
		names = []string{name}
	}
	for _, name := range names {
		t.Env.Printf("Client metrics configs for %s are:\n", name)
		configs, err := t.configsOf(name)
		if err != nil {
			return err
		}
		for _, key := range java.StringOrder(configNames(configs), 0) {
			t.Env.Printf("  %s=%s\n", key, configs[key].text())
		}
	}
	return nil
}

func (t *clientMetricsTool) configsOf(name string) (resourceConfigs, error) {
	all, err := describeConfigs(t.admin, kmsg.ConfigResourceTypeClientMetrics, []string{name}, false, -1)
	return all[name], err
}

func (t *clientMetricsTool) alterSubscription(name string) error {
	if t.Has(t.generate) {
		name = client.RandomUUID().String()
	}
	change := ConfigChange{Kind: kmsg.ConfigResourceTypeClientMetrics, Name: name}
	add := func(key string, o *tool.Option) {
		if value := strings.Join(t.All(o), ","); value != "" {
			change.Set = append(change.Set, client.Property{Key: key, Value: value})
		} else if t.Has(o) {
			change.Remove = append(change.Remove, key)
		}
	}
	add("interval.ms", t.interval)
	add("match", t.match)
	add("metrics", t.metricsPrefixes)
	for _, p := range change.Set {
		if err := checkConfigSize(p.Key, p.Value); err != nil {
			return err
		}
	}
	if err := AlterConfigs(t.admin, []ConfigChange{change}); err != nil {
		return err
	}
	t.Env.Printf("Altered client metrics config for %s.\n", name)
	return nil
}

func (t *clientMetricsTool) deleteSubscription(name string) error {
	configs, err := t.configsOf(name)
	if err != nil {
		return err
	}
	if err := AlterConfigs(t.admin, []ConfigChange{{Kind: kmsg.ConfigResourceTypeClientMetrics, Name: name, Remove: configNames(configs)}}); err != nil {
		return err
	}
	t.Env.Printf("Deleted client metrics config for %s.\n", name)
	return nil
}
