package admin

import (
	"errors"
	"fmt"
	"net"
	"regexp"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/config"
)

// The entity types of kafka-configs.
const (
	entityTopics        = "topics"
	entityClients       = "clients"
	entityUsers         = "users"
	entityBrokers       = "brokers"
	entityBrokerLoggers = "broker-loggers"
	entityIPs           = "ips"
	entityClientMetrics = "client-metrics"
	entityGroups        = "groups"
)

// configsTool implements kafka-configs.
type configsTool struct {
	*tool.CommandLine
	admin *client.Admin

	server, controller, commandConfig     *tool.Option
	alter, describe, all, json            *tool.Option
	entityType, entityName, entityDefault *tool.Option
	add, addFile, del                     *tool.Option
	named                                 []entityOption // --topic, --broker …
	defaults                              []entityOption // --user-defaults …
	// types and names are the selected entities, in Kafka's order. The default entity's name is "".
	types, names []string
	report       configsReport
}

type entityOption struct {
	*tool.Option
	entity string
}

// RunConfigs implements kafka-configs.
func RunConfigs(e *tool.Env) int {
	t := &configsTool{CommandLine: tool.NewCommandLine(e)}
	return tool.Run(t.run, func(err error) {
		var o *tool.OptionError
		var j *client.JavaError
		terse := errors.As(err, &o)
		if errors.As(err, &j) {
			switch j.Class {
			case "java.lang.IllegalArgumentException", "org.apache.kafka.common.errors.InvalidConfigurationException", "org.apache.kafka.common.errors.UnsupportedVersionException":
				terse = true
			}
		}
		e.Failed(err.Error())
		if terse {
			e.Errorf("%s", err.Error())
			return
		}
		e.Errorf("Error while executing config command with args '%s'", strings.Join(e.Args, " "))
		tool.PrintTrace(e, err)
	})
}

func (t *configsTool) options() {
	t.server = t.Value("bootstrap-server", "server to connect to", "The brokers to connect to.")
	t.controller = t.Value("bootstrap-controller", "controller to connect to", "The controllers to connect to.")
	t.commandConfig = t.Value("command-config", "command config property file", "Properties for the AdminClient.")
	t.alter = t.Flag("alter", "Change the entity's configuration.").Is(tool.Changes)
	t.describe = t.Flag("describe", "Show the entity's configuration.").Is(tool.Lists)
	t.all = t.Flag("all", "Show all configs, including static values and defaults.")
	t.json = t.JSONFlag("With --describe: print one JSON object.")
	t.entityType = t.Value("entity-type", "String", "topics, clients, users, brokers, broker-loggers, ips, client-metrics or groups.").Is(tool.EntityType)
	t.entityName = t.Value("entity-name", "String", "Name of the topic, client id, user, broker id, ip, client metrics resource or group.").Is(tool.Entity)
	t.entityDefault = t.Flag("entity-default", "The default entity of clients, users, brokers or ips.")
	t.add = t.Value("add-config", "String", "Configurations to set: k1=v1,k2=[v1,v2],k3=v3. Values that contain commas need brackets. SCRAM credentials of users: SCRAM-SHA-256=[iterations=8192,password=…].")
	t.addFile = t.Value("add-config-file", "String", "A properties file with configurations to set.")
	t.del = t.Value("delete-config", "String", "Configurations to remove, k1,k2.").Split()
	named := func(name, entity, help string) {
		t.named = append(t.named, entityOption{t.Value(name, "String", help), entity})
	}
	named("topic", entityTopics, "The topic's name.")
	named("client", entityClients, "The client's id.")
	named("user", entityUsers, "The user's name.")
	named("broker", entityBrokers, "The broker's id.")
	named("broker-logger", entityBrokerLoggers, "The id of the broker whose loggers are meant.")
	named("ip", entityIPs, "The IP address.")
	named("client-metrics", entityClientMetrics, "The client metrics resource's name.")
	named("group", entityGroups, "The group's id.")
	byDefault := func(name, entity, help string) {
		t.defaults = append(t.defaults, entityOption{t.Flag(name, help), entity})
	}
	byDefault("client-defaults", entityClients, "The defaults of all clients.")
	byDefault("user-defaults", entityUsers, "The defaults of all users.")
	byDefault("broker-defaults", entityBrokers, "The defaults of all brokers.")
	byDefault("ip-defaults", entityIPs, "The defaults of all IPs.")
}

