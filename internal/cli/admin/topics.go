package admin

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
)

// topicsTool implements kafka-topics.
type topicsTool struct {
	*tool.CommandLine
	admin *client.Admin

	json                                                         *tool.Option
	bootstrap, commandConfig                                     *tool.Option
	list, create, delete, alter, describe                        *tool.Option
	topic, topicID, config, deleteConfig                         *tool.Option
	partitions, factor, assignment                               *tool.Option
	underReplicated, unavailable, underMinISR, atMinISR          *tool.Option
	overrides, ifExists, ifNotExists, excludeInternal, sizeLimit *tool.Option
}

const collisionWarning = "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could collide. To avoid issues it is best to use either, but not both."

// RunTopics implements kafka-topics.
func RunTopics(e *tool.Env) int {
	t := &topicsTool{CommandLine: tool.NewCommandLine(e)}
	// Like Kafka, print errors with a stack trace to standard error until the AdminClient has been
	// created, and to standard output after that.
	return tool.Run(t.run, func(err error) {
		if t.admin != nil {
			e.Failf("Error while executing topic command : %s\n", client.Cause(err).Error())
			if strings.HasPrefix(client.Cause(err).Error(), "Excessively large number of") {
				e.Hint = "One request can create at most 10000 partitions. Add more in steps, with --alter."
			}
			return
		}
		e.Failed(err.Error())
		e.Errorf("%s", err.Error())
		tool.PrintCauses(e, err)
	})
}

func (t *topicsTool) run() error {
	t.options()
	if err := t.Parse(); err != nil {
		return err
	}
	if err := t.check(); err != nil {
		return err
	}
	props, err := t.AdminProps(t.commandConfig, "bootstrap.servers", t.bootstrap)
	if err != nil {
		return err
	}
	a, err := t.Env.NewAdmin(props)
	if err != nil {
		return err
	}
	t.admin = a
	defer a.Close()
	switch {
	case t.Has(t.create):
		return t.createTopic()
	case t.Has(t.alter):
		return t.alterTopic()
	case t.Has(t.list):
		return t.listTopics()
	case t.Has(t.describe):
		return t.describeTopic()
	default:
		return t.deleteTopic()
	}
}

func (t *topicsTool) options() {
	t.bootstrap = t.Value("bootstrap-server", "server to connect to", "REQUIRED: The servers to connect to, as a comma-separated list of host:port.")
	t.commandConfig = t.Value("command-config", "property file", "Properties for the AdminClient.")
	t.list = t.Flag("list", "List topics.").Is(tool.Lists)
	t.create = t.Flag("create", "Create a topic.").Is(tool.Changes)
	t.delete = t.Flag("delete", "Delete topics.").Is(tool.Changes)
	t.alter = t.Flag("alter", "Change the number of partitions, and assign replicas to the new ones.").Is(tool.Changes)
	t.describe = t.Flag("describe", "Show topics in detail.").Is(tool.Lists)
	t.topic = t.Value("topic", "topic", "The topic to create, alter, describe or delete. All actions except --create also accept a regular expression in double quotes.")
	t.topicID = t.Value("topic-id", "topic-id", "The id of the topic to describe.")
	t.config = t.Value("config", "name=value", "A configuration of the topic to create. Can be repeated.")
	t.deleteConfig = t.Value("delete-config", "name", "No longer supported: use kafka-configs.")
	t.partitions = t.Value("partitions", "# of partitions", "Number of partitions of the topic to create or alter. More partitions change the partitions of keys. Default at creation: the cluster's.")
	t.factor = t.Value("replication-factor", "replication factor", "Replicas of each partition of the topic to create. Default: the cluster's.")
	t.assignment = t.Value("replica-assignment", "broker1:broker2,broker3:broker4,…", "The replicas of each partition: broker ids separated by colons, starting with the preferred leader; partitions separated by commas.")
	t.underReplicated = t.Flag("under-replicated-partitions", "When describing, show only partitions with replicas that are not in sync.")
	t.unavailable = t.Flag("unavailable-partitions", "When describing, show only partitions whose leader is not available.")
	t.underMinISR = t.Flag("under-min-isr-partitions", "When describing, show only partitions with fewer in-sync replicas than min.insync.replicas.")
	t.atMinISR = t.Flag("at-min-isr-partitions", "When describing, show only partitions with exactly min.insync.replicas in-sync replicas.")
	t.overrides = t.Flag("topics-with-overrides", "When describing, show only topics that override configurations.")
	t.ifExists = t.Flag("if-exists", "Only alter, delete or describe the topic if it exists.")
	t.ifNotExists = t.Flag("if-not-exists", "Only create the topic if it doesn't exist.")
	t.excludeInternal = t.Flag("exclude-internal", "When listing or describing, omit internal topics.")
	t.json = t.JSONFlag("With --list or --describe: print one JSON object.")
	t.sizeLimit = t.Value("partition-size-limit-per-response", "maximum number of partitions per response", "The maximum number of partitions per response.")
}

