package maintain

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/standby"
	"github.com/highwater/highwater/internal/tiered"
	"github.com/highwater/highwater/internal/tiered/aiven"
	"github.com/highwater/highwater/internal/tiered/remote"
	"github.com/highwater/highwater/internal/tiered/storeconf"
	"github.com/highwater/highwater/internal/tiered/tieredplan"
)

const aboutTiered = `Recovers tiered topics from the bucket. Each command shows its plan first.

  highwater tiered rebuild --bootstrap-server HOST:PORT --config FILE
      Writes the lost entries of the catalogue again.
  highwater tiered resume --bootstrap-server HOST:PORT --config FILE
      Lets partitions that have lost all their logs go on after their uploaded records.
  highwater tiered diverged --bootstrap-server HOST:PORT --config FILE
      Lists, saves or releases the uploaded records that an unclean election has lost.
  highwater tiered adopt --bootstrap-server HOST:PORT --config FILE --topic NAME
      Restores a topic of a lost cluster, of which only the bucket is left.
  highwater tiered take-over --bootstrap-server HOST:PORT --config FILE
      Lets a cluster that was started from snapshots or a metadata backup delete in its bucket.

`

const tieredExitStatus = "The exit status is 1 if something is left for you to decide or to repair, and 2 for an error.\n"

var tieredHelps = map[string]string{
	"rebuild": `Writes the lost entries of the catalogue, __remote_log_metadata, again from the manifests in the bucket. It deletes nothing.

  highwater tiered rebuild --bootstrap-server HOST:PORT --config server.properties

The user needs Describe and DescribeConfigs on the topics, and Read and Write on the catalogue.
`,
	"resume": `Lets partitions whose replicas have all lost their logs go on after their uploaded records. It aborts the transactions that are open there, and moves back the groups that have passed them.

  highwater tiered resume --bootstrap-server HOST:PORT --config server.properties --offsets all

The user needs Describe and DescribeConfigs on the topics, Read on __remote_log_metadata, and Alter on the cluster. To move a group, it needs Describe and Read on the group, and Read on the topic.
`,
	"adopt": `Restores a topic of a lost cluster from the bucket alone. It creates the topic with its old id and unlimited retention, and then runs rebuild and resume.

  highwater tiered adopt --bootstrap-server HOST:PORT --config server.properties --topic clicks --own-prefix

The user needs what rebuild and resume need.
`,
	"take-over": `Lets a cluster that was started from snapshots or a metadata backup delete in its bucket. Run it only if the original is gone for good.

  highwater tiered take-over --bootstrap-server HOST:PORT --config server.properties

The user needs Read and Write on __remote_log_metadata.
`,
	"diverged": `Lists the uploaded records that an unclean election or a restore from snapshots has lost. It saves them for highwater recover-records, or releases them to retention.

  highwater tiered diverged --bootstrap-server HOST:PORT --config server.properties --save DIRECTORY

The user needs Describe and DescribeConfigs on the topics, and Read on __remote_log_metadata. --release also needs Write on it, and for a leader that takes no writes what resume needs.
`,
}

// RunTiered implements highwater tiered.
func RunTiered(e *tool.Env) int { return runMaintenance(e, tieredCommand) }

// tieredTool gathers the facts for the plans, shows them, and carries them out.
type tieredTool struct {
	*maintenance
	tieredplan.Planner
	file, topicOption, partitionOption, leaveOutOption, ownPrefixOption *tool.Option

	readOnly  bool // the command neither adopts nor releases segments
	ownPrefix bool // the operator says that no other cluster has uploaded there
	adopts    bool // the topic need not exist
	adopted   bool
	confirmed bool

	store   *aiven.Store
	reader  *remote.Inspector
	objects map[kafka.UUID]*aiven.Stored
	running map[int32]bool // by broker
	// restored is the cluster's ID if it was restored from a backup.
	restored     string
	catalogParts int32

	groupSearch
}

