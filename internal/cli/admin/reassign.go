package admin

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/java"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// reassignTool implements kafka-reassign-partitions. Unlike Kafka's tool, it doesn't wait for dead
// brokers, but skips them and prints a warning.
type reassignTool struct {
	*tool.CommandLine
	admin *client.Admin

	verify, generate, execute, cancel, list             *tool.Option
	bootstrap, bootstrapController, commandConfig       *tool.Option
	file, topicsFile, brokers, disableRack              *tool.Option
	throttle, dirsThrottle, timeout                     *tool.Option
	additional, preserveThrottles, disallowFactorChange *tool.Option
}

// RunReassignPartitions implements kafka-reassign-partitions.
func RunReassignPartitions(e *tool.Env) int {
	t := &reassignTool{CommandLine: tool.NewCommandLine(e)}
	parsed := false
	return tool.Run(func() error {
		t.options()
		if err := t.Parse(); err != nil {
			return err
		}
		if err := t.check(); err != nil {
			return err
		}
		parsed = true
		return t.run()
	}, func(err error) {
		var short tool.Terse
		switch {
		case !parsed:
			e.Errorf("Exception in thread \"main\" %s", client.JavaLine(err))
		case errors.As(err, &short):
			e.Failf("%s\n", short)
		default:
			e.Failf("Error: %s\n%s\n\n", err, client.JavaLine(err))
		}
	})
}

func (t *reassignTool) options() {
	t.verify = t.Flag("verify", "Show whether the moves in --reassignment-json-file are complete. If no partition is still moving, remove the throttles.").Is(tool.Changes)
	t.generate = t.Flag("generate", "Propose a plan that spreads topics over brokers. Nothing is moved.").Is(tool.Reads)
	t.execute = t.Flag("execute", "Start the moves in --reassignment-json-file.").Is(tool.Changes)
	t.cancel = t.Flag("cancel", "Cancel the ongoing moves in --reassignment-json-file.").Is(tool.Changes)
	t.list = t.Flag("list", "List all ongoing moves.").Is(tool.Lists)
	t.bootstrap = t.Optional("bootstrap-server", "Server(s) to use for bootstrapping", "The brokers to connect to.")
	t.commandConfig = t.Value("command-config", "Admin client property file", "Properties for the AdminClient.")
	t.file = t.Value("reassignment-json-file", "manual assignment json file path", "The plan: "+
		`{"partitions": [{"topic": "foo", "partition": 1, "replicas": [1,2,3], "log_dirs": ["dir1","dir2","dir3"]}], "version": 1}. log_dirs is optional. "any" lets the broker choose a directory.`)
	t.topicsFile = t.Value("topics-to-move-json-file", "topics to reassign json file path", "The topics for --generate: "+`{"topics": [{"topic": "foo"}, {"topic": "foo1"}], "version": 1}`)
	t.brokers = t.Value("broker-list", "brokerlist", "The brokers for --generate, separated by commas.")
	t.bootstrapController = t.Optional("bootstrap-controller", "bootstrap controller to connect to", "The controllers to connect to, for --cancel and --list.")
	t.disableRack = t.Flag("disable-rack-aware", "Ignore the racks of brokers.")
	t.throttle = t.Value("throttle", "throttle", "The maximum rate in bytes per second at which each broker copies partitions. To change it, execute the same plan again with --additional.").Default("-1")
	t.dirsThrottle = t.Value("replica-alter-log-dirs-throttle", "replicaAlterLogDirsThrottle", "The maximum rate in bytes per second at which each broker copies partitions between its log directories.").Default("-1")
	t.timeout = t.Value("timeout", "timeout", "How long to wait for moves between log directories to start, in milliseconds.").Default("10000")
	t.additional = t.Flag("additional", "Execute the plan even though other moves are under way.")
	t.preserveThrottles = t.Flag("preserve-throttles", "Don't remove throttles.")
	t.disallowFactorChange = t.Flag("disallow-replication-factor-change", "Reject a plan that changes the replication factor of a partition.")
}

