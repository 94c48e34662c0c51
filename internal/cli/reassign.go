package cli

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/java"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// reassignTool implements kafka-reassign-partitions. Unlike Kafka's tool, it doesn't wait for dead
// brokers, but skips them and prints a warning.
type reassignTool struct {
	*toolArgs
	admin *admin

	verify, generate, execute, cancel, list             *Option
	bootstrap, bootstrapController, commandConfig       *Option
	file, topicsFile, brokers, disableRack              *Option
	throttle, dirsThrottle, timeout                     *Option
	additional, preserveThrottles, disallowFactorChange *Option
}

const (
	aboutReassign = "This tool helps to move topic partitions between replicas."

	existingReassignment = "Cannot execute because there is an existing partition assignment.  Use --additional to override this and create a new partition assignment in addition to the existing one. " +
		"The --additional flag can also be used to change the throttle by resubmitting the current reassignment."
	verifyPeriodically = "Warning: You must run --verify periodically, until the reassignment completes, to ensure the throttle is removed."

	leaderRate       = "leader.replication.throttled.rate"
	followerRate     = "follower.replication.throttled.rate"
	moveRate         = "replica.alter.log.dirs.io.max.bytes.per.second"
	leaderReplicas   = "leader.replication.throttled.replicas"
	followerReplicas = "follower.replication.throttled.replicas"
)

func runReassignPartitions(e *Env) int {
	t := &reassignTool{toolArgs: newToolArgs(e)}
	parsed := false
	return runTool(func() error {
		t.options()
		if err := t.parse(); err != nil {
			return err
		}
		if err := t.check(); err != nil {
			return err
		}
		parsed = true
		return t.run()
	}, func(err error) {
		var short terse
		switch {
		case !parsed:
			e.Errorf("Exception in thread \"main\" %s", javaLine(err))
		case errors.As(err, &short):
			e.Println(short)
		default:
			e.Printf("Error: %s\n%s\n\n", err, javaLine(err))
		}
	})
}

func (t *reassignTool) options() {
	t.verify = t.Flag("verify", "Show whether the moves in --reassignment-json-file are complete. If no partition is still moving, remove the throttles.")
	t.generate = t.Flag("generate", "Propose a plan that spreads topics over brokers. Nothing is moved.")
	t.execute = t.Flag("execute", "Start the moves in --reassignment-json-file.")
	t.cancel = t.Flag("cancel", "Cancel the ongoing moves in --reassignment-json-file.")
	t.list = t.Flag("list", "List all ongoing moves.")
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
	if err := t.helpOrVersion(aboutReassign); err != nil {
		return err
	}
	actions := []*Option{t.generate, t.execute, t.verify, t.cancel, t.list}
	var action *Option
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
		return t.usage("Command must include exactly one action: " + strings.Join(names, ", "))
	}
	servers, controllers := t.Has(t.bootstrap), t.Has(t.bootstrapController)
	if servers && controllers {
		return t.usage("Please don't specify both --bootstrap-server and --bootstrap-controller")
	} else if !servers && !controllers {
		return t.usage("Please specify either --bootstrap-server or --bootstrap-controller")
	}
	required := map[*Option][]*Option{t.verify: {t.file}, t.generate: {t.topicsFile, t.brokers}, t.execute: {t.file}, t.cancel: {t.file}}[action]
	if err := t.require(required...); err != nil {
		return err
	}
	allowed := map[*Option][]*Option{
		t.verify:   {t.bootstrap, t.commandConfig, t.preserveThrottles},
		t.generate: {t.bootstrap, t.brokers, t.commandConfig, t.disableRack},
		t.execute:  {t.additional, t.bootstrap, t.commandConfig, t.throttle, t.dirsThrottle, t.timeout, t.disallowFactorChange},
		t.cancel:   {t.bootstrap, t.bootstrapController, t.commandConfig, t.preserveThrottles, t.timeout},
		t.list:     {t.bootstrap, t.bootstrapController, t.commandConfig},
	}[action]
	for _, o := range t.Options.list {
		if t.Has(o) && o != action && !slices.Contains(required, o) && !slices.Contains(allowed, o) {
			return t.usage(fmt.Sprintf("Option \"%s\" can't be used with action \"%s\"", o, action))
		}
	}
	return nil
}