func tieredCommand(m *maintenance) error {
	t := &tieredTool{maintenance: m}
	t.Facts, t.SomeOf = tieredFacts{t}, m.someOf
	t.file = m.Value("config", "file", "REQUIRED: The server.properties of a broker, for its bucket and its keys.")
	t.topicOption = m.Value("topic", "name", "Only this topic.")
	t.partitionOption = m.Value("partition", "number", "Only this partition of the topic.")
	t.leaveOutOption = m.Value("leave-out", "id,…", "Segments to pass over, by the ids in their keys. One that has an entry keeps it.")
	t.ownPrefixOption = m.Flag("own-prefix", "In a cluster that was restored from a backup: the original has never used this bucket and prefix. For adopt: no other cluster uses the topic's objects.")
	m.yes = m.Flag("yes", "Don't ask for confirmation.")
	m.dryRun = m.Flag("dry-run", "Show the plan and change nothing.")
	return m.Dispatch(aboutTiered+tieredExitStatus,
		tool.Command{Name: "rebuild", Summary: "write the catalogue's lost entries again", Run: t.rebuildCommand},
		tool.Command{Name: "resume", Summary: "let a partition without logs go on after its uploads", Run: t.resumeCommand},
		tool.Command{Name: "diverged", Summary: "save the uploaded records that an election has lost", Run: t.divergedCommand},
		tool.Command{Name: "adopt", Summary: "restore a lost cluster's topic from the bucket alone", Run: t.adoptCommand},
		tool.Command{Name: "take-over", Summary: "let a copy of a cluster delete in its bucket", Run: t.takeOverCommand})
}

func (t *tieredTool) rebuildCommand() error {
	if err := t.parse(); err != nil {
		return err
	}
	return t.afterSurvey(t.rebuild)
}

func (t *tieredTool) resumeCommand() error {
	offsets := t.Value("offsets", "all|none|first-last", "The uploaded records that consumers should get. A range needs --partition.")
	epoch := t.Value("leader-epoch", "number", "Of several histories, the one that ends in this epoch. It needs --partition.")
	leaveGroups := t.Flag("leave-groups", "Go on although groups with members may skip new records.")
	if err := t.parse(); err != nil {
		return err
	}
	t.LeaveGroups = t.Has(leaveGroups)
	r, err := newResumer(t, offsets, epoch)
	if err != nil {
		return err
	}
	return t.afterSurvey(r.run)
}

func (t *tieredTool) divergedCommand() error {
	t.Is(tool.Reads)
	save := t.Value("save", "directory", "Download the records into .diverged files below this directory.")
	release := t.Flag("release", "Stop keeping the records, so that retention deletes them.").Is(tool.Changes)
	leaveGroups := t.Flag("leave-groups", "With --release: go on although groups with members may skip new records.")
	if err := t.parse(); err != nil {
		return err
	}
	dir, err := t.Get(save)
	switch {
	case err != nil || (t.Has(save) && dir == ""):
		return errors.New("name one directory with --save")
	case t.Has(leaveGroups) && !t.Has(release):
		return errors.New("--leave-groups needs --release")
	}
	t.LeaveGroups, t.readOnly = t.Has(leaveGroups), t.readOnly || !t.Has(release)
	return t.afterSurvey(func() error { return t.diverged(dir, t.Has(release)) })
}

func (t *tieredTool) adoptCommand() error {
	topicID := t.Value("topic-id", "id", "Of several topics with this name, the one with this id.")
	partitions := t.Value("partitions", "number", "The number of partitions, if the last ones have no uploads.")
	factor := t.Value("replication-factor", "number", "The number of replicas. The default is the cluster's.")
	epochs := t.Value("leader-epoch", "partition:epoch,…", "For each partition with several histories, the one that ends in this epoch.")
	if err := t.parse(); err != nil {
		return err
	}
	a, err := newAdopter(t, topicID, partitions, factor, epochs)
	if err != nil {
		return err
	}
	t.adopts = true
	return t.afterSurvey(a.run)
}

