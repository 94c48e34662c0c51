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
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/vfs"
)

// This file detects a metadata log that is missing, damaged, or located in another directory.
//
// If this node is the only controller, nobody else has the metadata. Without the log, every
// partition would be set aside as a stray, and the cluster would restart from scratch under the
// same name. So the node refuses to start.
//
// Otherwise the node can fetch the metadata from the other controllers. If the log is missing, it
// does so at once. If the log is damaged, a broker sets it aside first. On a controller the
// operator must do that, because a majority must keep its logs. In both cases a controller doesn't
// vote until it has caught up.

var metadataPartition = kafka.TopicPartition{Topic: kafka.ClusterMetadataTopic}

// metadataPlace returns an error if the metadata log is in another directory of this node than the
// configured one. This happens, for example, when the order of log.dirs changes. The node would
// start with an empty log containing none of its partitions.
func metadataPlace(fsys vfs.FS, c *config.Broker) error {
	name := "/" + metadataPartition.String()
	for _, dir := range allDirs(c) {
		if _, err := fsys.Stat(dir + name); err != nil || dir == c.MetadataLogDir {
			continue
		}
		hint := fmt.Sprintf("Set metadata.log.dir=%s, or list it first in log.dirs, or move the directories back.", dir)
		if _, err := fsys.Stat(c.MetadataLogDir + name); err == nil {
			hint = fmt.Sprintf("There is also one in %s: move away the one that is not this node's newest, and set metadata.log.dir to the directory of the other.", c.MetadataLogDir)
		}
		return &StartError{
			Class: "org.apache.kafka.common.KafkaException",
			Text:  fmt.Sprintf("Found unexpected metadata location in data directory `%s` (the configured metadata directory is %s).", dir+name, c.MetadataLogDir),
			Hint:  hint + " Nothing was changed.",
		}
	}
	return nil
}

// soleVoter reports whether this node is the only voter, in which case no other node has the
// metadata.
//
// The voters of a dynamic quorum are in the log, which may be lost. The checkpoint from the format
// command contains the first voters. A node that is the only one of them would lead with that
// checkpoint alone, so it counts as the only voter, even if others have joined later. Without the
// checkpoint, a node can't lead. It then counts as the only voter if the configuration names no
// other controller to fetch from.
func (n *Node) soleVoter() bool {
	c := n.static
	if len(c.Voters) > 0 {
		return c.IsController && len(c.Voters) == 1 && c.Voters[0].ID == c.NodeID
	}
	if first := raftloop.FirstVoters(n.opts.FS, n.static.MetadataLogDir); first.Len() > 0 {
		return c.IsController && first.Only(n.id)
	}
	return c.IsController && !n.listsOtherControllers()
}

// listsOtherControllers reports whether controller.quorum.bootstrap.servers has an address that
// isn't this node's.
func (s *shared) listsOtherControllers() bool {
	c := s.static
	return slices.ContainsFunc(c.Bootstrap, func(b config.HostPort) bool {
		return !slices.ContainsFunc(c.AdvertisedController, func(own config.Endpoint) bool {
			return b.Port == own.Port && (b.Host == own.Host || b.Host == s.hostName || b.Host == "localhost" || b.Host == "127.0.0.1")
		})
	})
}

// metadataLost reports whether the metadata log has neither records nor a snapshot although it must
// have had some. Any of three signs proves that: the log has a recovery point, there are partitions
// that no other controller could know about, or a controller lacks the bootstrap records too, which
// the format command writes. If no other controller has the metadata, the result is an error.
//
// A log written by Kafka has no recovery point, so opening it truncates it at the first damaged
// batch. If no topics remain after that, the log counts as lost too.
func (n *Node) metadataLost() (bool, error) {
	dir := n.static.MetadataLogDir + "/" + metadataPartition.String()
	entries, err := n.opts.FS.List(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, accessError(fmt.Errorf("list %s: %w", dir, err))
	}
	records, formatted := false, n.exists(n.static.MetadataLogDir+"/"+raftloop.BootstrapFile)
	for _, e := range entries {
		if id, ok := raftloop.ParseSnapshotName(e.Name()); ok {
			if id.Offset > 0 {
				return false, nil
			}
			formatted = true
		}
		if !strings.HasSuffix(e.Name(), ".log") {
			continue
		}
		st, err := n.opts.FS.Stat(dir + "/" + e.Name())
		records = records || err != nil || st.Size() > 0
	}
	missing := ""
	for _, d := range n.dirs {
		if d.Path() == n.static.MetadataLogDir && d.RecoveryPoint(metadataPartition) > 0 {
			if records {
				return false, nil // opening the log will reveal its contents
			}
			return true, n.lostError(fmt.Errorf("%s has no records, but everything below offset %d was synced there", dir, d.RecoveryPoint(metadataPartition)))
		}
		// The error can be ignored because foreign directories were rejected earlier.
		if parts, err := d.Partitions(); err == nil && missing == "" {
			for _, p := range parts {
				if p.Kind == storage.Current {
					missing = d.Path() + "/" + p.Name
					break
				}
			}
		}
	}
	switch {
	case !n.soleVoter():
		if records || formatted || !n.static.IsController {
			return false, nil
		}
		return true, n.lostError(fmt.Errorf("%s has neither records nor the checkpoint that the format command writes", dir))
	case missing == "":
		return false, nil
	case !records:
		return true, n.lostError(fmt.Errorf("%s has no records, but there are partitions, such as %s, that no other controller can know about", dir, missing))
	case !raftloop.NamesTopics(n.opts.FS, n.static.MetadataLogDir):
		return true, n.lostError(fmt.Errorf("%s is damaged, and no topic is left in it, but there are partitions, such as %s, that no other controller can know about", dir, missing))
	}
	return false, nil
}

