package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// runMetadataQuorum implements kafka-metadata-quorum: describe, add-controller, remove-controller.
func runMetadataQuorum(e *Env) int {
	n, err := metadataQuorumParser().Parse(e.Args, e.Stdout)
	if err != nil {
		return HandleError(e.Stderr, err)
	}
	return exitStatus(e, metadataQuorum(e, n))
}

func metadataQuorumParser() *ArgParser {
	p := &ArgParser{Prog: "kafka-metadata-quorum", Description: "Shows and changes the quorum of controllers."}
	p.Group(true,
		Arg{Names: []string{"--bootstrap-server"}, Meta: "BOOTSTRAP_SERVER", Help: "The brokers to connect to."},
		Arg{Names: []string{"--bootstrap-controller"}, Meta: "BOOTSTRAP_CONTROLLER", Help: "The controllers to connect to."})
	p.Add(Arg{Names: []string{"--command-config"}, Meta: "COMMAND_CONFIG",
		Help: "A file with properties for the AdminClient. For add-controller, this must be the new controller's server.properties."})
	describe := p.Sub("describe", "Show the leader, the voters and their progress.")
	describe.Add(Arg{Names: []string{"--status"}, Help: "Show the leader, the voters and the maximum lag."})
	describe.Add(Arg{Names: []string{"--replication"}, Help: "Show the log end offset and the lag of each voter and observer."})
	describe.Add(Arg{Names: []string{"--human-readable"}, Help: "Show times as \"… ms ago\"."})
	add := p.Sub("add-controller", "Make a running controller a voter.")
	add.Add(Arg{Names: []string{"--dry-run"}, Help: "Only print what would be done."})
	remove := p.Sub("remove-controller", "Remove a controller from the voters.")
	remove.Add(Arg{Names: []string{"--controller-directory-id", "-d"}, Meta: "CONTROLLER_DIRECTORY_ID", Required: true, Help: "The id of its metadata directory, as describe --replication shows it."})
	remove.Add(Arg{Names: []string{"--controller-id", "-i"}, Meta: "CONTROLLER_ID", Type: "Integer", Required: true, Help: "The controller's id."})
	remove.Add(Arg{Names: []string{"--dry-run"}, Help: "Only print what would be done."})
	remove.Add(Arg{Names: []string{"--unregister"}, Help: "Also unregister the controller."})
	return p
}

func metadataQuorum(e *Env, n *Namespace) error {
	path := n.Get("command-config")
	var props []Property
	if n.Has("command-config") {
		if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
			return tersef("Properties file %s does not exist.", path)
		}
		var err error
		if props, err = e.properties(path); err != nil {
			return err
		}
	}
	a, err := argparseAdmin(e, path, n.Get("bootstrap-server"), n.Get("bootstrap-controller"))
	if err != nil {
		return err
	}
	defer a.Close()
	switch n.Command {
	case "add-controller":
		if !n.Has("command-config") {
			return terse("You must supply the configuration file of the controller you are adding when using add-controller.")
		}
		return addController(e, a, props, n.Has("dry-run"))
	case "remove-controller":
		return removeController(e, a, n)
	}
	switch {
	case n.Has("status") && n.Has("replication"):
		return terse("Only one of --status or --replication should be specified with describe sub-command")
	case n.Has("replication"):
		return describeReplication(e, a, n.Has("human-readable"))
	case !n.Has("status"):
		return terse("One of --status or --replication must be specified with describe sub-command")
	case n.Has("human-readable"):
		return terse("The option --human-readable is only supported along with --replication")
	}
	return describeQuorumStatus(e, a)
}

// quorumState is the relevant partition of a DescribeQuorum response.
type quorumState struct {
	*kmsg.DescribeQuorumResponseTopicPartition
	leader *quorumReplica
	nodes  map[int32][]config.Endpoint // by node id
}

type quorumReplica = kmsg.DescribeQuorumResponseTopicPartitionReplicaState

func (a *admin) describeQuorum() (*quorumState, error) {
	t := kmsg.NewDescribeQuorumRequestTopic()
	t.Topic, t.Partitions = "__cluster_metadata", []kmsg.DescribeQuorumRequestTopicPartition{{}}
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = append(req.Topics, t)
	r, err := a.controller("describeMetadataQuorum", req)
	if err != nil {
		return nil, err
	}
	resp := r.(*kmsg.DescribeQuorumResponse)
	if err := codeError(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return nil, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, exception("UnknownServerException", "The node did not describe exactly one partition of __cluster_metadata.")
	}
	q := &quorumState{DescribeQuorumResponseTopicPartition: &resp.Topics[0].Partitions[0], nodes: make(map[int32][]config.Endpoint)}
	if err := codeError(q.ErrorCode, q.ErrorMessage); err != nil {
		return nil, err
	}
	for _, n := range resp.Nodes {
		for _, l := range n.Listeners {
			q.nodes[n.NodeID] = append(q.nodes[n.NodeID], config.Endpoint{Listener: l.Name, Host: l.Host, Port: int(l.Port)})
		}
	}
	for i := range q.CurrentVoters {
		if q.CurrentVoters[i].ReplicaID == q.LeaderID {
			q.leader = &q.CurrentVoters[i]
		}
	}
	if q.leader == nil { // a leader removed as a voter remains leader until its removal is committed
		return nil, &JavaError{Class: "java.util.NoSuchElementException", Text: "No value present"}
	}
	return q, nil
}

