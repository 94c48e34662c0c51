package groups

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kerr"
)

// streamsReset implements kafka-streams-application-reset. It makes sure that the application's
// group has no members, sets the group's offsets, and deletes the application's internal topics. An
// error in one step keeps the later ones from running.
type streamsReset struct {
	consumerGroups
	application, input, intermediate, internal, oldConfig, force *tool.Option

	id     string            // the application's id, which is also its group's
	props  []client.Property // of the admin client and of the consumer that Kafka's tool uses
	topics []string          // all topics except the cluster's own
}

// RunStreamsReset implements kafka-streams-application-reset.
func RunStreamsReset(e *tool.Env) int {
	r := &streamsReset{consumerGroups: consumerGroups{CommandLine: tool.NewCommandLine(e)}}
	return tool.Run(r.run, func(err error) {
		e.Errorf("ERROR: %s", client.JavaLine(err))
		tool.PrintTrace(e, err)
	})
}

const aboutStreamsReset = `Resets a Kafka Streams application, so that it processes its input again. Stop all its instances first.
It moves the offsets of the input topics, by default to the earliest, and deletes the internal topics: those whose names
start with the application's id and a hyphen, and end like those of Kafka Streams, for example with -changelog.
That can't be undone, so try --dry-run first. If a topic may belong to another application whose id starts in the same way,
it is left out if that application's group exists. Otherwise the tool refuses, until --internal-topics names the topics to delete.
Output topics and the instances' local state remain. Remove that state with KafkaStreams#cleanUp().
`

func (r *streamsReset) options() {
	r.application = r.Value("application-id", "id", "REQUIRED: The application's application.id.").Is(tool.Group)
	r.bootstrap = r.Value("bootstrap-server", "server to connect to", "The servers to connect to.").Default(tool.LocalBroker)
	r.input = r.Value("input-topics", "list", "The topics whose offsets are reset, with commas between them.").Is(tool.Topic)
	r.intermediate = r.Value("intermediate-topics", "list", "(DEPRECATED) Topics that are both input and output. Their offsets move to the end.")
	r.internal = r.Value("internal-topics", "list", "Delete only these of the internal topics that --dry-run names.")
	r.toOffset = r.Value("to-offset", "offset", "Reset to this offset.")
	r.toDatetime = r.Value("to-datetime", "datetime", "Reset to the first record at or after a time: YYYY-MM-DDThh:mm:ss.sss.")
	r.byDuration = r.Value("by-duration", "duration", "Reset to the first record that is at most this old: PnDTnHnMnS.")
	r.toEarliest = r.Flag("to-earliest", "Reset to the earliest offset. This is the default.")
	r.toLatest = r.Flag("to-latest", "Reset to the latest offset.")
	r.fromFile = r.Value("from-file", "file", "Reset to the offsets in a CSV file: topic,partition,offset for every partition of the input topics.")
	r.shiftBy = r.Value("shift-by", "number-of-offsets", "Add this number, which may be negative, to the current offsets.")
	r.oldConfig = r.Value("config-file", "file name", "(DEPRECATED) use --command-config.")
	r.commandConfig = r.Value("command-config", "file name", "A file with client properties.")
	r.force = r.Flag("force", "Remove the group's members instead of refusing. Use it for stopped instances whose sessions have not expired.")
	r.dryRun = r.Flag("dry-run", "Show the new offsets and the topics to delete, without changing anything.")
	r.scenarios = []*tool.Option{r.toOffset, r.toDatetime, r.byDuration, r.toEarliest, r.toLatest, r.fromFile, r.shiftBy}
}

func (r *streamsReset) check() error {
	r.options()
	if err := r.ParseOrUsage(); err != nil {
		return err
	}
	if err := r.HelpOrVersion(aboutStreamsReset); err != nil {
		return err
	}
	if !r.Has(r.application) {
		return r.Usage(fmt.Sprintf("Missing required option(s) %s", r.application))
	}
	for i, o := range r.scenarios {
		if err := r.Exclude(o, r.scenarios[i+1:]...); err != nil {
			return err
		}
	}
	for _, o := range r.scenarios {
		if o == r.toEarliest {
			continue // the default
		}
		if err := r.Needs(o, r.input); err != nil {
			return err
		}
	}
	return r.Exclude(r.oldConfig, r.commandConfig)
}

