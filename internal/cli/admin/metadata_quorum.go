package admin

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// RunMetadataQuorum implements kafka-metadata-quorum: describe, add-controller, remove-controller.
func RunMetadataQuorum(e *tool.Env) int {
	n, err := metadataQuorumParser().Parse(e, e.Args)
	if err != nil {
		return tool.HandleError(e.Stderr, err)
	}
	return exitStatus(e, metadataQuorum(e, n))
}

func metadataQuorumParser() *tool.ArgParser {
	p := &tool.ArgParser{Prog: "kafka-metadata-quorum", Description: "Shows and changes the quorum of controllers."}
	p.Group(true,
		tool.Arg{Names: []string{"--bootstrap-server"}, Meta: "BOOTSTRAP_SERVER", Help: "The brokers to connect to."},
		tool.Arg{Names: []string{"--bootstrap-controller"}, Meta: "BOOTSTRAP_CONTROLLER", Help: "The controllers to connect to."})
	p.Add(tool.Arg{Names: []string{"--command-config"}, Meta: "COMMAND_CONFIG",
		Help: "A file with properties for the AdminClient. For add-controller, this must be the new controller's server.properties."})
	describe := p.Sub("describe", "Show the leader, the voters and their progress.").Is(tool.Lists)
	describe.Add(tool.Arg{Names: []string{"--status"}, Help: "Show the leader, the voters and the maximum lag."})
	describe.Add(tool.Arg{Names: []string{"--replication"}, Help: "Show the log end offset and the lag of each voter and observer."})
	describe.Add(tool.Arg{Names: []string{"--human-readable"}, Help: "Show times as \"… ms ago\"."})
	describe.Add(tool.Arg{Names: []string{"--json"}, Is: tool.JSON, Help: "Print one JSON object."})
	add := p.Sub("add-controller", "Make a running controller a voter.").Is(tool.OwnFile)
	add.Add(tool.Arg{Names: []string{"--dry-run"}, Help: "Only print what would be done."})
	remove := p.Sub("remove-controller", "Remove a controller from the voters.")
	remove.Add(tool.Arg{Names: []string{"--controller-directory-id", "-d"}, Meta: "CONTROLLER_DIRECTORY_ID", Required: true, Help: "The id of its metadata directory, as describe --replication shows it."})
	remove.Add(tool.Arg{Names: []string{"--controller-id", "-i"}, Meta: "CONTROLLER_ID", Type: "Integer", Required: true, Help: "The controller's id."})
	remove.Add(tool.Arg{Names: []string{"--dry-run"}, Help: "Only print what would be done."})
	remove.Add(tool.Arg{Names: []string{"--unregister"}, Help: "Also unregister the controller."})
	return p
}

func metadataQuorum(e *tool.Env, n *tool.Namespace) error {
	path := n.Get("command-config")
	var props []client.Property
	if n.Has("command-config") {
		if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
			return tool.Tersef("Properties file %s does not exist.", path)
		}
		var err error
		if props, err = e.ReadProperties(path); err != nil {
			return err
		}
	}
	a, err := tool.AdminOf(e, path, n.Get("bootstrap-server"), n.Get("bootstrap-controller"))
	if err != nil {
		return err
	}
	defer a.Close()
	switch n.Command {
	case "add-controller":
		if !n.Has("command-config") {
			return tool.Terse("You must supply the configuration file of the controller you are adding when using add-controller.")
		}
		return addController(e, a, props, n.Has("dry-run"))
	case "remove-controller":
		return removeController(e, a, n)
	}
	switch {
	case n.Has("status") && n.Has("replication"):
		return tool.Terse("Only one of --status or --replication should be specified with describe sub-command")
	case n.Has("json") && n.Has("human-readable"):
		return tool.Terse("Only one of --json and --human-readable may be given")
	case n.Has("replication"):
		return describeReplication(e, a, n.Has("human-readable"))
	case !n.Has("status"):
		return tool.Terse("One of --status or --replication must be specified with describe sub-command")
	case n.Has("human-readable"):
		return tool.Terse("The option --human-readable is only supported along with --replication")
	}
	return describeQuorumStatus(e, a)
}

// quorumStatus is the answer of describe --status. Its JSON form is a public interface.
type quorumStatus struct {
	ClusterID        string         `json:"clusterId"`
	LeaderID         int32          `json:"leaderId"`
	LeaderEpoch      int32          `json:"leaderEpoch"`
	HighWatermark    int64          `json:"highWatermark"`
	MaxFollowerLag   int64          `json:"maxFollowerLag"`
	MaxFollowerLagMs int64          `json:"maxFollowerLagTimeMs"`
	Voters           []quorumMember `json:"voters"`
	Observers        []quorumMember `json:"observers"`
}

type quorumMember struct {
	ID          int32    `json:"id"`
	DirectoryID string   `json:"directoryId"` // "" if it has none
	Endpoints   []string `json:"endpoints"`
}

// quorumReplication is the answer of describe --replication, and a public interface too.
type quorumReplication struct {
	Replicas []quorumProgress `json:"replicas"`
}