func describeQuorumStatus(e *Env, a *admin) error {
	c, err := a.describeCluster(false)
	if err != nil {
		return executionError(err)
	}
	q, err := a.describeQuorum()
	if err != nil {
		return executionError(err)
	}
	last := &q.CurrentVoters[0]
	for i := range q.CurrentVoters {
		if v := &q.CurrentVoters[i]; v.LogEndOffset < last.LogEndOffset {
			last = v
		}
	}
	behind := int64(-1)
	switch {
	case last == q.leader:
		behind = 0
	case last.LastCaughtUpTimestamp != -1 && q.leader.LastCaughtUpTimestamp != -1:
		behind = q.leader.LastCaughtUpTimestamp - last.LastCaughtUpTimestamp
	}
	e.Printf("ClusterId:              %s\n", c.ClusterID)
	e.Printf("LeaderId:               %d\n", q.LeaderID)
	e.Printf("LeaderEpoch:            %d\n", q.LeaderEpoch)
	e.Printf("HighWatermark:          %d\n", q.HighWatermark)
	e.Printf("MaxFollowerLag:         %d\n", q.leader.LogEndOffset-last.LogEndOffset)
	e.Printf("MaxFollowerLagTimeMs:   %d\n", behind)
	e.Printf("CurrentVoters:          %s\n", q.list(q.CurrentVoters))
	e.Printf("CurrentObservers:       %s\n", q.list(q.Observers))
	return nil
}

// list formats replicas in Kafka's notation, which is JSON.
func (q *quorumState) list(replicas []quorumReplica) string {
	out := make([]string, 0, len(replicas))
	for _, r := range replicas {
		s := fmt.Sprintf(`{"id": %d`, r.ReplicaID)
		if id := kafka.UUID(r.ReplicaDirectoryID); id != (kafka.UUID{}) {
			s += fmt.Sprintf(`, "directoryId": "%s"`, id)
		}
		if l := q.nodes[r.ReplicaID]; len(l) > 0 {
			s += `, "endpoints": ["` + joinStrings(l, `", "`) + `"]`
		}
		out = append(out, s+"}")
	}
	return "[" + strings.Join(out, ", ") + "]"
}

func describeReplication(e *Env, a *admin, human bool) error {
	q, err := a.describeQuorum()
	if err != nil {
		return executionError(err)
	}
	now := time.Now().UnixMilli()
	var rows [][]string
	var clock error
	at := func(ms int64, what string) string {
		switch {
		case ms == -1:
			return "-1"
		case !human:
			return strconv.FormatInt(ms, 10)
		case ms <= 0 || ms > now:
			clock = &JavaError{Class: "org.apache.kafka.common.KafkaException", Text: fmt.Sprintf(
				"Error while computing relative time, possible drift in system clock.\nCurrent timestamp is %d, %s timestamp is %d", now, what, ms)}
		}
		return fmt.Sprintf("%d ms ago", now-ms)
	}
	add := func(r *quorumReplica, status string) {
		rows = append(rows, []string{strconv.Itoa(int(r.ReplicaID)), kafka.UUID(r.ReplicaDirectoryID).String(), strconv.FormatInt(r.LogEndOffset, 10),
			strconv.FormatInt(q.leader.LogEndOffset-r.LogEndOffset, 10), at(r.LastFetchTimestamp, "last fetch"), at(r.LastCaughtUpTimestamp, "last caught up"), status})
	}
	add(q.leader, "Leader")
	for i := range q.CurrentVoters {
		if v := &q.CurrentVoters[i]; v != q.leader {
			add(v, "Follower")
		}
	}
	for i := range q.Observers {
		add(&q.Observers[i], "Observer")
	}
	if clock != nil {
		return clock
	}
	printTable(e, []string{"NodeId", "DirectoryId", "LogEndOffset", "Lag", "LastFetchTimestamp", "LastCaughtUpTimestamp", "Status"}, rows)
	return nil
}

// newVoter contains the facts about a controller that add-controller reads from its
// server.properties.
type newVoter struct {
	id        int32
	directory kafka.UUID
	endpoints []config.Endpoint
}