// entities sets types and names from the options.
func (t *configsTool) entities() error {
	t.types = append(t.types, t.All(t.entityType)...)
	names := t.All(t.entityName)
	for _, o := range t.Order {
		switch o {
		case t.entityName:
			t.names = append(t.names, names[0])
			names = names[1:]
		case t.entityDefault:
			t.names = append(t.names, "")
		}
	}
	for _, o := range t.named {
		if t.Has(o.Option) {
			name, err := t.Get(o.Option)
			if err != nil {
				return err
			}
			t.types = append(t.types, o.entity)
			t.names = append(t.names, name)
		}
	}
	for _, o := range t.defaults {
		if t.Has(o.Option) {
			t.types = append(t.types, o.entity)
			t.names = append(t.names, "")
		}
	}
	return nil
}

func (t *configsTool) hasType(types ...string) bool {
	for _, have := range t.types {
		for _, want := range types {
			if have == want {
				return true
			}
		}
	}
	return false
}

func (t *configsTool) check() error {
	if t.Has(t.alter) == t.Has(t.describe) {
		return t.Usage("Command must include exactly one action: --describe, --alter")
	}
	if err := t.Exclude(t.describe, t.alter, t.add, t.del, t.addFile); err != nil {
		return err
	}
	if err := t.Exclude(t.json, t.alter); err != nil {
		return err
	}
	if err := t.entities(); err != nil {
		return err
	}
	seen := map[string]bool{}
	var twice []string
	for _, s := range t.types {
		if seen[s] {
			twice = append(twice, s)
		}
		seen[s] = true
	}
	if len(twice) > 0 {
		return client.IllegalArgument("Duplicate entity type(s) specified: " + strings.Join(twice, ","))
	}
	if !t.Has(t.server) && !t.Has(t.controller) {
		return client.IllegalArgument("Either --bootstrap-server or --bootstrap-controller must be specified.")
	}
	allowed := []string{entityBrokerLoggers, entityTopics, entityClients, entityUsers, entityBrokers, entityIPs, entityClientMetrics, entityGroups}
	for _, s := range t.types {
		ok := false
		for _, a := range allowed {
			ok = ok || a == s
		}
		if !ok {
			return client.IllegalArgument(fmt.Sprintf("Invalid entity type %s, the entity type must be one of %s with a --bootstrap-server or --bootstrap-controller argument", s, strings.Join(allowed, ", ")))
		}
	}
	if len(t.types) == 0 {
		return client.IllegalArgument("At least one entity type must be specified")
	}
	if len(t.types) > 1 && !(len(t.types) == 2 && seen[entityUsers] && seen[entityClients]) {
		return client.IllegalArgument("Only 'users' and 'clients' entity types may be specified together")
	}
	if t.Has(t.entityName) || t.Has(t.entityType) || t.Has(t.entityDefault) {
		for _, o := range append(append([]entityOption(nil), t.named...), t.defaults...) {
			if t.Has(o.Option) {
				return client.IllegalArgument("--entity-{type,name,default} should not be used in conjunction with specific entity flags")
			}
		}
	}
	hasName, hasDefault := false, false
	for _, n := range t.names {
		hasName = hasName || n != ""
		hasDefault = hasDefault || n == ""
	}
	if t.Has(t.server) && t.Has(t.controller) {
		return client.IllegalArgument("Only one of --bootstrap-server or --bootstrap-controller can be specified")
	}
	if hasName && t.hasType(entityBrokers, entityBrokerLoggers) {
		for _, n := range t.names {
			if _, err := strconv.ParseInt(n, 10, 32); n != "" && err != nil {
				return client.IllegalArgument(fmt.Sprintf("The entity name for %s must be a valid integer broker id, but it is: %s", t.types[0], n))
			}
		}
	}
	if hasName && t.hasType(entityIPs) {
		for _, n := range t.names {
			if n != "" && net.ParseIP(n) == nil {
				if _, err := net.DefaultResolver.LookupHost(t.Env.Context, n); err != nil {
					return client.IllegalArgument(fmt.Sprintf("The entity name for %s must be a valid IP or resolvable host, but it is: %s", t.types[0], n))
				}
			}
		}
	}
	list := strings.Join(t.types, ",")
	if t.Has(t.describe) {
		if !t.hasType(entityUsers, entityClients, entityBrokers, entityIPs) && t.Has(t.entityDefault) {
			return client.IllegalArgument("--entity-default must not be specified with --describe of " + list)
		}
		if t.hasType(entityBrokerLoggers) && !hasName {
			return client.IllegalArgument("An entity name must be specified with --describe of " + list)
		}
		return nil
	}
	if t.hasType(entityUsers, entityClients, entityBrokers, entityIPs) {
		if !hasName && !hasDefault {
			return client.IllegalArgument("An entity-name or default entity must be specified with --alter of users, clients, brokers or ips")
		}
	} else if !hasName {
		return client.IllegalArgument("An entity name must be specified with --alter of " + list)
	}
	switch {
	case t.Has(t.add) && t.Has(t.addFile):
		return client.IllegalArgument("Only one of --add-config or --add-config-file must be specified")
	case !t.Has(t.add) && !t.Has(t.addFile) && !t.Has(t.del):
		return client.IllegalArgument("At least one of --add-config, --add-config-file, or --delete-config must be specified with --alter")
	}
	return nil
}

