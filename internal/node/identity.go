package node

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/vfs"
)

// identity describes this node according to its log directories.
type identity struct {
	clusterID string
	dirs      map[string]kafka.DirectoryID // by path
	// lost holds the directories that can't be read, by path. The node runs without them.
	lost map[string]error
}

// checkDirs reads meta.properties in every log directory and checks that the files agree with each
// other and with node.id. It changes nothing. The error texts are Kafka's, followed by a hint on
// how to fix the problem.
func checkDirs(fsys vfs.FS, c *config.Broker) (identity, error) {
	id := identity{dirs: make(map[string]kafka.DirectoryID), lost: make(map[string]error)}
	owner := make(map[kafka.DirectoryID]string)
	var missing []string
	for _, dir := range allDirs(c) {
		name := dir + "/meta.properties"
		m, err := logfile.ReadMeta(fsys, dir)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			missing = append(missing, dir)
			continue
		case unreadable(err) && dir != c.MetadataLogDir:
			id.lost[dir] = err // Kafka continues without it, too
			continue
		case unreadable(err):
			return id, accessError(fmt.Errorf("read %s: %w", name, err))
		case err != nil && dir != c.MetadataLogDir && !errors.As(err, new(*logfile.VersionError)):
			id.lost[dir] = fmt.Errorf("%w. %s", err, metaError(fsys, c, dir, err).Hint) // as in Kafka
			continue
		case err != nil:
			return id, metaError(fsys, c, dir, err)
		case m.NodeID == kafka.NoBroker && m.Version == 0:
			// Like Kafka, treat a file without a version as one from ZooKeeper mode, which lacks
			// the node ID.
			return id, metaError(fsys, c, dir, fmt.Errorf("%s is corrupt: node ID not found", name))
		case m.NodeID != kafka.BrokerID(c.NodeID):
			return id, &StartError{
				Text: fmt.Sprintf("Stored node id %d doesn't match previous node id %d in %s. If you moved your data, make sure your configured node id matches. "+
					"If you intend to create a new node, you should remove all data in your data directories.", m.NodeID, c.NodeID, name),
				Hint: fmt.Sprintf("Set node.id=%d, or point log.dirs to this node's own directories.", m.NodeID),
			}
		case m.Version == 0 && c.IsController:
			// A controller needs a formatted directory. The topics in this one are only known to
			// ZooKeeper, so with an empty metadata log they would all be set aside as strays.
			return id, &StartError{
				Text: fmt.Sprintf("%s has version 0. The directory was written in ZooKeeper mode, and a controller can't start in it.", name),
				Hint: "Migrate the cluster to KRaft (see highwater migrate), which moves the metadata out of ZooKeeper into controllers in directories of their own. " +
					"Then start this node with process.roles=broker on this directory. Nothing was changed.",
			}
		case id.clusterID != "" && m.ClusterID != id.clusterID:
			return id, &StartError{
				Text: fmt.Sprintf("Invalid cluster.id in: %s. Expected %s, but read %s", name, id.clusterID, m.ClusterID),
				Hint: "The directories of log.dirs belong to different clusters: remove the foreign one from log.dirs.",
			}
		}
		id.clusterID = m.ClusterID
		if m.DirectoryID.IsReserved() && !m.DirectoryID.IsZero() {
			return id, metaError(fsys, c, dir, fmt.Errorf("Invalid reserved directory ID %v found in %s", m.DirectoryID, dir))
		}
		if !m.DirectoryID.IsZero() {
			if other, twice := owner[m.DirectoryID]; twice {
				return id, &StartError{
					Text: fmt.Sprintf("Duplicate directory ID Optional[%v] found. It was the ID of %s, but also of %s", m.DirectoryID, other, dir),
					Hint: "One of them is a copy of the other: remove directory.id from the copy's meta.properties.",
				}
			}
			owner[m.DirectoryID] = dir
		}
		id.dirs[dir] = m.DirectoryID
	}
	switch {
	case len(id.dirs) == 0 && len(missing) == 0:
		return id, noDirError(id.lost)
	case len(id.dirs) == 0:
		return id, &StartError{
			Text: "No readable meta.properties files found.",
			Hint: missing[0] + " is not formatted. If it had data, check that its disk is mounted. If it is new, generate an ID with `kafka-storage.sh random-uuid`, then run " + formatAdvice(c),
		}
	case len(missing) > 0:
		return id, &StartError{
			Text: fmt.Sprintf("No `meta.properties` found in %s (have you run `kafka-storage.sh` to format the directory?)", missing[0]),
			Hint: fmt.Sprintf("If it has data, check that its disk is mounted, and restore meta.properties. If it is new, run `kafka-storage.sh format --ignore-formatted -t %s -c server.properties`, or remove %s from log.dirs.",
				id.clusterID, missing[0]),
		}
	case id.clusterID == "":
		return id, &StartError{
			Text: "No cluster.id in meta.properties of any log directory.",
			Hint: "It was written by a Kafka in ZooKeeper mode that never started: migrate that cluster to KRaft first.",
		}
	}
	return id, metadataPlace(fsys, c)
}