// check performs the checks that Kafka's tool makes before it connects to a broker.
func (t *topicsTool) check() error {
	if t.IsEmpty() {
		return t.Usage("Create, delete, describe, or change a topic.")
	}
	if err := t.HelpOrVersion("This tool helps to create, delete, describe, or change a topic."); err != nil {
		return err
	}
	n := 0
	for _, o := range []*tool.Option{t.create, t.list, t.alter, t.describe, t.delete} {
		if t.Has(o) {
			n++
		}
	}
	if n != 1 {
		return t.Usage("Command must include exactly one action: --list, --describe, --create, --alter or --delete")
	}
	if t.Has(t.deleteConfig) {
		t.Env.Errorf("delete-config option is no longer supported and deprecated since version 4.0. The config will be fully removed in future releases.")
	}
	if !t.Has(t.bootstrap) {
		return client.IllegalArgument("--bootstrap-server must be specified")
	}
	if t.Has(t.describe) && t.Has(t.ifExists) {
		if !t.Has(t.topic) && !t.Has(t.topicID) {
			return t.Usage("--topic or --topic-id is required to describe a topic")
		}
		if t.Has(t.topic) && t.Has(t.topicID) {
			t.Env.Warnf("Only topic id will be used when both --topic and --topic-id are specified and topicId is not Uuid.ZERO_UUID\n")
		}
	}
	if !t.Has(t.list) && !t.Has(t.describe) {
		if err := t.Require(t.topic); err != nil {
			return err
		}
	}
	if t.Has(t.alter) {
		const noFactor = "--alter can't change the replication factor. For that, run: highwater balance --topic TOPIC --replication-factor N"
		if t.Has(t.factor) && t.Env.Native {
			t.Env.FailLine(noFactor)
			return tool.Exit(1)
		} else if t.Has(t.factor) {
			t.Env.Hint = noFactor
		}
		if t.Has(t.config) {
			return t.Usage(fmt.Sprintf("Option combination \"[%s, %s]\" can't be used with option \"%s\" (To alter topic configurations, the kafka-configs tool can be used.)", t.bootstrap, t.config, t.alter))
		}
		if err := t.Require(t.partitions); err != nil {
			return err
		}
	}
	all := []*tool.Option{t.alter, t.create, t.describe, t.list, t.delete}
	filters := []*tool.Option{t.underReplicated, t.underMinISR, t.atMinISR, t.unavailable}
	except := func(list []*tool.Option, keep ...*tool.Option) []*tool.Option {
		var out []*tool.Option
		for _, o := range list {
			skip := false
			for _, k := range keep {
				skip = skip || o == k
			}
			if !skip {
				out = append(out, o)
			}
		}
		return out
	}
	checks := []struct {
		used   *tool.Option
		others []*tool.Option
	}{
		{t.config, except(all, t.alter, t.create)},
		{t.partitions, except(all, t.alter, t.create)},
		{t.factor, except(all, t.create)},
		{t.assignment, except(all, t.create, t.alter)},
		{t.underReplicated, append(except(all, t.describe), t.overrides)},
		{t.underMinISR, append(except(all, t.describe), t.overrides)},
		{t.atMinISR, append(except(all, t.describe), t.overrides)},
		{t.unavailable, append(except(all, t.describe), t.overrides)},
		{t.overrides, append(except(all, t.describe), filters...)},
		{t.ifExists, except(all, t.alter, t.delete, t.describe)},
		{t.ifNotExists, except(all, t.create)},
		{t.excludeInternal, except(all, t.list, t.describe)},
		{t.json, except(all, t.list, t.describe)},
		// Kafka's tool ignores these two, and so may delete or change what wasn't meant.
		{t.topicID, except(all, t.describe)},
		{t.deleteConfig, []*tool.Option{t.alter, t.delete}},
	}
	for _, c := range checks {
		if c.used == t.assignment && t.Has(t.create) {
			if err := t.Exclude(t.assignment, t.partitions, t.factor); err != nil {
				return err
			}
		}
		if err := t.Exclude(c.used, c.others...); err != nil {
			return err
		}
	}
	return nil
}

