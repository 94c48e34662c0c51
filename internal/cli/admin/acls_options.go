package admin

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/security/auth"
)

// aclOptions is the command line of kafka-acls.
type aclOptions struct {
	*tool.CommandLine
	server, controller, commandConfig, add, remove, list, force, json *tool.Option
	topic, group, cluster, transactionalID, token, user, patternType  *tool.Option
	allow, allowHost, deny, denyHost, principal                       *tool.Option
	operation, producer, consumer, idempotent                         *tool.Option
}

func (o *aclOptions) define() {
	o.server = o.Value("bootstrap-server", "server to connect to", "The brokers to connect to.")
	o.controller = o.Value("bootstrap-controller", "controller to connect to", "The controllers to connect to.")
	o.commandConfig = o.Optional("command-config", "file", "A file with properties for the AdminClient.")
	o.add = o.Flag("add", "Add ACLs.").Is(tool.Changes)
	o.remove = o.Flag("remove", "Remove ACLs. Without a principal, remove all ACLs of the resources.").Is(tool.Changes)
	o.list = o.Flag("list", "List the ACLs of the given resources, or all ACLs.").Is(tool.Lists)
	o.json = o.JSONFlag("With --list: print one JSON object.")
	o.force = o.Flag("force", "Don't ask before removing ACLs.")
	o.topic = o.Value("topic", "topic", "A topic as the resource; '*' means all.")
	o.group = o.Value("group", "group", "A group as the resource; '*' means all.")
	o.cluster = o.Flag("cluster", "The cluster as the resource.")
	o.transactionalID = o.Value("transactional-id", "id", "A transactional ID as the resource; '*' means all.")
	o.token = o.Value("delegation-token", "id", "A delegation token as the resource; '*' means all.")
	o.user = o.Value("user-principal", "principal", "A user as the resource, for CreateTokens and DescribeTokens.")
	o.patternType = o.Value("resource-pattern-type", "ANY|MATCH|LITERAL|PREFIXED", "Whether resource names are LITERAL or PREFIXED. "+
		"With --list and --remove, ANY selects both, and MATCH selects every ACL that applies to the resource, including wildcards.").Default("LITERAL")
	o.allow = o.Value("allow-principal", "principal", "A principal to allow, such as User:alice; 'User:*' means all.")
	o.allowHost = o.Value("allow-host", "host", "An address or CIDR range for --allow-principal.").Default("*")
	o.deny = o.Value("deny-principal", "principal", "A principal to deny. This overrides every ACL that allows it.")
	o.denyHost = o.Value("deny-host", "host", "An address or CIDR range for --deny-principal.").Default("*")
	o.principal = o.Optional("principal", "principal", "List only the ACLs of this principal.")
	o.operation = o.Value("operation", "operation", "Read, Write, Create, Delete, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, "+
		"IdempotentWrite, CreateTokens, DescribeTokens, TwoPhaseCommit or All.").Default("All")
	o.producer = o.Flag("producer", "Write, Describe and Create on the topics; Write and Describe on the transactional IDs.")
	o.consumer = o.Flag("consumer", "Read and Describe on the topics; Read on the groups.")
	o.idempotent = o.Flag("idempotent", "With --producer: also IdempotentWrite on the cluster.")
}