// metaError returns the error for an invalid meta.properties. Its hint describes what the file
// should contain.
func metaError(fsys vfs.FS, c *config.Broker, dir string, err error) *StartError {
	e := &StartError{Text: err.Error(), Err: err}
	var version *logfile.VersionError
	if errors.As(err, &version) {
		e.Hint = "A later version wrote the file. Start that version. Nothing was changed."
		return e
	}
	cluster := "that of the cluster's other nodes"
	var others []string
	for _, other := range allDirs(c) {
		if m, err := logfile.ReadMeta(fsys, other); err == nil && m.ClusterID != "" {
			cluster = m.ClusterID
			if !m.DirectoryID.IsZero() {
				others = append(others, m.DirectoryID.String())
			}
		}
	}
	which := "the one in the RegisterBrokerRecord of this node"
	if len(others) > 0 {
		which += " that is not " + strings.Join(others, ", ")
	}
	e.Hint = fmt.Sprintf("Restore the file from a backup. If there is none, write these lines to %s/meta.properties: version=1, node.id=%d, cluster.id=%s, and directory.id=ID, where ID is %s, "+
		"as printed by `kafka-dump-log.sh --cluster-metadata-decoder --files` for the metadata log. Nothing was changed.", dir, c.NodeID, cluster, which)
	return e
}

// allDirs returns the log directories and the metadata log directory, without duplicates.
func allDirs(c *config.Broker) []string {
	dirs := append([]string(nil), c.LogDirs...)
	for _, d := range dirs {
		if d == c.MetadataLogDir {
			return dirs
		}
	}
	return append(dirs, c.MetadataLogDir)
}

// dirError explains why a log directory could not be opened, for example because another process
// uses it.
func dirError(dir string, err error) error {
	if errors.Is(err, vfs.ErrLocked) {
		return &StartError{
			Class: "org.apache.kafka.common.KafkaException",
			Text:  fmt.Sprintf("Failed to acquire lock on file .lock in %s. A Kafka instance in another process or thread is using this directory.", dir),
			Hint:  "Stop the other process, or give this node its own log.dirs.",
			Err:   err,
		}
	}
	err = fmt.Errorf("open log directory %s: %w", dir, err)
	if unreadable(err) {
		return accessError(err)
	}
	return err
}

// accessError returns the error for a metadata log directory that can't be read or written. The
// node can't run without it.
func accessError(err error) error {
	return &StartError{
		Class: "java.io.IOException",
		Text:  err.Error(),
		Hint: "The node can't start without this directory, because it has the metadata log. Check the disk, the owner and permissions of the directory, and that its file system is mounted for writing. " +
			"Nothing was changed.",
		Err: err,
	}
}