func (t *configsTool) run() error {
	t.options()
	if err := t.ParseOrHelp("This tool helps to manipulate and describe entity config for a topic, client, user, broker, ip, client-metrics or group"); err != nil {
		return err
	}
	if err := t.check(); err != nil {
		return err
	}
	key, option := "bootstrap.servers", t.server
	if t.Has(t.controller) {
		key, option = "bootstrap.controllers", t.controller
	}
	props, err := t.AdminProps(t.commandConfig, key, option)
	if err != nil {
		return err
	}
	if t.Has(t.alter) && len(t.types) != len(t.names) {
		return client.IllegalArgument("An entity name must be specified for every entity type")
	}
	if t.admin, err = t.Env.NewAdmin(props); err != nil {
		return err
	}
	defer t.admin.Close()
	if t.Has(t.alter) {
		return t.alterConfig()
	}
	return t.describeConfig()
}

var configKeyPattern = regexp.MustCompile(`^[$a-zA-Z0-9._-]*$`)

// toAdd returns the properties given by --add-config or --add-config-file.
func (t *configsTool) toAdd() ([]client.Property, error) {
	var props []client.Property
	if t.Has(t.addFile) {
		path, err := t.Get(t.addFile)
		if err != nil {
			return nil, err
		}
		if props, err = t.Env.ReadChanges(path); err != nil {
			return nil, err
		}
	}
	if t.Has(t.add) {
		text, err := t.Get(t.add)
		if err != nil {
			return nil, err
		}
		for _, pair := range splitOutside(text, ',') {
			kv := splitOutside(pair, '=')
			if len(kv) != 2 {
				return nil, client.IllegalArgument("Invalid entity config: all configs to be added must be in the format \"key=val\" or  \"key=[val1,val2]\" to group values which contain commas.")
			}
			key := strings.TrimSpace(kv[0])
			props = client.SetProperty(props, key, withoutBrackets(key, strings.TrimSpace(kv[1])))
		}
	}
	for _, p := range props {
		if !configKeyPattern.MatchString(p.Key) {
			return nil, client.IllegalArgument("Invalid character found for config key: " + p.Key)
		}
	}
	return props, nil
}

// withoutBrackets removes all brackets from a value, as Kafka's tool does. That would turn the
// expression [^_].* into its opposite, so the unsynced topics lose only a single enclosing pair.
func withoutBrackets(key, value string) string {
	plain := strings.NewReplacer("[", "", "]", "").Replace(value)
	if key == config.UnsyncedTopicsKey && value != "["+plain+"]" {
		return value
	}
	return plain
}

// splitOutside splits s at each sep outside of brackets.
func splitOutside(s string, sep byte) []string {
	var out []string
	start := 0
	for i := 0; i < len(s); i++ {
		if s[i] != sep {
			continue
		}
		if open, shut := strings.IndexByte(s[i:], '['), strings.IndexByte(s[i:], ']'); shut >= 0 && (open < 0 || shut < open) {
			continue
		}
		out = append(out, s[start:i])
		start = i + 1
	}
	return append(out, s[start:])
}