func readNewVoter(props []Property) (*newVoter, error) {
	get := func(key string) (string, bool) {
		for _, p := range props {
			if p.Key == key {
				return strings.TrimSpace(p.Value), true
			}
		}
		return "", false
	}
	const hint = "Is this a valid controller configuration file?"
	text, ok := get("node.id")
	if !ok {
		return nil, terse("node.id not found in configuration file. " + hint)
	}
	id, err := strconv.ParseInt(text, 10, 32)
	if err != nil {
		return nil, &JavaError{Class: "java.lang.NumberFormatException", Text: fmt.Sprintf("For input string: \"%s\"", text)}
	}
	if id < 0 {
		return nil, terse("node.id was negative in configuration file. " + hint)
	}
	if roles, _ := get("process.roles"); !strings.Contains(roles, "controller") {
		return nil, terse("process.roles did not contain 'controller' in configuration file. " + hint)
	}
	dir, ok := get("metadata.log.dir")
	if !ok {
		dirs, given := get("log.dirs")
		if !given {
			return nil, terse("Neither metadata.log.dir nor log.dirs were found. " + hint)
		}
		dir, _, _ = strings.Cut(dirs, ",")
	}
	meta, err := storage.ReadMeta(osfs.New(""), dir)
	if err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return nil, terse("Unable to read meta.properties from " + dir)
		}
		return nil, tersef("Unable to read meta.properties from %s: %v", dir, err)
	}
	if meta.DirectoryID == (kafka.UUID{}) {
		return nil, terse("No directory id found in " + dir)
	}
	v := &newVoter{id: int32(id), directory: meta.DirectoryID}
	listeners := make(map[string]config.Endpoint)
	for _, key := range []string{"listeners", "advertised.listeners"} { // the advertised address takes precedence
		value, _ := get(key)
		list, err := config.ParseEndpoints(value)
		if err != nil {
			return nil, err
		}
		for _, l := range list {
			listeners[l.Listener] = l
		}
	}
	keys := make(map[string]string)
	for _, p := range props {
		keys[p.Key], _ = get(p.Key)
	}
	names, ok := config.ControllerListenerNames(keys)
	if !ok {
		return nil, terse("controller.listener.names was not found. " + hint)
	}
	for _, name := range strings.Split(names, ",") {
		name = strings.ToUpper(strings.TrimSpace(name))
		l, ok := listeners[name]
		if !ok {
			return nil, terse("Cannot find information about controller listener name: " + name)
		}
		if l.Host == "" {
			l.Host = "localhost"
		}
		v.endpoints = append(v.endpoints, l)
	}
	return v, nil
}

func addController(e *Env, a *admin, props []Property, dryRun bool) error {
	v, err := readNewVoter(props)
	if err != nil {
		return err
	}
	what := "DRY RUN of adding"
	if !dryRun {
		what = "Added"
		req := kmsg.NewPtrAddRaftVoterRequest()
		req.TimeoutMillis = int32(a.timeout.Milliseconds())
		req.VoterID, req.VoterDirectoryID = v.id, v.directory
		for _, l := range v.endpoints {
			r := kmsg.NewAddRaftVoterRequestListener()
			r.Name, r.Host, r.Port = l.Listener, l.Host, uint16(l.Port)
			req.Listeners = append(req.Listeners, r)
		}
		if err := a.change("addRaftVoter", req); err != nil {
			return executionError(err)
		}
	}
	e.Printf("%s controller %d with directory id %s and endpoints: %s\n", what, v.id, v.directory, joinStrings(v.endpoints, ", "))
	return nil
}

func removeController(e *Env, a *admin, n *Namespace) error {
	id := int32(n.Int64("controller-id"))
	if id < 0 {
		return tersef("Invalid negative --controller-id: %d", id)
	}
	directory, err := parseUUID(n.Get("controller-directory-id"))
	if err != nil {
		return terse("Failed to parse --controller-directory-id: " + err.Error())
	}
	dryRun, unregister := n.Has("dry-run"), n.Has("unregister")
	verb := "Removed "
	if dryRun {
		verb = "DRY RUN of removing "
	} else if err := a.removeVoter(id, directory); err != nil {
		var j *JavaError
		if unregister && (isUnsupported(err) || errors.As(err, &j) && strings.HasSuffix(j.Class, ".VoterNotFoundException")) {
			return tersef("Failed to remove KRaft voter %d: %s. To unregister the controller from the cluster, run `kafka-cluster.sh unregister-controller --id %d`.", id, err.Error(), id)
		}
		return executionError(err)
	}
	e.Printf("%sKRaft controller %d with directory id %s\n", verb, id, directory)
	if !unregister {
		return nil
	}
	verb = "Unregistered "
	if dryRun {
		verb = "DRY RUN of unregistering "
	} else if err := a.unregisterController(id); err != nil {
		return tersef("Failed to unregister controller %d: %s. To unregister the controller from the cluster, run `kafka-cluster.sh unregister-controller --id %d`.", id, err.Error(), id)
	}
	e.Printf("%sKRaft controller %d\n", verb, id)
	return nil
}

func (a *admin) removeVoter(id int32, directory kafka.UUID) error {
	req := kmsg.NewPtrRemoveRaftVoterRequest()
	req.VoterID, req.VoterDirectoryID = id, directory
	return a.change("removeRaftVoter", req)
}