// parse reads the command line, and the options that all commands have.
func (t *tieredTool) parse() error {
	if err := t.parseArgs(tieredHelps[t.Command] + tieredExitStatus); err != nil {
		return err
	}
	if len(t.Rest) > 0 {
		return fmt.Errorf("unexpected argument %q; --help lists the options", t.Rest[0])
	}
	t.readOnly, t.ownPrefix = t.Has(t.dryRun), t.Has(t.ownPrefixOption)
	t.groups = sync.OnceValue(t.readGroups)
	return t.parseScope(t.topicOption, t.partitionOption, t.leaveOutOption)
}

// afterSurvey reads the bucket and the cluster, and then calls run.
func (t *tieredTool) afterSurvey(run func() error) error {
	if err := t.openStore(t.file); err != nil {
		return err
	}
	defer t.store.Close()
	if err := t.survey(); err != nil {
		return err
	}
	return run()
}

func (t *tieredTool) parseScope(topic, partition, leaveOut *tool.Option) (err error) {
	if t.Topic, err = t.Get(topic); err != nil {
		return err
	}
	if t.Index, err = t.number(partition); err != nil || (t.Index >= 0 && t.Topic == "") {
		return errors.New("name a partition by its topic and its number, as with --topic clicks --partition 0")
	}
	for _, word := range strings.Fields(strings.ReplaceAll(strings.Join(t.All(leaveOut), " "), ",", " ")) {
		id, err := kafka.ParseUUID(word)
		if err != nil {
			return fmt.Errorf("--leave-out takes ids of segments, which have 22 characters, and not %q", word)
		}
		t.LeftOut = append(t.LeftOut, id)
	}
	return nil
}

// number returns -1 if the option is absent.
func (t *tieredTool) number(o *tool.Option) (int32, error) {
	text, err := t.Get(o)
	if err != nil || !t.Has(o) {
		return -1, err
	}
	n, err := strconv.ParseUint(text, 10, 31)
	return int32(n), err
}

func (t *tieredTool) openStore(file *tool.Option) error {
	wrongFile := errors.New("give --config the file of a broker that has remote.log.storage.system.enable=true")
	name, err := t.Get(file)
	if err != nil || name == "" {
		return wrongFile
	}
	broker, err := tool.LoadBroker(name)
	if err != nil {
		return fmt.Errorf("read --config: %w", err)
	}
	t.store, err = storeconf.OpenObjects(broker)
	if t.store == nil {
		return cmp.Or(err, wrongFile)
	}
	t.reader = remote.NewInspector(t.store)
	if !t.Has(t.dryRun) {
		return nil
	}
	access, err := t.store.Access(t.Env.Context)
	if access != nil {
		t.Env.Println(access.String())
	}
	return err
}

// survey reads the bucket before the catalogue. So an upload that begins meanwhile doesn't look
// like one that has lost its entry.
func (t *tieredTool) survey() error {
	if err := t.connect(); err != nil {
		return err
	}
	if err := t.listBucket(); err != nil {
		return err
	}
	if err := t.readMetadata(); err != nil {
		return err
	}
	if found := t.Named(t.Topic); t.Topic != "" && !t.adopts && int32(len(found.Partitions)) <= max(t.Index, 0) {
		if t.readCatalog() == nil && t.reportOrphans() {
			return tool.Exit(1)
		}
		return fmt.Errorf("the topic %q doesn't exist, lacks that partition, or is hidden from this user", t.Topic)
	}
	if err := t.askIfRestored(); err != nil {
		return fmt.Errorf("ask whether the cluster was restored from a backup: %w", err)
	}
	return t.readCatalog()
}

// confirm asks only once, if one command runs the others.
func (t *tieredTool) confirm() error {
	if t.confirmed {
		return nil
	}
	return t.maintenance.confirm()
}