func (o *aclOptions) check() error {
	if err := o.ParseOrUsage(); err != nil {
		return err
	}
	if err := o.HelpOrVersion("This tool helps to manage acls on kafka."); err != nil {
		return err
	}
	has := o.Has
	switch {
	case has(o.server) && has(o.controller):
		return o.Usage("Only one of --bootstrap-server or --bootstrap-controller must be specified")
	case !has(o.server) && !has(o.controller):
		return o.Usage("One of --bootstrap-server or --bootstrap-controller must be specified")
	case o.CountGiven(o.add, o.remove, o.list) != 1:
		return o.Usage("Command must include exactly one action: --list, --add, --remove. ")
	}
	if err := o.Exclude(o.list, o.producer, o.consumer, o.allowHost, o.allow, o.denyHost, o.deny); err != nil {
		return err
	}
	if err := o.Exclude(o.json, o.add, o.remove); err != nil {
		return err
	}
	for _, role := range []*tool.Option{o.producer, o.consumer} {
		if err := o.Exclude(role, o.operation, o.deny, o.denyHost); err != nil {
			return err
		}
	}
	switch {
	case has(o.principal) && !has(o.list):
		return o.Usage("The --principal option is only available if --list is set")
	case has(o.producer) && !has(o.topic):
		return o.Usage("With --producer you must specify a --topic")
	case has(o.idempotent) && !has(o.producer):
		return o.Usage("The --idempotent option is only available if --producer is set")
	case has(o.consumer) && (o.CountGiven(o.topic, o.group) < 2 || (!has(o.producer) && o.CountGiven(o.cluster, o.transactionalID) > 0)):
		return o.Usage("With --consumer you must specify a --topic and a --group and no --cluster or --transactional-id option should be specified.")
	}
	return o.checkIgnored()
}

// checkIgnored refuses the options that Kafka's tool ignores. Without a principal, --remove takes
// all ACLs of a resource, whatever else the command line says.
func (o *aclOptions) checkIgnored() error {
	if (o.Has(o.add) && o.CountGiven(o.allow, o.deny) == 0) || o.Has(o.list) {
		return nil // the first gets Kafka's error later
	}
	needs := [][]*tool.Option{
		{o.allowHost, o.allow}, {o.denyHost, o.deny}, {o.operation, o.allow, o.deny}, {o.producer, o.allow}, {o.consumer, o.allow},
	}
	for _, n := range needs {
		if err := o.Needs(n[0], n[1:]...); err != nil {
			return err
		}
	}
	return nil
}

// resources returns the resource patterns on the command line.
func (o *aclOptions) resources() (out []aclResource, err error) {
	text, err := o.Get(o.patternType)
	if err != nil {
		return nil, err
	}
	pattern, err := kmsg.ParseACLResourcePatternType(text)
	if err != nil {
		return nil, &tool.OptionError{Class: "OptionArgumentConversionException", Text: fmt.Sprintf("Cannot parse argument '%s' of option resource-pattern-type", text)}
	}
	literal := pattern == kmsg.ACLResourcePatternTypeLiteral
	if o.Has(o.add) && !literal && pattern != kmsg.ACLResourcePatternTypePrefixed {
		return nil, o.Usage(fmt.Sprintf("A '--resource-pattern-type' value of '%v' is not valid when adding acls.", pattern))
	}
	collect := func(option *tool.Option, kind kmsg.ACLResourceType) {
		for _, name := range o.All(option) {
			if option != o.transactionalID { // as in Kafka
				name = strings.TrimSpace(name)
			}
			out = appendNew(out, aclResource{kind, name, pattern})
		}
	}
	collect(o.topic, kmsg.ACLResourceTypeTopic)
	collect(o.group, kmsg.ACLResourceTypeGroup)
	collect(o.transactionalID, kmsg.ACLResourceTypeTransactionalId)
	collect(o.token, kmsg.ACLResourceTypeDelegationToken)
	collect(o.user, kmsg.ACLResourceTypeUser)
	switch {
	case (o.Has(o.cluster) && literal) || o.Has(o.idempotent):
		out = append(out, aclResource{kmsg.ACLResourceTypeCluster, auth.ClusterName, kmsg.ACLResourcePatternTypeLiteral})
	case o.Has(o.cluster) && !o.Has(o.list) && len(out) > 0:
		return nil, o.Usage(fmt.Sprintf("Option \"%s\" would be ignored with the pattern type %v. Change the cluster's ACLs with a command of their own.", o.cluster, pattern))
	}
	return out, nil
}