// lostError returns the error for a lost metadata log, or nil if other controllers have the
// metadata.
func (n *Node) lostError(err error) error {
	if !n.soleVoter() {
		n.log.Warn("metadata log is lost; fetching the metadata from the other controllers", "reason", err)
		return nil
	}
	hint := fmt.Sprintf("Restore it from a backup, because %s. To start a new cluster instead, move away %s and the directories of the partitions. Nothing was changed.",
		n.noOthers(), n.recoveryPoints())
	return &StartError{Text: err.Error(), Hint: hint, Err: err}
}

// noOthers says why this node can't fetch the metadata from another controller.
func (n *Node) noOthers() string {
	switch {
	case len(n.static.Voters) > 0:
		return "no other controller has the metadata"
	case raftloop.FirstVoters(n.opts.FS, n.static.MetadataLogDir).Len() > 0:
		return fmt.Sprintf("this node was formatted as the only controller (if others have joined since, move away %s/%v instead, and start the node again: it then fetches the metadata from them)",
			n.static.MetadataLogDir, metadataPartition)
	}
	return "controller.quorum.bootstrap.servers names no other controller that could have the metadata"
}

// recoveryPoints returns the name of the checkpoint file with the metadata log's recovery point.
func (n *Node) recoveryPoints() string {
	return n.static.MetadataLogDir + "/recovery-point-offset-checkpoint"
}

// shortened reports whether the metadata log ends before the offset up to which it was synced. If
// no other controller has the metadata, the result is an error.
func (n *Node) shortened(l raftloop.Log, synced kafka.Offset) (bool, error) {
	if l.EndOffset() >= synced {
		return false, nil
	}
	err := fmt.Errorf("the log in %s/%v ends at offset %d, but everything below %d was synced: a file is missing or truncated",
		n.static.MetadataLogDir, metadataPartition, l.EndOffset(), synced)
	if n.soleVoter() {
		return true, n.metadataError(err)
	}
	n.log.Warn("metadata log lacks records; fetching them from the other controllers", "reason", err)
	return true, nil
}

// mayFetchAgain reports whether err is damage in a copy of the metadata on which no vote depends.
func (n *Node) mayFetchAgain(err error) bool {
	damaged := errors.As(err, new(*storage.CorruptError)) || errors.As(err, new(*raftloop.SnapshotError))
	return damaged && !n.static.IsController && !unreadable(err) && !errors.As(err, new(*storage.VersionError))
}

// setMetadataAside renames the directory of the metadata log to …-stray.
func (n *Node) setMetadataAside(why error) error {
	dir := n.static.MetadataLogDir + "/" + metadataPartition.String()
	aside := fmt.Sprintf("%s.%x-stray", dir, randomBytes())
	if err := n.opts.FS.Rename(dir, aside); err != nil {
		return errors.Join(why, err)
	}
	n.log.Error("metadata log is damaged; fetching the metadata from the controllers again. Check the disk", "error", why, "damagedLogIn", aside)
	return n.opts.FS.SyncDir(n.static.MetadataLogDir)
}

// metadataError adds a hint to an error from opening the metadata log.
func (n *Node) metadataError(err error) error {
	var s *StartError
	switch {
	case err == nil || errors.As(err, &s):
		return err
	case unreadable(err):
		return accessError(err)
	}
	hint := n.fetchAgain()
	if n.soleVoter() {
		hint = fmt.Sprintf("Restore %s/%v from a backup, because %s. If there is no backup, remove the line of %s from %s. "+
			"The node then continues with the rest of the log, and renames partitions that are not in it to -stray.", n.static.MetadataLogDir, metadataPartition, n.noOthers(), metadataPartition.Topic, n.recoveryPoints())
	}
	var c *storage.CorruptError
	if errors.As(err, &c) {
		switch base := path.Base(c.File); {
		case base == "partition.metadata":
			hint = fmt.Sprintf("Move %s away. The node writes a new one.", c.File)
		case base == raftloop.QuorumStateFile && n.soleVoter():
			hint = fmt.Sprintf("Move %s away. The node writes a new one. It can't have voted for another node, because it is the only voter.", c.File)
		}
	}
	var snapshot *raftloop.SnapshotError
	if errors.As(err, &snapshot) && n.soleVoter() {
		hint = fmt.Sprintf("Restore %s from a backup. Or move it away: the node doesn't need it if the log goes back far enough, or if there is an older snapshot.", snapshot.File)
	}
	var version *storage.VersionError
	if errors.As(err, &version) {
		hint = "A later version wrote the file. Start that version."
	}
	return &StartError{Text: err.Error(), Hint: hint, Err: err}
}

// fetchAgain returns the hint for a node whose metadata other controllers have. It doesn't mention
// a backup: with an old log or an old quorum-state, a controller would forget what it has
// acknowledged and for whom it has voted.
func (n *Node) fetchAgain() string {
	away := n.static.MetadataLogDir + "/" + metadataPartition.String()
	if old := n.static.MetadataLogDir + "/" + raftloop.BootstrapFile; n.exists(old) {
		away += " and " + old
	}
	if !n.static.IsController {
		return fmt.Sprintf("Move away %s, and start the node again. It then fetches the metadata from the controllers.", away)
	}
	return fmt.Sprintf("Move away %s, and start the node again. It then fetches the metadata from the other controllers, and votes again when it has caught up. "+
		"A majority of them must run, so do this on one controller at a time.", away)
}

func (n *Node) exists(name string) bool {
	_, err := n.opts.FS.Stat(name)
	return err == nil
}