// check performs the checks that Kafka's tool makes before it connects to a broker.
func (t *reassignTool) check() error {
	if err := t.HelpOrVersion(aboutReassign); err != nil {
		return err
	}
	actions := []*tool.Option{t.generate, t.execute, t.verify, t.cancel, t.list}
	var action *tool.Option
	n := 0
	var names []string
	for _, o := range actions {
		if t.Has(o) {
			action = o
			n++
		}
		names = append(names, "--"+o.Names[0])
	}
	if n != 1 {
		return t.Usage("Command must include exactly one action: " + strings.Join(names, ", "))
	}
	servers, controllers := t.Has(t.bootstrap), t.Has(t.bootstrapController)
	if servers && controllers {
		return t.Usage("Please don't specify both --bootstrap-server and --bootstrap-controller")
	} else if !servers && !controllers {
		return t.Usage("Please specify either --bootstrap-server or --bootstrap-controller")
	}
	required := map[*tool.Option][]*tool.Option{t.verify: {t.file}, t.generate: {t.topicsFile, t.brokers}, t.execute: {t.file}, t.cancel: {t.file}}[action]
	if err := t.Require(required...); err != nil {
		return err
	}
	allowed := map[*tool.Option][]*tool.Option{
		t.verify:   {t.bootstrap, t.commandConfig, t.preserveThrottles},
		t.generate: {t.bootstrap, t.brokers, t.commandConfig, t.disableRack},
		t.execute:  {t.additional, t.bootstrap, t.commandConfig, t.throttle, t.dirsThrottle, t.timeout, t.disallowFactorChange},
		t.cancel:   {t.bootstrap, t.bootstrapController, t.commandConfig, t.preserveThrottles, t.timeout},
		t.list:     {t.bootstrap, t.bootstrapController, t.commandConfig},
	}[action]
	for _, o := range t.Options.Declared {
		if t.Has(o) && o != action && !slices.Contains(required, o) && !slices.Contains(allowed, o) {
			return t.Usage(fmt.Sprintf("Option \"%s\" can't be used with action \"%s\"", o, action))
		}
	}
	return nil
}

func (t *reassignTool) run() error {
	key, o := "bootstrap.servers", t.bootstrap
	if t.Has(t.bootstrapController) {
		key, o = "bootstrap.controllers", t.bootstrapController
	}
	props, err := t.AdminProps(t.commandConfig, key, o)
	if err != nil {
		return err
	}
	if !client.HasProperty(props, "client.id") {
		props = client.SetProperty(props, "client.id", "reassign-partitions-tool")
	}
	if t.admin, err = t.Env.NewAdmin(props); err != nil {
		return err
	}
	defer t.admin.Close()
	if t.Has(t.list) {
		return t.listMoves()
	}
	if t.Has(t.generate) {
		return t.propose()
	}
	path, err := t.Get(t.file)
	if err != nil {
		return err
	}
	text, err := ReadJSONFile(path)
	if err != nil {
		return err
	}
	if t.Has(t.execute) {
		return t.start(text)
	}
	p, err := ParsePlan(text)
	if err != nil {
		return err
	}
	if t.Has(t.verify) {
		return t.verifyMoves(p)
	}
	return t.cancelMoves(p)
}

// listMoves implements --list.
func (t *reassignTool) listMoves() error {
	moves, err := ListReassignments(t.admin, nil)
	if err != nil {
		return err
	}
	if len(moves) == 0 {
		t.Env.Println("No partition reassignments found.")
		return nil
	}
	t.Env.Println("Current partition reassignments:")
	for _, k := range client.SortedPartitions(moves) {
		m := moves[k]
		line := fmt.Sprintf("%s: replicas: %s.", k, tool.JoinInts(m.Replicas, ","))
		if len(m.Adding) > 0 {
			line += fmt.Sprintf(" adding: %s.", tool.JoinInts(m.Adding, ","))
		}
		if len(m.Removing) > 0 {
			line += fmt.Sprintf(" removing: %s.", tool.JoinInts(m.Removing, ","))
		}
		t.Env.Println(line)
	}
	return nil
}