// askIfRestored needs Describe on the cluster, so it only asks if the answer matters.
func (t *tieredTool) askIfRestored() error {
	if t.ownPrefix || !slices.ContainsFunc(slices.Collect(maps.Values(t.Stored)), t.mayBeOriginals) {
		return nil
	}
	a, err := calls.Standby.Answer(t.Admin.Any("describeCluster", calls.Standby.Request(standby.Query{Kind: standby.AskStatus})))
	if errors.Is(err, extension.ErrUnsupported) {
		return nil
	}
	if errors.Is(err, describe.ErrDenied) && t.readOnly {
		t.Env.Errorf("The user lacks Describe on the cluster. If this cluster was restored from a backup, the output may include segments of the original.")
		return nil
	}
	if err == nil && a.State.Restore.FinishedAt != 0 {
		t.restored = a.ClusterID
		t.markOriginals()
	}
	return err
}

// mayBeOriginals reports whether a segment's topic may have been restored from a backup.
func (t *tieredTool) mayBeOriginals(f *tieredplan.Stored) bool {
	partitions := t.Topics[f.Partition.TopicID].Partitions
	return len(partitions) > 0 && partitions[0].LeaderEpoch >= standby.MinRestoredEpoch
}

// markOriginals marks the segments of the cluster that this one was restored from.
func (t *tieredTool) markOriginals() {
	for _, f := range t.Stored { // any order
		f.OfOriginal = t.restored != "" && t.mayBeOriginals(f) && !tiered.SignedBy(f.ID, t.restored)
	}
}

func (t *tieredTool) listBucket() (err error) {
	t.objects, err = t.store.Inventory(t.Env.Context)
	t.Stored = make(map[kafka.UUID]*tieredplan.Stored, len(t.objects))
	for id, f := range t.objects { // any order
		t.Stored[id] = &tieredplan.Stored{Partition: f.Partition, ID: id, Start: f.Start, Uploaded: f.Uploaded, Complete: f.Complete()}
	}
	return err
}

func (t *tieredTool) readMetadata() error {
	m, err := t.Admin.AllTopics()
	if err != nil {
		return err
	}
	t.Topics, t.running = map[kafka.TopicID]kmsg.MetadataResponseTopic{}, map[int32]bool{}
	for _, topic := range m.Topics {
		if topic.Topic != nil {
			slices.SortFunc(topic.Partitions, func(a, b kmsg.MetadataResponseTopicPartition) int { return cmp.Compare(a.Partition, b.Partition) })
			t.Topics[topic.TopicID] = topic
		}
	}
	for _, b := range m.Brokers {
		t.running[b.NodeID] = true
	}
	t.markOriginals()
	return nil
}

func (t *tieredTool) readCatalog() error {
	var parts []kafka.TopicPartition
	var elections []string
	for _, p := range t.Named(kafka.RemoteLogMetadata).Partitions {
		parts = append(parts, kafka.TopicPartition{Topic: kafka.RemoteLogMetadata, Partition: p.Partition})
		if p.Leader < 0 {
			elections = append(elections, fmt.Sprintf("highwater leader-election %s --election-type unclean --topic %s --partition %d", t.connectOptions(), kafka.RemoteLogMetadata, p.Partition))
		}
	}
	t.catalogParts = int32(len(parts))
	if parts == nil {
		return fmt.Errorf("%s doesn't exist, or is hidden from this user; the brokers create it once enough of them run", kafka.RemoteLogMetadata)
	}
	if elections != nil {
		t.Env.Println("Partitions of the catalogue have no leader. Start their brokers. If their disks are lost, let them start empty:")
		t.Env.Println("  " + strings.Join(elections, "\n  "))
		return tool.Exit(1)
	}
	logs, err := t.logsOf(parts...)
	for _, tp := range client.SortedPartitions(logs) {
		if err := logs[tp].EachCommitted(0, t.replay); err != nil {
			return fmt.Errorf("read %v: %w; highwater doctor says whether it is damaged", tp, err)
		}
	}
	return err
}

func (t *tieredTool) replay(b record.Batch) bool {
	for rec, err := range b.All() {
		if err != nil || b.Control() {
			break
		}
		t.Replay(rec.Value)
	}
	return true
}
