package serve

import (
	"bufio"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/quorum/salvage"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

const aboutQuorumRecover = `Bootstraps a new controller quorum if a majority of the old controllers is permanently lost.

  highwater quorum-recover DIR…
        compares the copies of the metadata in these log directories, without changing anything
  highwater quorum-recover --controller server.properties DIR…
        also creates the directory of a new controller that starts with the best copy
  highwater quorum-recover --controller server.properties --lost 2,3 DIR…
        the same, and the new quorum elects the best copies of all partitions itself, so the nodes can start in any order

Every node has a copy, including brokers. First stop the nodes, then specify the log directories of all remaining ones.`

// afterQuorumRecover lists the remaining steps. Empty brokers come last: if the metadata doesn't
// name a replica's directory, the controller can't see that the replica is empty, and may elect it.
const afterQuorumRecover = `
Continue in this order. A broker with an empty disk that starts too early may become a leader, and the others would then delete their records.
1. Start the new controllers, and only the brokers that still have their data.
   If a new controller is also a broker and has lost its data, run it with process.roles=controller and only its controller listener for now.
2. Wait until kafka-topics.sh --describe shows no lost broker as a leader. If partitions have no leader then, run
     kafka-leader-election.sh --bootstrap-server … --election-type unclean --all-topic-partitions
   Repeat this until the running brokers lead all partitions of which they have a replica, and no lost broker is in their ISRs.
3. Only then start the brokers with empty disks.`

// aboutOldControllers considers that a controller may have the only copy of a partition.
const aboutOldControllers = `Old controllers that aren't part of the new quorum must never start with their metadata. Empty the directories of one that is only a controller.
If it is a broker too, they hold its records: move only __cluster_metadata-0 out of its log directory, and start it with process.roles=broker and without the controller's listener and controller.quorum.auto.join.enable.`

// afterLost replaces afterQuorumRecover if the new quorum elects the leaders itself.
const afterLost = `
Format the nodes that have empty disks, with --cluster-id %s. Then start all nodes, in any order.
Each partition gets a leader when its replicas have reported their logs. highwater doctor shows which brokers are missing.
`

// quorumRecover implements `quorum-recover`, which bootstraps a new quorum from the best remaining
// copy of the metadata.
type quorumRecover struct {
	*tool.CommandLine
	controllers, lost, yes, force *tool.Option
	now                           time.Time
	fs                            *osfs.FS
}

// RunQuorumRecover implements highwater quorum-recover.
func RunQuorumRecover(e *tool.Env) int {
	t := &quorumRecover{CommandLine: tool.NewCommandLine(e), now: time.Now(), fs: osfs.New("")}
	return tool.Run(t.run, func(err error) { e.Errorf("highwater quorum-recover: %v", err) })
}

func (t *quorumRecover) run() error {
	t.controllers = t.Value("controller", "file", "The server.properties of a new controller on this machine, which starts with the best copy. Can be repeated.")
	t.lost = t.Value("lost", "id,…", "The brokers whose data is lost, or none. The new controllers, which must run Highwater, wait for all other brokers and then elect the best copies.")
	t.yes = t.Flag("yes", "Don't ask for confirmation before writing.")
	t.force = t.Flag("force", "Continue even if a directory can't be read, or if enough of the old controllers remain to elect a leader. "+
		"Newer metadata in that directory is then lost, and old controllers that start again can form a second quorum.")
	if err := t.ParseOrHelp(aboutQuorumRecover); err != nil {
		return err
	}
	var targets []*config.Broker
	dirs := slices.Clone(t.Rest)
	for _, path := range t.All(t.controllers) {
		c, err := readController(path)
		if err != nil {
			return err
		}
		targets = append(targets, c)
		if salvage.HasLog(t.fs, c.MetadataLogDir) {
			dirs = append(dirs, c.MetadataLogDir)
		}
	}
	copies, err := t.copies(dirs)
	if err != nil {
		return err
	}
	best, compared := t.report(copies)
	if !compared.Complete {
		t.Env.Println("Partitions that the copy doesn't know are renamed to -stray, and aren't served. The copy's configs may be outdated, so Highwater's brokers apply neither retention nor compaction until you confirm them.")
		t.Env.Println("Brokers of Apache Kafka don't wait for your confirmation. If a retention was raised after the copy's last record, raise it again before they start.")
		if best.Image, err = controller.HoldDeletions(best.Image); err != nil {
			return err
		}
	}
	var plan *controller.Recovered
	if t.Has(t.lost) {
		if plan, err = t.plan(best); err != nil {
			return err
		}
		// Backups have no quorum-state, and can't be started.
		nodes := slices.DeleteFunc(slices.Clone(copies), func(c *salvage.Copy) bool { return c.Election.Epoch < 0 })
		compared.Majority = len(nodes) > 0 && salvage.Compare(nodes).Majority
	}
	if len(targets) == 0 {
		return nil
	}
	if compared.Majority && !t.Has(t.force) {
		return errors.New("these controllers can elect a leader by themselves: start them. If that fails, repeat the command with --force")
	}
	return t.write(copies, best, plan, targets)
}

func readController(path string) (*config.Broker, error) {
	c, err := ReadConfig(path, nil)
	var s *node.StartError
	switch {
	case errors.As(err, &s):
		return nil, fmt.Errorf("--controller %s: %s", path, s.Hint)
	case err != nil:
		return nil, fmt.Errorf("--controller %s: %w", path, err)
	}
	if !c.IsController {
		return nil, fmt.Errorf("%s: process.roles does not include controller", path)
	}
	return c, nil
}

// copies reads the metadata copies in the directories. An unreadable copy might be the best one, so
// it is an error unless --force is given.
func (t *quorumRecover) copies(dirs []string) ([]*salvage.Copy, error) {
	for i, dir := range dirs {
		if path, err := filepath.Abs(dir); err == nil {
			dirs[i] = path
		}
	}
	slices.Sort(dirs)
	dirs = slices.Compact(dirs)
	if len(dirs) == 0 {
		return nil, errors.New("specify the remaining log directories, including those of brokers")
	}
	var out []*salvage.Copy
	for _, dir := range dirs {
		switch pid, held, err := tool.LockHolder(dir + "/" + logfile.LockFile); {
		case err != nil && !t.Has(t.force):
			return nil, fmt.Errorf("%s may be in use: %w. Fix this, or make sure that the node is stopped and add --force", dir, err)
		case held && pid > 0:
			return nil, fmt.Errorf("%s is in use by process %d: stop the node first", dir, pid)
		case held:
			return nil, fmt.Errorf("%s is in use by a process in another container or on another machine: stop the node first", dir)
		}
		c, err := salvage.Read(t.fs, dir, t.now)
		if err != nil {
			if !errors.Is(err, salvage.ErrNone) && !t.Has(t.force) {
				return nil, fmt.Errorf("%s may contain the best copy, but it can't be read: %w. Fix this, or skip the directory with --force", dir, err)
			}
			t.Env.Printf("%s contains no usable copy: %v\n", dir, err)
			continue
		}
		if len(out) > 0 && c.Meta.ClusterID != out[0].Meta.ClusterID {
			return nil, fmt.Errorf("%s belongs to cluster %s, but %s to %s", dir, c.Meta.ClusterID, out[0].Dir, out[0].Meta.ClusterID)
		}
		out = append(out, c)
	}
	if len(out) == 0 {
		return nil, errors.New("there is no usable copy of the metadata in these directories")
	}
	return out, nil
}

// report prints the copies, and which changes the best one may be missing.
func (t *quorumRecover) report(copies []*salvage.Copy) (*salvage.Copy, salvage.Coverage) {
	best := salvage.Best(copies)
	s := salvage.Compare(copies)
	var rows [][]string
	for _, c := range copies {
		mark, role := "", "observer"
		if c == best {
			mark = "best"
		}
		if slices.ContainsFunc(s.Found, func(k raft.ReplicaKey) bool { return k.ID == c.Meta.NodeID }) {
			role = "voter"
		}
		rows = append(rows, []string{strconv.Itoa(int(c.Meta.NodeID)), role, strconv.FormatInt(c.End, 10), strconv.Itoa(int(c.Epoch)), written(c.Written), mark, c.Dir})
	}
	t.Env.Printf("Cluster %s\n", best.Meta.ClusterID)
	tool.PrintTable(t.Env, []string{"Node", "Role", "LogEnd", "Epoch", "LastRecord", "", "Directory"}, rows)
	t.Env.Printf("\nThe best copy has %s with %s.\n", tool.Many(best.Image.NumTopics(), "topic"), tool.Many(best.Image.NumPartitions(), "partition"))
	var ids []string
	for _, v := range s.Voters {
		ids = append(ids, strconv.Itoa(int(v.ID)))
	}
	since := fmt.Sprintf("Changes after offset %d", best.End-1)
	if !best.Written.IsZero() {
		since += " (" + written(best.Written) + ")"
	}
	switch {
	case s.Complete:
		t.Env.Printf("It is provably complete: %d of the %d controllers (%s) are included, and at least one of them has every committed change.\n", len(s.Found), len(s.Voters), strings.Join(ids, ", "))
	case len(s.Voters) == 0:
		t.Env.Printf("%s may be missing. These directories don't show which nodes were controllers.\n", since)
	case len(s.MayLackRecords) > 0:
		var forgetful []string
		for _, v := range s.MayLackRecords {
			forgetful = append(forgetful, strconv.Itoa(int(v.ID)))
		}
		t.Env.Printf("%s may be missing: %d of the %d controllers (%s) are included, but the copy of %s is a backup or lacks its last records, or that node had lost its disk and was still catching up.\n",
			since, len(s.Found), len(s.Voters), strings.Join(ids, ", "), strings.Join(forgetful, ", "))
	case len(s.Found) == 0:
		t.Env.Printf("%s may be missing: none of the %d controllers (%s) is included.\n", since, len(s.Voters), strings.Join(ids, ", "))
	default:
		t.Env.Printf("%s may be missing: only %d of the %d controllers (%s) are included.\n", since, len(s.Found), len(s.Voters), strings.Join(ids, ", "))
	}
	return best, s
}

func written(at time.Time) string {
	if at.IsZero() {
		return "-"
	}
	return at.UTC().Format("2006-01-02T15:04:05.000Z")
}

// plan prepares the best copy for a quorum that elects the leaders itself, and prints what that
// quorum will wait for.
func (t *quorumRecover) plan(best *salvage.Copy) (*controller.Recovered, error) {
	var lost []kafka.BrokerID
	if text := strings.Join(t.All(t.lost), ","); text != "none" {
		var err error
		if lost, err = controller.ParseBrokerIDs(text); err != nil || len(lost) == 0 {
			return nil, fmt.Errorf("--lost %q: give the ids of brokers, such as 2,3, or the word none", text)
		}
	}
	var age time.Duration
	if !best.Written.IsZero() {
		age = t.now.Sub(best.Written)
	}
	plan, err := controller.Recover(best.Image, lost, age)
	if err != nil {
		return nil, fmt.Errorf("--lost: %w", err)
	}
	t.Env.Printf("\nThe new quorum will wait for the logs of brokers %v", plan.Awaited)
	if len(lost) > 0 {
		t.Env.Printf(", and go on without %v", lost)
	}
	t.Env.Println(".")
	if n := len(plan.Orphans); n > 0 {
		t.Env.Printf("All replicas of %s are lost, so they will have no leader. The first: %v\n", tool.Many(n, "partition"), plan.Orphans[:min(n, 10)])
	}
	return plan, nil
}

// write creates the directories of the new controllers. plan is nil without --lost.
func (t *quorumRecover) write(copies []*salvage.Copy, best *salvage.Copy, plan *controller.Recovered, targets []*config.Broker) error {
	var voters raft.VoterSet
	metas := make([]logfile.Meta, len(targets))
	for i, c := range targets {
		switch {
		case best.KRaft == 0 && len(c.Voters) == 0:
			return fmt.Errorf("node %d: this quorum is static: list the new controllers in controller.quorum.voters", c.NodeID)
		case best.KRaft > 0 && len(c.Voters) > 0:
			// Other controllers with such a file could bootstrap an empty cluster.
			return fmt.Errorf("node %d: this quorum is dynamic (kraft.version %d): replace controller.quorum.voters with controller.quorum.bootstrap.servers, in the files of all nodes", c.NodeID, best.KRaft)
		}
		m, err := t.identity(c, best)
		if err != nil {
			return err
		}
		metas[i] = m
		v := raft.Voter{Key: raft.ReplicaKey{ID: m.NodeID, Directory: m.DirectoryID}, MaxKRaft: 1}
		for _, e := range c.AdvertisedController {
			v.Endpoints = append(v.Endpoints, raft.Endpoint{Listener: e.Listener, Host: e.Host, Port: uint16(e.Port)})
		}
		voters = voters.With(v)
	}
	if best.KRaft == 0 {
		listed := targets[0].Voters
		if len(targets) <= len(listed)/2 {
			return fmt.Errorf("the new controller.quorum.voters lists %d controllers: prepare at least %d of them together, each with --controller. Otherwise the others could bootstrap an empty cluster",
				len(listed), len(listed)/2+1)
		}
		voters = raft.VoterSet{}
		for _, v := range listed {
			voters = voters.With(raft.Voter{Key: raft.ReplicaKey{ID: kafka.BrokerID(v.ID)}})
		}
	}
	t.Env.Println()
	for i, c := range targets {
		t.Env.Printf("Controller %d starts with this copy in %s.", metas[i].NodeID, c.MetadataLogDir)
		if _, err := os.Stat(c.MetadataLogDir + "/__cluster_metadata-0"); err == nil {
			t.Env.Printf(" Its old metadata log is kept there under a name that ends in -stray.")
		}
		t.Env.Println()
	}
	if plan != nil {
		t.Env.Println("Continue only if all nodes are stopped, and the other old controllers can never start again with their metadata.")
		recovered := *best
		recovered.Image, recovered.End = plan.Image, best.End+plan.Skip
		best = &recovered
	}
	if !t.Has(t.yes) {
		t.Env.Printf("Continue? [y/N] ")
		t.Env.Flush()
		line, _ := bufio.NewReader(t.Env.Stdin).ReadString('\n') // no answer means no
		if a := strings.ToLower(strings.TrimSpace(line)); a != "y" && a != "yes" {
			t.Env.Println("Nothing was changed.")
			return tool.Exit(1)
		}
	}
	epoch := salvage.NextEpoch(copies)
	if epoch < 0 {
		return errors.New("the epoch of the old quorum is too high for another recovery")
	}
	for i, c := range targets {
		for _, dir := range c.LogDirs {
			if err := t.format(dir, metas[i], c.MetadataLogDir); err != nil {
				return err
			}
		}
		if !slices.Contains(c.LogDirs, c.MetadataLogDir) {
			if err := t.format(c.MetadataLogDir, metas[i], c.MetadataLogDir); err != nil {
				return err
			}
		}
		id := client.RandomUUID()
		owner := ownerOf(c.MetadataLogDir)
		target := salvage.Target{Dir: c.MetadataLogDir, Voters: voters, Aside: "__cluster_metadata-0." + hex.EncodeToString(id[:]) + "-stray"}
		if err := salvage.Start(t.fs, best, epoch, target); err != nil {
			return err
		}
		if err := owner.take(c.MetadataLogDir); err != nil {
			return err
		}
	}
	t.Env.Println("Done.")
	if best.KRaft > 0 {
		t.Env.Println("controller.quorum.bootstrap.servers of every node must name a new controller. Add more controllers with kafka-metadata-quorum add-controller.")
	} else {
		t.Env.Println("controller.quorum.voters of every node must list the new controllers.")
	}
	t.Env.Println(aboutOldControllers)
	if plan != nil {
		t.Env.Printf(afterLost, best.Meta.ClusterID)
	} else {
		t.Env.Println(afterQuorumRecover)
	}
	if controller.HoldsDeletions(best.Image) {
		t.Env.Println(strings.Join(clusterview.HeldDeletionsAdvice, "\n"))
	}
	return nil
}

// identity returns the meta.properties for a controller's metadata log directory. The directory
// gets a new id unless it contains partitions because the old quorum identifies a voter by this id.
func (t *quorumRecover) identity(c *config.Broker, best *salvage.Copy) (logfile.Meta, error) {
	m, err := logfile.ReadMeta(t.fs, c.MetadataLogDir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		m = logfile.Meta{Version: 1, ClusterID: best.Meta.ClusterID, NodeID: kafka.BrokerID(c.NodeID)}
	case err != nil:
		return m, err
	case m.ClusterID != best.Meta.ClusterID:
		return m, fmt.Errorf("%s belongs to cluster %s, not to %s", c.MetadataLogDir, m.ClusterID, best.Meta.ClusterID)
	case m.NodeID != kafka.BrokerID(c.NodeID):
		return m, fmt.Errorf("%s belongs to node %d, not to %d", c.MetadataLogDir, m.NodeID, c.NodeID)
	case c.IsBroker && m.DirectoryID != (kafka.UUID{}):
		return m, nil
	}
	m.DirectoryID = client.RandomUUID()
	return m, nil
}

// format writes a directory's meta.properties if it doesn't have one or if it is the metadata log's
// directory.
func (t *quorumRecover) format(dir string, m logfile.Meta, metadataDir string) error {
	if dir != metadataDir {
		if _, err := logfile.ReadMeta(t.fs, dir); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		m.DirectoryID = client.RandomUUID()
	}
	if err := t.fs.MkdirAll(dir); err != nil {
		return fmt.Errorf("create directory %s: %w", dir, err)
	}
	return logfile.WriteMetaDated(t.fs, dir, m, t.now)
}

// owner is the user and group that owned a directory before root wrote to it.
type owner struct{ uid, gid int }

// ownerOf returns the owner of a directory. The zero value is root.
func ownerOf(dir string) owner {
	var st syscall.Stat_t
	if syscall.Stat(dir, &st) != nil {
		return owner{}
	}
	return owner{int(st.Uid), int(st.Gid)}
}

// take changes the owner of the files that this command created so that the node's user can write
// to them.
func (o owner) take(dir string) error {
	if os.Geteuid() != 0 || o == (owner{}) {
		return nil
	}
	for _, name := range []string{logfile.LockFile, "meta.properties", "recovery-point-offset-checkpoint", "__cluster_metadata-0"} {
		err := filepath.WalkDir(filepath.Join(dir, name), func(path string, _ fs.DirEntry, err error) error {
			if err == nil {
				err = os.Lchown(path, o.uid, o.gid)
			}
			return err
		})
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("change owner of %s: %w", dir, err)
		}
	}
	return nil
}