type quorumProgress struct {
	ID           int32  `json:"id"`
	DirectoryID  string `json:"directoryId"`
	LogEndOffset int64  `json:"logEndOffset"`
	Lag          int64  `json:"lag"`
	LastFetch    int64  `json:"lastFetchTimestamp"`
	LastCaughtUp int64  `json:"lastCaughtUpTimestamp"`
	Status       string `json:"status"`
}

func describeQuorumStatus(e *tool.Env, a *client.Admin) error {
	c, err := a.DescribeCluster(false)
	if err != nil {
		return client.ExecutionError(err)
	}
	q, err := a.DescribeQuorum()
	if err != nil {
		return client.ExecutionError(err)
	}
	last := &q.CurrentVoters[0]
	for i := range q.CurrentVoters {
		if v := &q.CurrentVoters[i]; v.LogEndOffset < last.LogEndOffset {
			last = v
		}
	}
	behind := int64(-1)
	switch {
	case last == q.Leader:
		behind = 0
	case last.LastCaughtUpTimestamp != -1 && q.Leader.LastCaughtUpTimestamp != -1:
		behind = q.Leader.LastCaughtUpTimestamp - last.LastCaughtUpTimestamp
	}
	s := quorumStatus{c.ClusterID, q.LeaderID, q.LeaderEpoch, q.HighWatermark, q.Leader.LogEndOffset - last.LogEndOffset, behind, quorumMembers(q, q.CurrentVoters), quorumMembers(q, q.Observers)}
	e.Result(s, func() {
		e.Printf("ClusterId:              %s\n", s.ClusterID)
		e.Printf("LeaderId:               %d\n", s.LeaderID)
		e.Printf("LeaderEpoch:            %d\n", s.LeaderEpoch)
		e.Printf("HighWatermark:          %d\n", s.HighWatermark)
		e.Printf("MaxFollowerLag:         %d\n", s.MaxFollowerLag)
		e.Printf("MaxFollowerLagTimeMs:   %d\n", s.MaxFollowerLagMs)
		e.Printf("CurrentVoters:          %s\n", replicaList(s.Voters))
		e.Printf("CurrentObservers:       %s\n", replicaList(s.Observers))
	})
	return nil
}

func quorumMembers(q *client.QuorumState, replicas []client.QuorumReplica) (members []quorumMember) {
	for _, r := range replicas {
		m := quorumMember{ID: r.ReplicaID}
		if id := kafka.UUID(r.ReplicaDirectoryID); id != (kafka.UUID{}) {
			m.DirectoryID = id.String()
		}
		for _, endpoint := range q.Nodes[r.ReplicaID] {
			m.Endpoints = append(m.Endpoints, endpoint.String())
		}
		members = append(members, m)
	}
	return members
}

// replicaList formats replicas in Kafka's notation, which is JSON.
func replicaList(members []quorumMember) string {
	out := make([]string, 0, len(members))
	for _, m := range members {
		s := fmt.Sprintf(`{"id": %d`, m.ID)
		if m.DirectoryID != "" {
			s += fmt.Sprintf(`, "directoryId": "%s"`, m.DirectoryID)
		}
		if len(m.Endpoints) > 0 {
			s += `, "endpoints": ["` + strings.Join(m.Endpoints, `", "`) + `"]`
		}
		out = append(out, s+"}")
	}
	return "[" + strings.Join(out, ", ") + "]"
}

func describeReplication(e *tool.Env, a *client.Admin, human bool) error {
	q, err := a.DescribeQuorum()
	if err != nil {
		return client.ExecutionError(err)
	}
	var report quorumReplication
	add := func(r *client.QuorumReplica, status string) {
		report.Replicas = append(report.Replicas, quorumProgress{r.ReplicaID, kafka.UUID(r.ReplicaDirectoryID).String(), r.LogEndOffset,
			q.Leader.LogEndOffset - r.LogEndOffset, r.LastFetchTimestamp, r.LastCaughtUpTimestamp, status})
	}
	add(q.Leader, "Leader")
	for i := range q.CurrentVoters {
		if v := &q.CurrentVoters[i]; v != q.Leader {
			add(v, "Follower")
		}
	}
	for i := range q.Observers {
		add(&q.Observers[i], "Observer")
	}
	e.Result(report, func() { err = report.print(e, human) })
	return err
}

func (report quorumReplication) print(e *tool.Env, human bool) error {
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
			clock = &client.JavaError{Class: "org.apache.kafka.common.KafkaException", Text: fmt.Sprintf(
				"Error while computing relative time, possible drift in system clock.\nCurrent timestamp is %d, %s timestamp is %d", now, what, ms)}
		}
		return fmt.Sprintf("%d ms ago", now-ms)
	}
	for _, r := range report.Replicas {
		rows = append(rows, []string{strconv.Itoa(int(r.ID)), r.DirectoryID, strconv.FormatInt(r.LogEndOffset, 10),
			strconv.FormatInt(r.Lag, 10), at(r.LastFetch, "last fetch"), at(r.LastCaughtUp, "last caught up"), r.Status})
	}
	if clock != nil {
		return clock
	}
	tool.PrintTable(e, []string{"NodeId", "DirectoryId", "LogEndOffset", "Lag", "LastFetchTimestamp", "LastCaughtUpTimestamp", "Status"}, rows)
	return nil
}

