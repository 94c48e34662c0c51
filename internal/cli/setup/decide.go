package setup

// A new cluster needs one controller that is formatted as the only voter. The obvious way is to
// mark one folder for that. But the same folder is installed again after a lost disk, and would
// then begin a second cluster whenever the others are down. Fixed directory ids for all voters are
// no better: a controller with a new disk would vote as its former self, without its promises.
//
// So no folder decides by itself:
//
//  1. Every directory gets a random id. A controller with a new disk is therefore a new voter,
//     which replaces the old one by controller.quorum.auto.join.enable.
//  2. All hosts but the founder are formatted without voters. They can only join.
//  3. The founder asks all other nodes, its witnesses. It joins if one has metadata, and begins the
//     cluster only if each says that it has none. Silence is no answer. Brokers count too, because
//     they may have the last copy.
//  4. A founder that has been a node before never begins. The disks may only be unmounted.
//
// Data of another node or cluster stops the installation. The only exception is the node that the
// package has started, as long as it has no topic. Even its directory is only renamed.

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// directory is what an installation finds in a log directory.
type directory struct {
	path      string
	wanted    bool   // the new configuration names it; otherwise only the installed one does
	clusterID string // "" if it isn't formatted
	nodeID    int32
	hasData   bool // more than a format writes
	hasTopics bool
	inUse     bool // by a running node
}

// survey is the state of a host.
type survey struct {
	clusterID   string // of the folder
	nodeID      int32
	metadataDir string
	dirs        []directory
	packaged    bool // the installed configuration is that of the package's own node
	wasNode     bool // an installation of this folder has ended before
}

// dataPlan says what happens to the log directories.
type dataPlan struct {
	aside       []string // directories of the package's node
	format      []string
	newMetadata bool // the metadata log's directory is among them
	hasHistory  bool // see rule 4
}

func (s survey) plan() (p dataPlan, err error) {
	p.hasHistory = s.wasNode
	running := false
	for _, d := range s.dirs {
		formatted := d.clusterID != ""
		ours := d.clusterID == s.clusterID && d.nodeID == s.nodeID
		switch {
		case !formatted && d.hasData:
			return p, fmt.Errorf("%s has data, but no meta.properties; restore that file, or move the directory away", d.path)
		case ours && !d.wanted:
			return p, fmt.Errorf("%s has data of this node, but the folder's %s no longer names it; if you mean that, edit the host's file too", d.path, configFile)
		case ours:
			running, p.hasHistory = running || d.inUse, p.hasHistory || d.hasData
			continue
		case formatted && s.packaged && !d.hasTopics:
			p.aside = append(p.aside, d.path)
		case formatted:
			return p, fmt.Errorf("%s has data of node %d of the cluster %s, but the folder is for node %d of the cluster %s. "+
				"Check the host and the folder. To give that data up, stop its node, and move the directory away", d.path, d.nodeID, d.clusterID, s.nodeID, s.clusterID)
		}
		if d.wanted {
			p.format, p.newMetadata = append(p.format, d.path), p.newMetadata || d.path == s.metadataDir
		}
	}
	if running && len(p.format) > 0 {
		return p, fmt.Errorf("the node runs, but %s is empty. Mount its disk, or stop the node if you want it formatted", p.format[0])
	}
	return p, nil
}

// answer is what a node says about its metadata.
type answer struct {
	hasMetadata bool
	err         error // it has not answered
}

// errSilent ends an error that may go away if the witnesses are asked again.
var errSilent = errors.New("nothing was changed. Install and start those nodes, let this host reach their port " + metricsPort + ", and repeat this command")

// mayBegin is rules 3 and 4. The answers are by host.
func mayBegin(answers map[string]answer, hasHistory bool) (bool, error) {
	var silent strings.Builder
	for _, name := range slices.Sorted(maps.Keys(answers)) {
		if a := answers[name]; a.err != nil {
			fmt.Fprintf(&silent, "  %s: %v\n", name, a.err)
		} else if a.hasMetadata {
			return false, nil
		}
	}
	switch {
	case silent.Len() > 0:
		return false, fmt.Errorf("this host has no metadata, and can't tell whether the cluster exists, because these nodes don't answer:\n%sSo %w", &silent, errSilent)
	case hasHistory:
		return false, errors.New("this host has been a node of the cluster, but no node has the metadata now. Mount the disks if they still exist. " +
			"With a backup of the metadata, see highwater docs fix/quorum-loss. For an empty cluster, run highwater init with a new --out")
	}
	return true, nil
}

// versions has the digests of a file. A missing one is "".
type versions struct {
	folder    string
	host      string
	installed string // the folder's at the last installation
}

// replaces reports whether the folder's file replaces the host's. An edit on the host stays.
func (v versions) replaces() (bool, error) {
	edited := v.installed != "" && v.host != "" && v.host != v.installed
	switch {
	case v.host == v.folder:
		return false, nil
	case edited && v.folder != v.installed:
		return false, errors.New("it has changed both on this host and in the folder; make the two equal, or move the host's file away")
	}
	return !edited, nil
}