// propose implements --generate.
func (t *reassignTool) propose() error {
	path, err := t.Get(t.topicsFile)
	if err != nil {
		return err
	}
	text, err := ReadJSONFile(path)
	if err != nil {
		return err
	}
	list, err := t.Get(t.brokers)
	if err != nil {
		return err
	}
	ids, err := parseBrokers(list)
	if err != nil {
		return err
	}
	topics, err := parseTopics(text)
	if err != nil {
		return err
	}
	current, err := replicasOf(t.admin, topics)
	if err != nil {
		return err
	}
	nodes, err := clusterNodes(t.admin)
	if err != nil {
		return err
	}
	dirs, err := t.currentDirs(nodes, current)
	if err != nil {
		return err
	}
	var sites []controller.Site
	rackless := 0
	for _, n := range nodes {
		if !slices.Contains(ids, n.ID) {
			continue
		}
		s := controller.Site{ID: kafka.BrokerID(n.ID), Rack: n.rack}
		if t.Has(t.disableRack) {
			s.Rack = nil
		} else if n.rack == nil {
			rackless++
		}
		sites = append(sites, s)
	}
	if rackless > 0 && rackless < len(sites) {
		return adminOperation("Not all brokers have rack information. Add --disable-rack-aware in command line to make replica assignment without rack information.")
	}
	partitions, factors := map[string]int{}, map[string]int{}
	for k, replicas := range current {
		partitions[k.Topic]++
		if k.Partition == 0 {
			factors[k.Topic] = len(replicas)
		}
	}
	proposed := map[kafka.TopicPartition][]int32{}
	for _, topic := range slices.Sorted(maps.Keys(partitions)) {
		placed, err := controller.Place(rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())), sites, partitions[topic], factors[topic])
		if err != nil {
			return client.CodeError(kerr.Code(err), kerr.Message(err))
		}
		for i, replicas := range placed {
			k := kafka.TopicPartition{Topic: topic, Partition: int32(i)}
			for _, id := range replicas {
				proposed[k] = append(proposed[k], int32(id))
			}
		}
	}
	before, err := planText(current, pathsOf(dirs))
	if err != nil {
		return err
	}
	after, err := planText(proposed, nil)
	if err != nil {
		return err
	}
	t.Env.Printf("Current partition replica assignment\n%s\n\nProposed partition reassignment configuration\n%s\n", before, after)
	return nil
}