// newVoter contains the facts about a controller that add-controller reads from its
// server.properties.
type newVoter struct {
	id        int32
	directory kafka.UUID
	endpoints []config.Endpoint
}

func readNewVoter(props []client.Property) (*newVoter, error) {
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
		return nil, tool.Terse("node.id not found in configuration file. " + hint)
	}
	id, err := strconv.ParseInt(text, 10, 32)
	if err != nil {
		return nil, &client.JavaError{Class: "java.lang.NumberFormatException", Text: fmt.Sprintf("For input string: \"%s\"", text)}
	}
	if id < 0 {
		return nil, tool.Terse("node.id was negative in configuration file. " + hint)
	}
	if roles, _ := get("process.roles"); !strings.Contains(roles, "controller") {
		return nil, tool.Terse("process.roles did not contain 'controller' in configuration file. " + hint)
	}
	dir, ok := get("metadata.log.dir")
	if !ok {
		dirs, given := get("log.dirs")
		if !given {
			return nil, tool.Terse("Neither metadata.log.dir nor log.dirs were found. " + hint)
		}
		dir, _, _ = strings.Cut(dirs, ",")
	}
	meta, err := logfile.ReadMeta(osfs.New(""), dir)
	if err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return nil, tool.Terse("Unable to read meta.properties from " + dir)
		}
		return nil, tool.Tersef("Unable to read meta.properties from %s: %v", dir, err)
	}
	if meta.DirectoryID == (kafka.UUID{}) {
		return nil, tool.Terse("No directory id found in " + dir)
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
		return nil, tool.Terse("controller.listener.names was not found. " + hint)
	}
	for _, name := range strings.Split(names, ",") {
		name = strings.ToUpper(strings.TrimSpace(name))
		l, ok := listeners[name]
		if !ok {
			return nil, tool.Terse("Cannot find information about controller listener name: " + name)
		}
		if l.Host == "" {
			l.Host = "localhost"
		}
		v.endpoints = append(v.endpoints, l)
	}
	return v, nil
}

func addController(e *tool.Env, a *client.Admin, props []client.Property, dryRun bool) error {
	v, err := readNewVoter(props)
	if err != nil {
		return err
	}
	what := "DRY RUN of adding"
	if !dryRun {
		what = "Added"
		req := kmsg.NewPtrAddRaftVoterRequest()
		req.TimeoutMillis = duration.WireMillis(a.Timeout)
		req.VoterID, req.VoterDirectoryID = v.id, v.directory
		for _, l := range v.endpoints {
			r := kmsg.NewAddRaftVoterRequestListener()
			r.Name, r.Host, r.Port = l.Listener, l.Host, uint16(l.Port)
			req.Listeners = append(req.Listeners, r)
		}
		if err := ChangeCluster(a, "addRaftVoter", req); err != nil {
			return client.ExecutionError(err)
		}
	}
	e.Printf("%s controller %d with directory id %s and endpoints: %s\n", what, v.id, v.directory, tool.JoinStrings(v.endpoints, ", "))
	return nil
}

func removeController(e *tool.Env, a *client.Admin, n *tool.Namespace) error {
	id := int32(n.Int64("controller-id"))
	if id < 0 {
		return tool.Tersef("Invalid negative --controller-id: %d", id)
	}
	directory, err := tool.ParseUUID(n.Get("controller-directory-id"))
	if err != nil {
		return tool.Terse("Failed to parse --controller-directory-id: " + err.Error())
	}
	dryRun, unregister := n.Has("dry-run"), n.Has("unregister")
	verb := "Removed "
	if dryRun {
		verb = "DRY RUN of removing "
	} else if err := removeVoter(a, id, directory); err != nil {
		if unregister && (client.IsException(err, client.UnsupportedVersionException) || client.JavaCode(err) == kerr.VoterNotFound.Code) {
			return tool.Tersef("Failed to remove KRaft voter %d: %s. To unregister the controller from the cluster, run `kafka-cluster.sh unregister-controller --id %d`.", id, err.Error(), id)
		}
		return client.ExecutionError(err)
	}
	e.Printf("%sKRaft controller %d with directory id %s\n", verb, id, directory)
	if !unregister {
		return nil
	}
	verb = "Unregistered "
	if dryRun {
		verb = "DRY RUN of unregistering "
	} else if err := unregisterController(a, id); err != nil {
		return tool.Tersef("Failed to unregister controller %d: %s. To unregister the controller from the cluster, run `kafka-cluster.sh unregister-controller --id %d`.", id, err.Error(), id)
	}
	e.Printf("%sKRaft controller %d\n", verb, id)
	return nil
}

func removeVoter(a *client.Admin, id int32, directory kafka.UUID) error {
	req := kmsg.NewPtrRemoveRaftVoterRequest()
	req.VoterID, req.VoterDirectoryID = id, directory
	return ChangeCluster(a, "removeRaftVoter", req)
}