// replicaAssignment parses a value such as 1:2:3,2:3:1.
func replicaAssignment(s string) ([][]int32, error) {
	var out [][]int32
	for i, part := range strings.Split(s, ",") {
		var replicas []int32
		seen := map[int32]bool{}
		var twice []string
		for _, r := range strings.Split(part, ":") {
			r = strings.TrimSpace(r)
			n, err := strconv.ParseInt(r, 10, 32)
			if err != nil {
				return nil, &client.JavaError{Class: "java.lang.NumberFormatException", Text: fmt.Sprintf("For input string: \"%s\"", r)}
			}
			if seen[int32(n)] {
				twice = append(twice, strconv.FormatInt(n, 10))
			}
			seen[int32(n)] = true
			replicas = append(replicas, int32(n))
		}
		if len(twice) > 0 {
			return nil, &client.JavaError{Class: "org.apache.kafka.tools.AdminCommandFailedException", Text: "Partition replica lists may not contain duplicate entries: " + strings.Join(twice, ",")}
		}
		if i > 0 && len(replicas) != len(out[0]) {
			return nil, &client.JavaError{Class: "org.apache.kafka.tools.AdminOperationException", Text: fmt.Sprintf("Partition %d has different replication factor: [%s]", i, tool.JoinInts(replicas, ", "))}
		}
		out = append(out, replicas)
	}
	return out, nil
}

// assignments returns the value of --replica-assignment, or nil if it isn't given.
func (t *topicsTool) assignments() ([][]int32, error) {
	s, err := t.Get(t.assignment)
	if err != nil || s == "" {
		return nil, err
	}
	return replicaAssignment(s)
}