// start implements --execute.
func (t *reassignTool) start(text []byte) error {
	rate, _, err := t.Long(t.throttle)
	if err != nil {
		return err
	}
	dirsRate, _, err := t.Long(t.dirsThrottle)
	if err != nil {
		return err
	}
	wait, _, err := t.Long(t.timeout)
	if err != nil {
		return err
	}
	p, err := ParsePlan(text)
	if err != nil {
		return err
	}
	if err := p.Check(); err != nil {
		return err
	}
	ongoing, err := ListReassignments(t.admin, nil)
	if err != nil {
		return err
	}
	if len(ongoing) > 0 && !t.Has(t.additional) {
		return tool.Terse(existingReassignment)
	}
	nodes, err := clusterNodes(t.admin)
	if err != nil {
		return err
	}
	for _, replicas := range p.Replicas {
		for _, id := range replicas {
			if !hasNode(nodes, id) {
				return adminFailed("Unknown broker id %d", id)
			}
		}
	}
	target := p.target()
	current, err := t.currentReplicas(p)
	if err != nil {
		return err
	}
	dirs, err := t.currentDirs(nodes, current)
	if err != nil {
		return err
	}
	if err := checkKeptReplicas(target, current, dirs); err != nil {
		return err
	}
	before, err := planText(current, pathsOf(dirs))
	if err != nil {
		return err
	}
	t.Env.Printf("Current partition replica assignment\n\n%s\n\nSave this to use as the --reassignment-json-file option during rollback\n", before)
	if rate >= 0 || dirsRate >= 0 {
		t.Env.Println(verifyPeriodically)
	}
	if rate >= 0 {
		if err := ThrottleMoves(t.Env, t.admin, nodes, MovesOf(ongoing, target, current), rate); err != nil {
			return err
		}
	}
	if dirsRate >= 0 {
		var ids []int32
		for k := range p.dirs {
			ids = append(ids, k.broker)
		}
		if err := AlterBrokers(t.Env, t.admin, nodes, ids, "its throttle was not set", []client.Property{{Key: MoveRate, Value: fmt.Sprint(dirsRate)}}, nil); err != nil {
			return err
		}
		t.Env.Printf("The replica-alter-dir throttle limit was set to %d B/s\n", dirsRate)
	}
	if err := t.alterReplicas("Error reassigning partition(s):", target); err != nil {
		return err
	}
	plural := "s"
	if len(target) == 1 {
		plural = ""
	}
	t.Env.Printf("Successfully started partition reassignment%s for %s\n", plural, tool.JoinStrings(client.SortedPartitions(target), ","))
	t.Env.Flush()
	return t.moveDirs(p.dirs, duration.Millis(wait))
}

// alterReplicas starts moves to new replicas. Where the new replicas are nil, it cancels the
// partition's move.
func (t *reassignTool) alterReplicas(failed string, target map[kafka.TopicPartition][]int32) error {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.TimeoutMillis = t.admin.RequestTimeoutMillis()
	req.AllowReplicationFactorChange = !t.Has(t.disallowFactorChange)
	for _, k := range client.SortedPartitions(target) {
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != k.Topic {
			rt := kmsg.NewAlterPartitionAssignmentsRequestTopic()
			rt.Topic = k.Topic
			req.Topics = append(req.Topics, rt)
		}
		rt := &req.Topics[len(req.Topics)-1]
		rp := kmsg.NewAlterPartitionAssignmentsRequestTopicPartition()
		rp.Partition, rp.Replicas = k.Partition, target[k]
		rt.Partitions = append(rt.Partitions, rp)
	}
	r, err := t.admin.Controller("alterPartitionReassignments", req)
	if err != nil {
		return err
	}
	resp := r.(*kmsg.AlterPartitionAssignmentsResponse)
	text := failed
	faults := 0
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			err := client.CodeError(p.ErrorCode, p.ErrorMessage)
			if err == nil {
				err = client.CodeError(resp.ErrorCode, resp.ErrorMessage)
			}
			if err != nil {
				faults++
				text += fmt.Sprintf("\n%s: %s", kafka.TopicPartition{Topic: topic.Topic, Partition: p.Partition}, err.Text)
			}
		}
	}
	if faults == 0 {
		if err := client.CodeError(resp.ErrorCode, resp.ErrorMessage); err != nil {
			return err
		}
		return nil
	}
	return tool.Terse(text)
}