// loadError adds a hint to an error caused by a foreign directory among the partitions.
func loadError(err error) error {
	var foreign *storage.ForeignDirError
	if !errors.As(err, &foreign) {
		return err
	}
	return &StartError{
		Class: "org.apache.kafka.common.KafkaException", Fatal: "Encountered fatal fault: Error starting LogManager",
		Text: foreign.Error(),
		Hint: fmt.Sprintf("Move %s out of the log directory.", foreign.Path),
		Err:  err,
	}
}

// formatAdvice returns the command that formats a new node, as the end of a sentence.
func formatAdvice(c *config.Broker) string {
	if c.IsController && len(c.Voters) == 0 {
		return "`kafka-storage.sh format --standalone -t ID -c server.properties`. To join an existing cluster, use its ID, and --no-initial-controllers instead of --standalone."
	}
	return "`kafka-storage.sh format -t ID -c server.properties`."
}

// whoseMachine reports whether the directories of a file show that this is its node's machine, or
// that it is another node's. Both are false if they show nothing.
func whoseMachine(disk vfs.FS, c *config.Broker) (here, elsewhere bool) {
	for _, dir := range allDirs(c) {
		meta, err := logfile.ReadMeta(disk, dir)
		if dir == c.MetadataLogDir && errors.Is(err, fs.ErrPermission) {
			return false, false // the node has another user
		}
		if err == nil {
			own := int64(meta.NodeID) == int64(c.NodeID)
			here, elsewhere = here || own, elsewhere || !own
		}
	}
	return here, elsewhere && !here
}

// inspectDirs finds what openDirs would refuse, without locking or changing anything. It returns
// the directories that the node would start without. Directories that all wait for the format
// command are no error.
func (v *validation) inspectDirs(elsewhere bool) (offline []config.Finding) {
	c, before := v.c, len(v.found)
	needed := c.IsBroker && !slices.ContainsFunc(c.LogDirs, func(dir string) bool { return fileInTheWay(v.disk, dir) == "" })
	for _, dir := range allDirs(c) {
		file := fileInTheWay(v.disk, dir)
		text, fix := dir+" can't be a log directory, because "+file+" is a file", "Name a directory in log.dirs and metadata.log.dir."
		switch {
		case file == "":
		case needed || dir == c.MetadataLogDir:
			v.addLocal("", &StartError{Text: text + ".", Hint: fix}, elsewhere)
		case !elsewhere:
			offline = append(offline, config.Finding{Level: config.LevelMistake, Key: "log.dirs", Text: text + ". It remains offline.", Fix: fix})
		}
	}
	if len(v.found) > before || !slices.ContainsFunc(allDirs(c), func(dir string) bool { return formatted(v.disk, dir) }) {
		return offline
	}
	_, err := checkDirs(v.disk, c)
	v.addLocal("", err, elsewhere)
	for _, dir := range c.LogDirs {
		if c.IsBroker && formatted(v.disk, dir) {
			v.addLocal("", foreignDir(v.disk, dir), elsewhere)
		}
	}
	return offline
}

// fileInTheWay returns dir, or the one of its parents, that is not a directory, or else "".
func fileInTheWay(disk vfs.FS, dir string) string {
	info, err := disk.Stat(dir)
	switch parent := path.Dir(dir); {
	case err == nil && !info.IsDir():
		return dir
	case err != nil && parent != dir:
		return fileInTheWay(disk, parent)
	}
	return ""
}

// foreignDir returns the start's error if a log directory has a subdirectory that is no partition.
func foreignDir(disk vfs.FS, dir string) error {
	overlay := vfs.NewOverlay(disk)
	d, err := storage.OpenDir(dir, storage.Options{FS: overlay, Files: storage.NewFiles(overlay, 16)})
	if err != nil {
		return nil // the node may have other rights
	}
	defer d.Abandon() //nolint:errcheck // everything is in memory
	_, err = d.Partitions()
	if _, foreign := errors.AsType[*storage.ForeignDirError](err); foreign {
		return loadError(err)
	}
	return nil
}