func (r *streamsReset) connect() (err error) {
	if r.id, err = r.Get(r.application); err != nil {
		return err
	}
	file := r.commandConfig
	if r.Has(r.oldConfig) {
		r.Env.Warnf("Option --config-file has been deprecated and will be removed in a future version. Use --command-config instead.\n")
		file = r.oldConfig
	}
	servers, err := r.Get(r.bootstrap)
	if err != nil {
		return err
	}
	if r.props, err = r.BootstrapProps(file, "bootstrap.servers", servers); err != nil {
		return err
	}
	admin, err := r.Env.NewAdmin(r.props)
	r.lookups = newLookups(admin)
	return err
}

func (r *streamsReset) run() error {
	if err := r.check(); err != nil {
		return err
	}
	if err := r.connect(); err != nil {
		return err
	}
	defer r.admin.Close()
	if err := r.removeMembers(); err != nil {
		return err
	}
	all, err := r.admin.AllTopics()
	if err != nil {
		return client.ExecutionError(err)
	}
	for _, t := range all.Topics {
		if t.Topic != nil && !t.IsInternal {
			r.topics = append(r.topics, *t.Topic)
		}
	}
	if r.Has(r.dryRun) {
		r.Env.Println("----Dry run displays the actions which will be performed when running Streams Reset Tool----")
	}
	var inferred []string
	if !r.Has(r.internal) {
		if inferred, err = r.inferTopics(); err != nil {
			return err
		}
	}
	allFound, err := r.resetTopics()
	if err != nil {
		return err
	}
	// As in Kafka, an unknown input topic changes the exit status, but doesn't stop the deletion.
	if err := r.deleteInternalTopics(inferred); err != nil || allFound {
		return err
	}
	return tool.Exit(1)
}

// names returns the topics that an option lists. Like joptsimple, it skips empty names, but keeps a
// value without any name. An empty --internal-topics is therefore refused, and doesn't mean all.
func (r *streamsReset) names(o *tool.Option) (names []string) {
	for _, value := range r.All(o) {
		some := strings.FieldsFunc(value, func(c rune) bool { return c == ',' })
		if len(some) == 0 {
			some = []string{value}
		}
		names = append(names, some...)
	}
	return names
}

func javaList(items []string) string { return "[" + strings.Join(items, ", ") + "]" }

// removeMembers removes the group's members with --force, and otherwise fails if there are any.
func (r *streamsReset) removeMembers() error {
	const retries = 3 // Kafka's number
	for try := 0; ; try++ {
		remove := r.admin.RemoveGroupMembers
		described := r.admin.DescribeConsumerGroups(r.id)[r.id]
		d, err := described.Value, described.Err
		if client.JavaCode(err) == kerr.GroupIDNotFound.Code {
			remove = r.removeStreamsMembers
			d, err = r.streamsMembers()
		}
		switch {
		case err != nil:
			return client.ExecutionError(err)
		case len(d.Members) == 0:
			return nil
		case !r.Has(r.force):
			return stillActive(d)
		case r.Has(r.dryRun):
			r.Env.Println("Without --dry-run, --force would delete all active members in the group: " + r.id)
			return nil
		}
		r.Env.Println("Force deleting all active members in the group: " + r.id)
		if err = remove(r.id, d.Members); err == nil {
			return nil
		}
		// An unknown member has probably left by itself, but look again to be sure.
		if client.JavaCode(err) != kerr.UnknownMemberID.Code || try == retries {
			return client.ExecutionError(err)
		}
	}
}