func (t *reassignTool) run() error {
	key, o := "bootstrap.servers", t.bootstrap
	if t.Has(t.bootstrapController) {
		key, o = "bootstrap.controllers", t.bootstrapController
	}
	servers, err := t.Get(o)
	if err != nil {
		return err
	}
	props, err := t.bootstrapProps(t.commandConfig, key, servers)
	if err != nil {
		return err
	}
	if !hasProperty(props, "client.id") {
		props = setProperty(props, "client.id", "reassign-partitions-tool")
	}
	if t.admin, err = t.e.newAdmin(props); err != nil {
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
	text, err := readJSONFile(path)
	if err != nil {
		return err
	}
	if t.Has(t.execute) {
		return t.start(text)
	}
	p, err := parsePlan(text)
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
	moves, err := t.admin.reassignments(nil)
	if err != nil {
		return err
	}
	if len(moves) == 0 {
		t.e.Println("No partition reassignments found.")
		return nil
	}
	t.e.Println("Current partition reassignments:")
	for _, k := range sortedPartitions(moves) {
		m := moves[k]
		line := fmt.Sprintf("%s: replicas: %s.", k, joinInts(m.replicas, ","))
		if len(m.adding) > 0 {
			line += fmt.Sprintf(" adding: %s.", joinInts(m.adding, ","))
		}
		if len(m.removing) > 0 {
			line += fmt.Sprintf(" removing: %s.", joinInts(m.removing, ","))
		}
		t.e.Println(line)
	}
	return nil
}

// propose implements --generate.
func (t *reassignTool) propose() error {
	path, err := t.Get(t.topicsFile)
	if err != nil {
		return err
	}
	text, err := readJSONFile(path)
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
	current, err := t.admin.replicasOf(topics)
	if err != nil {
		return err
	}
	nodes, err := t.admin.clusterNodes()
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
		if !slices.Contains(ids, n.id) {
			continue
		}
		s := controller.Site{ID: kafka.BrokerID(n.id), Rack: n.rack}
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
			return codeError(kerr.Code(err), kerr.Message(err))
		}
		for i, replicas := range placed {
			k := kafka.TopicPartition{Topic: topic, Partition: int32(i)}
			for _, id := range replicas {
				proposed[k] = append(proposed[k], int32(id))
			}
		}
	}
	before, err := planText(current, dirs)
	if err != nil {
		return err
	}
	after, err := planText(proposed, nil)
	if err != nil {
		return err
	}
	t.e.Printf("Current partition replica assignment\n%s\n\nProposed partition reassignment configuration\n%s\n", before, after)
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
	p, err := parsePlan(text)
	if err != nil {
		return err
	}
	if err := p.check(); err != nil {
		return err
	}
	ongoing, err := t.admin.reassignments(nil)
	if err != nil {
		return err
	}
	if len(ongoing) > 0 && !t.Has(t.additional) {
		return terse(existingReassignment)
	}
	nodes, err := t.admin.clusterNodes()
	if err != nil {
		return err
	}
	for _, replicas := range p.replicas {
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
	before, err := planText(current, dirs)
	if err != nil {
		return err
	}
	t.e.Printf("Current partition replica assignment\n\n%s\n\nSave this to use as the --reassignment-json-file option during rollback\n", before)
	if rate >= 0 || dirsRate >= 0 {
		t.e.Println(verifyPeriodically)
	}
	if rate >= 0 {
		if err := throttleMoves(t.e, t.admin, nodes, movesOf(ongoing, target, current), rate); err != nil {
			return err
		}
	}
	if dirsRate >= 0 {
		var ids []int32
		for k := range p.dirs {
			ids = append(ids, k.broker)
		}
		if err := alterBrokers(t.e, t.admin, nodes, ids, "its throttle was not set", []Property{{moveRate, fmt.Sprint(dirsRate)}}, nil); err != nil {
			return err
		}
		t.e.Printf("The replica-alter-dir throttle limit was set to %d B/s\n", dirsRate)
	}
	if err := t.alterReplicas("Error reassigning partition(s):", target); err != nil {
		return err
	}
	plural := "s"
	if len(target) == 1 {
		plural = ""
	}
	t.e.Printf("Successfully started partition reassignment%s for %s\n", plural, joinStrings(sortedPartitions(target), ","))
	t.e.Flush()
	return t.moveDirs(p.dirs, time.Duration(wait)*time.Millisecond)
}