// verifyMoves implements --verify.
func (t *reassignTool) verifyMoves(p *Plan) error {
	ongoing, err := ListReassignments(t.admin, nil)
	if err != nil {
		return err
	}
	target := p.target()
	t.Env.Println("Status of partition reassignment:")
	for _, k := range client.SortedPartitions(target) {
		if _, moves := ongoing[k]; moves {
			t.Env.Printf("Reassignment of partition %s is still in progress.\n", k)
			continue
		}
		current, err := replicasOf(t.admin, []string{k.Topic})
		if err != nil && client.JavaCode(client.Cause(err)) != kerr.UnknownTopicOrPartition.Code {
			return err
		}
		if slices.Equal(current[k], target[k]) {
			t.Env.Printf("Reassignment of partition %s is completed.\n", k)
		} else {
			t.Env.Failf("There is no active reassignment of partition %s, but replica set is %s rather than %s.\n", k, tool.JoinInts(current[k], ","), tool.JoinInts(target[k], ","))
		}
	}
	nodes, err := clusterNodes(t.admin)
	if err != nil {
		return err
	}
	moving, err := t.verifyDirs(nodes, p.dirs)
	if err != nil || moving || len(ongoing) > 0 || t.Has(t.preserveThrottles) {
		return err
	}
	return t.clearThrottles(nodes, p)
}

// cancelMoves implements --cancel.
func (t *reassignTool) cancelMoves(p *Plan) error {
	wait, _, err := t.Long(t.timeout)
	if err != nil {
		return err
	}
	ongoing, err := ListReassignments(t.admin, p)
	if err != nil {
		return err
	}
	cancel := map[kafka.TopicPartition][]int32{}
	for k, m := range ongoing {
		if len(m.Adding)+len(m.Removing) > 0 {
			cancel[k] = nil
		}
	}
	plural := "s"
	if len(cancel) == 1 {
		plural = ""
	}
	if len(cancel) == 0 {
		t.Env.Println("None of the specified partition reassignments are active.")
	} else {
		if err := t.alterReplicas(fmt.Sprintf("Error cancelling partition reassignment%s for:", plural), cancel); err != nil {
			return err
		}
		t.Env.Printf("Successfully cancelled partition reassignment%s for: %s\n", plural, tool.JoinStrings(client.SortedPartitions(cancel), ","))
	}
	nodes, err := clusterNodes(t.admin)
	if err != nil {
		return err
	}
	places, err := replicaDirs(t.admin, nodes, sortedReplicas(p.dirs))
	if err != nil {
		return client.ExecutionError(err)
	}
	back := map[replicaKey]string{}
	for k := range p.dirs {
		if d := places[k]; d.current != "" && d.future != "" {
			back[k] = d.current
		}
	}
	if len(back) == 0 {
		t.Env.Printf("None of the specified partition moves are active.") // without a line break, as in Kafka
	} else if err := t.moveDirs(back, duration.Millis(wait)); err != nil {
		return err
	}
	if t.Has(t.preserveThrottles) {
		return nil
	}
	return t.clearThrottles(nodes, p)
}

// clearThrottles removes the throttles of the plan's topics and of all brokers, because it can't
// know which brokers were involved in earlier moves.
func (t *reassignTool) clearThrottles(nodes []ClusterNode, p *Plan) error {
	var ids []int32
	for _, n := range nodes {
		ids = append(ids, n.ID)
	}
	for _, replicas := range p.Replicas {
		ids = append(ids, replicas...)
	}
	ids = javaInts(ids)
	plural := func(n int) string {
		if n == 1 {
			return ""
		}
		return "s"
	}
	t.Env.Printf("Clearing broker-level throttles on broker%s %s\n", plural(len(ids)), tool.JoinInts(ids, ","))
	if err := AlterBrokers(t.Env, t.admin, nodes, ids, "its throttles were not removed", nil, []string{client.LeaderRate, client.FollowerRate, MoveRate}); err != nil {
		return err
	}
	topics := java.StringOrder(p.topics(), 0)
	t.Env.Printf("Clearing topic-level throttles on topic%s %s\n", plural(len(topics)), strings.Join(topics, ","))
	var changes []ConfigChange
	for _, topic := range topics {
		changes = append(changes, ConfigChange{kmsg.ConfigResourceTypeTopic, topic, nil, []string{client.LeaderReplicas, client.FollowerReplicas}})
	}
	if err := AlterConfigs(t.admin, changes); err != nil {
		return client.ExecutionError(err)
	}
	return nil
}