// operationsOf lists the operations that exist for each resource type, and those that --producer
// and --consumer stand for.
var operationsOf = map[kmsg.ACLResourceType]struct{ valid, producer, consumer string }{
	kmsg.ACLResourceTypeTopic:           {"DELETE ALL WRITE DESCRIBE READ ALTER ALTER_CONFIGS CREATE DESCRIBE_CONFIGS", "WRITE DESCRIBE CREATE", "READ DESCRIBE"},
	kmsg.ACLResourceTypeGroup:           {"DELETE ALL DESCRIBE READ ALTER_CONFIGS DESCRIBE_CONFIGS", "", "READ"},
	kmsg.ACLResourceTypeCluster:         {"ALL DESCRIBE ALTER ALTER_CONFIGS CREATE DESCRIBE_CONFIGS CLUSTER_ACTION IDEMPOTENT_WRITE", "IDEMPOTENT_WRITE", ""},
	kmsg.ACLResourceTypeTransactionalId: {"ALL WRITE DESCRIBE TWO_PHASE_COMMIT", "WRITE DESCRIBE", ""},
	kmsg.ACLResourceTypeDelegationToken: {"ALL DESCRIBE", "", ""},
	kmsg.ACLResourceTypeUser:            {"ALL CREATE_TOKENS DESCRIBE_TOKENS", "", ""},
}

// operations returns the names of the operations that the command line gives for a resource type.
func (o *aclOptions) operations(kind kmsg.ACLResourceType) (names []string) {
	if o.CountGiven(o.producer, o.consumer) == 0 {
		return o.All(o.operation)
	}
	if o.Has(o.producer) && (kind != kmsg.ACLResourceTypeCluster || o.Has(o.idempotent)) {
		names = strings.Fields(operationsOf[kind].producer)
	}
	if o.Has(o.consumer) {
		names = append(names, strings.Fields(operationsOf[kind].consumer)...)
	}
	return names
}

// entries returns every combination of the principals, hosts and operations for a resource type.
func (o *aclOptions) entries(kind kmsg.ACLResourceType) (out []aclEntry, err error) {
	for _, side := range []struct {
		principals, hosts *tool.Option
		permission        kmsg.ACLPermissionType
	}{{o.allow, o.allowHost, kmsg.ACLPermissionTypeAllow}, {o.deny, o.denyHost, kmsg.ACLPermissionTypeDeny}} {
		principals, err := principalsOf(o.CommandLine, side.principals)
		if err != nil {
			return nil, err
		}
		for _, principal := range principals {
			for _, host := range o.All(side.hosts) {
				for _, name := range o.operations(kind) {
					out = appendNew(out, aclEntry{principal, strings.TrimSpace(host), parseOperation(name), side.permission})
				}
			}
		}
	}
	valid := strings.Fields(operationsOf[kind].valid)
	for _, e := range out {
		if !slices.Contains(valid, auth.OperationName(e.operation)) {
			return nil, o.Usage(fmt.Sprintf("ResourceType %v only supports operations [%s]", kind, strings.Join(valid, ", ")))
		}
	}
	return out, nil
}

// parseOperation ignores case and underscores.
func parseOperation(name string) kmsg.ACLOperation {
	name = strings.ReplaceAll(strings.TrimSpace(name), "_", "")
	for op := range auth.TwoPhaseCommit + 1 {
		if strings.EqualFold(name, strings.ReplaceAll(auth.OperationName(op), "_", "")) {
			return op
		}
	}
	return kmsg.ACLOperationUnknown
}

// principalsOf returns the values of an option, which must have the form type:name.
func principalsOf(a *tool.CommandLine, o *tool.Option) (out []string, err error) {
	for _, p := range a.All(o) {
		p = strings.TrimSpace(p)
		if !strings.Contains(p, ":") {
			return nil, client.IllegalArgument("expected a string in format principalType:principalName but got " + p)
		}
		out = appendNew(out, p)
	}
	return out, nil
}

// appendNew appends x unless the list already contains it.
func appendNew[T comparable](list []T, x T) []T {
	if slices.Contains(list, x) {
		return list
	}
	return append(list, x)
}