func (t *topicsTool) createTopic() error {
	name, err := t.Get(t.topic)
	if err != nil {
		return err
	}
	partitions, hasPartitions, err := t.Int(t.partitions)
	if err != nil {
		return err
	}
	factor, hasFactor, err := t.Int(t.factor)
	if err != nil {
		return err
	}
	assigned, err := t.assignments()
	if err != nil {
		return err
	}
	var configs []kmsg.CreateTopicsRequestTopicConfig
	for _, c := range t.All(t.config) {
		// Java's split drops trailing empty strings: "a=" has one part, "a=b=c" has three.
		parts := strings.Split(strings.TrimRight(c, "="), "=")
		if len(parts) != 2 {
			return client.IllegalArgument("requirement failed: Invalid topic config: all configs to be added must be in the format \"key=val\".")
		}
		rc := kmsg.NewCreateTopicsRequestTopicConfig()
		rc.Name, rc.Value = strings.TrimSpace(parts[0]), kmsg.StringPtr(strings.TrimSpace(parts[1]))
		if err := checkConfigSize(rc.Name, *rc.Value); err != nil {
			return err
		}
		configs = append(configs, rc)
	}
	if strings.ContainsAny(name, "._") {
		t.Env.Warnf("%s\n", collisionWarning)
	}
	if hasFactor && (factor < 1 || factor > 32767) {
		return client.IllegalArgument("The replication factor must be between 1 and 32767 inclusive")
	}
	if hasPartitions && partitions < 1 {
		return client.IllegalArgument("The partitions must be greater than 0")
	}
	if name == "" {
		return client.Exception("InvalidTopicException", "The given topic name '' cannot be represented in a request.")
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = t.admin.RequestTimeoutMillis()
	rt := kmsg.NewCreateTopicsRequestTopic()
	rt.Topic, rt.NumPartitions, rt.ReplicationFactor, rt.Configs = name, -1, -1, configs
	if hasPartitions {
		rt.NumPartitions = int32(partitions)
	}
	if hasFactor {
		rt.ReplicationFactor = int16(factor)
	}
	for i, replicas := range assigned {
		ra := kmsg.NewCreateTopicsRequestTopicReplicaAssignment()
		ra.Partition, ra.Replicas = int32(i), replicas
		rt.ReplicaAssignment = append(rt.ReplicaAssignment, ra)
	}
	req.Topics = append(req.Topics, rt)
	r, err := t.admin.Controller("createTopics", req)
	if err != nil {
		return err
	}
	for _, res := range r.(*kmsg.CreateTopicsResponse).Topics {
		if err := client.CodeError(res.ErrorCode, res.ErrorMessage); err != nil {
			if res.ErrorCode == 36 && t.Has(t.ifNotExists) { // TOPIC_ALREADY_EXISTS
				return nil
			}
			return err
		}
	}
	t.Env.Printf("Created topic %s.\n", name)
	return nil
}

// chosen returns the topics matching --topic, in alphabetical order.
func (t *topicsTool) chosen(excludeInternal bool) ([]string, error) {
	names, err := t.admin.TopicNames()
	if err != nil {
		return nil, err
	}
	pattern, err := t.Get(t.topic)
	if err != nil {
		return nil, err
	}
	var re *regexp.Regexp
	if t.Has(t.topic) {
		if re, err = tool.TopicFilter(pattern); err != nil {
			return nil, err
		}
	}
	var out []string
	for _, n := range names {
		if (re == nil || re.MatchString(n)) && !(excludeInternal && kafka.IsInternalTopic(n)) {
			out = append(out, n)
		}
	}
	return out, nil
}

// mustExist returns an error if --topic was given but matches no topic, unless --if-exists is set.
func (t *topicsTool) mustExist(found []string) error {
	pattern, err := t.Get(t.topic)
	if err != nil {
		return err
	}
	if pattern != "" && len(found) == 0 && !t.Has(t.ifExists) {
		return client.IllegalArgument(fmt.Sprintf("Topic '%s' does not exist as expected", pattern))
	}
	return nil
}

func (t *topicsTool) listTopics() error {
	names, err := t.chosen(t.Has(t.excludeInternal))
	if err != nil {
		return err
	}
	type named struct {
		Name string `json:"name"`
	}
	var list struct {
		Topics []named `json:"topics"`
	}
	for _, name := range names {
		list.Topics = append(list.Topics, named{name})
	}
	t.Env.Result(list, func() { t.Env.Println(strings.Join(names, "\n")) })
	return nil
}

func (t *topicsTool) alterTopic() error {
	names, err := t.chosen(false)
	if err != nil {
		return err
	}
	if err := t.mustExist(names); err != nil {
		return err
	}
	if len(names) == 0 {
		return nil
	}
	partitions, _, err := t.Int(t.partitions)
	if err != nil {
		return err
	}
	assigned, err := t.assignments()
	if err != nil {
		return err
	}
	described, err := describeTopics(t.admin, names, nil, t.limit())
	if err != nil {
		return err
	}
	req := kmsg.NewPtrCreatePartitionsRequest()
	req.TimeoutMillis = t.admin.RequestTimeoutMillis()
	for _, d := range described {
		rt := kmsg.NewCreatePartitionsRequestTopic()
		rt.Topic, rt.Count = d.name, int32(partitions)
		if assigned != nil {
			have := len(d.partitions)
			rt.Assignment = []kmsg.CreatePartitionsRequestTopicAssignment{}
			for i := have; i < len(assigned); i++ {
				ra := kmsg.NewCreatePartitionsRequestTopicAssignment()
				ra.Replicas = assigned[i]
				rt.Assignment = append(rt.Assignment, ra)
			}
		}
		req.Topics = append(req.Topics, rt)
	}
	r, err := t.admin.Controller("createPartitions", req)
	if err != nil {
		return err
	}
	for _, res := range r.(*kmsg.CreatePartitionsResponse).Topics {
		if err := client.CodeError(res.ErrorCode, res.ErrorMessage); err != nil {
			return err
		}
	}
	return nil
}

func (t *topicsTool) deleteTopic() error {
	names, err := t.chosen(false)
	if err != nil {
		return err
	}
	if err := t.mustExist(names); err != nil {
		return err
	}
	return t.admin.DeleteTopics(names)
}

func (t *topicsTool) limit() int32 {
	n, ok, err := t.Int(t.sizeLimit)
	if err != nil || !ok {
		return 2000
	}
	return int32(n)
}

func (t *topicsTool) describeTopic() error {
	if _, _, err := t.Int(t.sizeLimit); err != nil {
		return err
	}
	idText, err := t.Get(t.topicID)
	if err != nil {
		return err
	}
	var described []topicDescription
	var id kafka.TopicID
	if idText != "" {
		if id, err = tool.ParseUUID(idText); err != nil {
			return err
		}
	}
	if id != (kafka.TopicID{}) {
		described, err = describeTopics(t.admin, nil, &id, t.limit())
		if err != nil {
			var j *client.JavaError
			if !errors.As(err, &j) || (j.Code != 100 && j.Code != 3) {
				return err
			}
		}
		if len(described) == 0 {
			if t.Has(t.ifExists) {
				return t.printDescribed(nil)
			}
			return client.IllegalArgument(fmt.Sprintf("TopicId '%s' does not exist as expected", idText))
		}
	} else {
		names, err := t.chosen(t.Has(t.excludeInternal))
		if err != nil {
			return err
		}
		if err := t.mustExist(names); err != nil {
			return err
		}
		if len(names) == 0 {
			return t.printDescribed(nil)
		}
		if described, err = describeTopics(t.admin, names, nil, t.limit()); err != nil {
			return err
		}
	}
	return t.printDescribed(described)
}