// alterReplicas starts moves to new replicas. Where the new replicas are nil, it cancels the
// partition's move.
func (t *reassignTool) alterReplicas(failed string, target map[kafka.TopicPartition][]int32) error {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.TimeoutMillis = t.admin.requestTimeoutMillis()
	req.AllowReplicationFactorChange = !t.Has(t.disallowFactorChange)
	for _, k := range sortedPartitions(target) {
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
	r, err := t.admin.controller("alterPartitionReassignments", req)
	if err != nil {
		return err
	}
	resp := r.(*kmsg.AlterPartitionAssignmentsResponse)
	text := failed
	faults := 0
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			err := codeError(p.ErrorCode, p.ErrorMessage)
			if err == nil {
				err = codeError(resp.ErrorCode, resp.ErrorMessage)
			}
			if err != nil {
				faults++
				text += fmt.Sprintf("\n%s: %s", kafka.TopicPartition{Topic: topic.Topic, Partition: p.Partition}, err.Text)
			}
		}
	}
	if faults == 0 {
		if err := codeError(resp.ErrorCode, resp.ErrorMessage); err != nil {
			return err
		}
		return nil
	}
	return terse(text)
}

// verifyMoves implements --verify.
func (t *reassignTool) verifyMoves(p *plan) error {
	ongoing, err := t.admin.reassignments(nil)
	if err != nil {
		return err
	}
	target := p.target()
	t.e.Println("Status of partition reassignment:")
	for _, k := range sortedPartitions(target) {
		if _, moves := ongoing[k]; moves {
			t.e.Printf("Reassignment of partition %s is still in progress.\n", k)
			continue
		}
		current, err := t.admin.replicasOf([]string{k.Topic})
		if err != nil && javaCode(cause(err)) != kerr.UnknownTopicOrPartition.Code {
			return err
		}
		if slices.Equal(current[k], target[k]) {
			t.e.Printf("Reassignment of partition %s is completed.\n", k)
		} else {
			t.e.Printf("There is no active reassignment of partition %s, but replica set is %s rather than %s.\n", k, joinInts(current[k], ","), joinInts(target[k], ","))
		}
	}
	nodes, err := t.admin.clusterNodes()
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
func (t *reassignTool) cancelMoves(p *plan) error {
	wait, _, err := t.Long(t.timeout)
	if err != nil {
		return err
	}
	ongoing, err := t.admin.reassignments(p)
	if err != nil {
		return err
	}
	cancel := map[kafka.TopicPartition][]int32{}
	for k, m := range ongoing {
		if len(m.adding)+len(m.removing) > 0 {
			cancel[k] = nil
		}
	}
	plural := "s"
	if len(cancel) == 1 {
		plural = ""
	}
	if len(cancel) == 0 {
		t.e.Println("None of the specified partition reassignments are active.")
	} else {
		if err := t.alterReplicas(fmt.Sprintf("Error cancelling partition reassignment%s for:", plural), cancel); err != nil {
			return err
		}
		t.e.Printf("Successfully cancelled partition reassignment%s for: %s\n", plural, joinStrings(sortedPartitions(cancel), ","))
	}
	nodes, err := t.admin.clusterNodes()
	if err != nil {
		return err
	}
	places, err := t.admin.replicaDirs(nodes, sortedReplicas(p.dirs))
	if err != nil {
		return executionError(err)
	}
	back := map[replicaKey]string{}
	for k := range p.dirs {
		if d := places[k]; d.current != "" && d.future != "" {
			back[k] = d.current
		}
	}
	if len(back) == 0 {
		t.e.Printf("None of the specified partition moves are active.") // without a line break, as in Kafka
	} else if err := t.moveDirs(back, time.Duration(wait)*time.Millisecond); err != nil {
		return err
	}
	if t.Has(t.preserveThrottles) {
		return nil
	}
	return t.clearThrottles(nodes, p)
}

// clearThrottles removes the throttles of the plan's topics and of all brokers, because it can't
// know which brokers were involved in earlier moves.
func (t *reassignTool) clearThrottles(nodes []clusterNode, p *plan) error {
	var ids []int32
	for _, n := range nodes {
		ids = append(ids, n.id)
	}
	for _, replicas := range p.replicas {
		ids = append(ids, replicas...)
	}
	ids = javaInts(ids)
	plural := func(n int) string {
		if n == 1 {
			return ""
		}
		return "s"
	}
	t.e.Printf("Clearing broker-level throttles on broker%s %s\n", plural(len(ids)), joinInts(ids, ","))
	if err := alterBrokers(t.e, t.admin, nodes, ids, "its throttles were not removed", nil, []string{leaderRate, followerRate, moveRate}); err != nil {
		return err
	}
	topics := java.StringOrder(p.topics(), 0)
	t.e.Printf("Clearing topic-level throttles on topic%s %s\n", plural(len(topics)), strings.Join(topics, ","))
	var changes []configChange
	for _, topic := range topics {
		changes = append(changes, configChange{kmsg.ConfigResourceTypeTopic, topic, nil, []string{leaderReplicas, followerReplicas}})
	}
	if err := t.admin.alterConfigs(changes); err != nil {
		return executionError(err)
	}
	return nil
}

// throttleMoves limits the rate of all moves. It lists the moving replicas in their topics' configs
// and sets the rate on each broker that is involved.
func throttleMoves(e *Env, a *admin, nodes []clusterNode, moves map[kafka.TopicPartition]partitionMove, rate int64) error {
	leaders, followers := throttledReplicas(moves)
	var changes []configChange
	for _, topic := range slices.Sorted(maps.Keys(leaders)) {
		changes = append(changes, configChange{kmsg.ConfigResourceTypeTopic, topic, []Property{{leaderReplicas, leaders[topic]}, {followerReplicas, followers[topic]}}, nil})
	}
	if err := a.alterConfigs(changes); err != nil {
		return executionError(err)
	}
	var ids []int32
	for _, m := range moves {
		ids = append(append(ids, m.sources...), m.destinations...)
	}
	text := fmt.Sprint(rate)
	if err := alterBrokers(e, a, nodes, ids, "its throttle was not set", []Property{{leaderRate, text}, {followerRate, text}}, nil); err != nil {
		return err
	}
	e.Printf("The inter-broker throttle limit was set to %d B/s\n", rate)
	return nil
}

// alterBrokers changes the configs of brokers. For each dead broker, it prints a warning instead;
// otherwise states the consequence, such as "its throttle was not set".
func alterBrokers(e *Env, a *admin, nodes []clusterNode, ids []int32, otherwise string, set []Property, remove []string) error {
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		change := []configChange{{kmsg.ConfigResourceTypeBroker, fmt.Sprint(id), set, remove}}
		if a.controllers {
			if err := a.alterConfigs(change); err != nil {
				return executionError(err)
			}
			continue
		}
		r, alive, err := a.ifAlive(nodes, id, "incrementalAlterConfigs", configRequest(change))
		if err == nil && alive {
			err = configResult(r)
		}
		if err != nil {
			return executionError(err)
		}
		if !alive {
			e.Errorf("Warning: broker %d is not alive, so %s. Repeat this command when the broker has started.", id, otherwise)
		}
	}
	return nil
}