// streamsMembers returns the members that use the streams protocol. There are none if the group has
// another type, or if the cluster doesn't have that protocol.
func (r *streamsReset) streamsMembers() (*client.GroupDescription, error) {
	out := &client.GroupDescription{ID: r.id}
	described := describeStreamsGroups(r.admin, false, r.id)[r.id]
	d, err := described.Value, described.Err
	if client.JavaCode(err) == kerr.GroupIDNotFound.Code || client.IsException(err, client.UnsupportedVersionException) {
		return out, nil
	} else if err != nil {
		return nil, err
	}
	for _, m := range d.Members {
		out.Members = append(out.Members, client.GroupMember{ID: m.MemberID, InstanceID: *cmp.Or(m.InstanceID, new("")), Rack: m.RackID, ClientID: m.ClientID, Host: m.ClientHost})
	}
	return out, nil
}

// removeStreamsMembers sends each member's last heartbeat, because LeaveGroup doesn't work for
// streams groups.
func (r *streamsReset) removeStreamsMembers(id string, members []client.GroupMember) error {
	for _, m := range members {
		req := kmsg.NewPtrStreamsGroupHeartbeatRequest()
		req.Group, req.MemberID, req.MemberEpoch = id, m.ID, -1
		if m.InstanceID != "" {
			req.InstanceID = &m.InstanceID
		}
		got, _, err := r.admin.GroupCoordinator("leaveGroup", id, req, func(r kmsg.Response) int16 { return r.(*kmsg.StreamsGroupHeartbeatResponse).ErrorCode })
		if err != nil {
			return err
		}
		resp := got.(*kmsg.StreamsGroupHeartbeatResponse)
		if err := client.CodeError(resp.ErrorCode, resp.ErrorMessage); err != nil {
			return err
		}
	}
	return nil
}

func stillActive(d *client.GroupDescription) error {
	var members []string
	for _, m := range d.Members {
		target, epoch, upgraded := "Optional.empty", "null", "null"
		if m.Epoch != nil {
			target, epoch = "Optional[(topicPartitions="+tool.JoinStrings(client.JavaOrder(m.Target), ",")+")]", fmt.Sprint(*m.Epoch)
		}
		if m.Upgraded != nil {
			upgraded = fmt.Sprint(*m.Upgraded)
		}
		members = append(members, fmt.Sprintf("(memberId=%s, groupInstanceId=%s, rackId=%s, clientId=%s, host=%s, assignment=(topicPartitions=%s), targetAssignment=%s, memberEpoch=%s, upgraded=%s)",
			m.ID, cmp.Or(m.InstanceID, "null"), tool.OrNull(m.Rack), m.ClientID, m.Host, tool.JoinStrings(client.JavaOrder(m.Assigned), ","), target, epoch, upgraded))
	}
	return &client.JavaError{Class: "java.lang.IllegalStateException", Text: fmt.Sprintf("Consumer group '%s' is still active and has following members: %s. "+
		"Make sure to stop all running application instances before running the reset tool. You can use option '--force' to remove active members from the group.", d.ID, javaList(members))}
}

// deleteInternalTopics deletes the topics that --internal-topics names, or else the inferred ones.
func (r *streamsReset) deleteInternalTopics(inferred []string) error {
	how, doomed := "inferred", inferred
	if chosen := r.names(r.internal); len(chosen) > 0 {
		candidates := r.candidates()
		if slices.ContainsFunc(chosen, func(name string) bool { return !slices.Contains(candidates, name) }) {
			return client.IllegalArgument("Invalid topic specified in the --internal-topics option. Ensure that the topics specified are all internal topics. " +
				"Do a dry run without the --internal-topics option to see the list of all internal topics that can be deleted.")
		}
		how, doomed = "specified", chosen
	}
	r.Env.Printf("Deleting %s internal topics %s\n", how, javaList(doomed))
	r.Env.Flush()
	if !r.Has(r.dryRun) {
		failed := false
		for _, name := range slices.Compact(slices.Sorted(slices.Values(doomed))) {
			if err := r.admin.DeleteTopics([]string{name}); err != nil {
				r.Env.Errorf("ERROR: deleting topic %s", name)
				tool.PrintTrace(r.Env, client.ExecutionError(err))
				failed = true
			}
		}
		if failed {
			return &client.JavaError{Class: "java.lang.RuntimeException", Text: "Encountered an error deleting one or more topics"}
		}
	}
	r.Env.Println("Done.")
	return nil
}
