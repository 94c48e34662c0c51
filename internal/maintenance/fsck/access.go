package fsck

import (
	"io/fs"
	"path"
	"slices"

	"github.com/highwater/highwater/internal/log/logfile"
)

// link checks a symbolic link in a log directory, and reports whether that is all there is to do.
func (d *logDir) link(e fs.DirEntry) (done bool) {
	if d.only != "" && d.only != e.Name() {
		return false
	}
	name := d.name(e.Name())
	info, err := d.fs.Stat(name)
	toDirectory := err == nil && info.IsDir()
	p, ofPartition := logfile.ParseDirName(e.Name())
	switch {
	case toDirectory && (ofPartition || e.Name() == logfile.RemoteIndexCacheDir):
		d.directory(e.Name())
	case toDirectory:
		f := d.findings.add(Warning, name, "unknown-dir", "does not start.", "a symbolic link to a directory, whose name does not have the form topic-partition")
		f.Highwater, f.WayOut = "ignores it.", "move the link elsewhere."
	case ofPartition && p.Kind == logfile.Current:
		f := d.findings.add(Error, name, "broken-link", "can't create the partition's log.", "a symbolic link to %s, which is no readable directory", d.fs.LinkTarget(name))
		f.Highwater, f.WayOut = "takes this replica offline.", "mount its disk. If that disk is lost, remove the link while the broker is stopped."
	default:
		return false
	}
	return true
}

// writeChecker is a file system whose files have owners.
type writeChecker interface{ CheckWritable(name string) error }

// checkWritable finds what a node would fail to change. It opens even old segments for writing, and
// may do so long after its start.
func (p *partition) checkWritable(entries []fs.DirEntry) {
	disk, hasOwners := p.fs.(writeChecker)
	if !hasOwners || p.dir.Kind == logfile.Stray {
		return
	}
	if isNodesUser := disk.CheckWritable(path.Dir(p.path)) == nil; !isNodesUser {
		return // this user's rights say nothing about the node's
	}
	names := []string{p.path}
	for _, e := range entries {
		_, suffix, _ := logfile.ParseSegmentName(e.Name())
		if slices.Contains([]string{logfile.LogSuffix, logfile.IndexSuffix, logfile.TimeIndexSuffix, logfile.TxnIndexSuffix}, suffix) {
			names = append(names, p.name(e.Name()))
		}
	}
	for _, name := range names {
		if err := disk.CheckWritable(name); err != nil {
			f := p.findings.add(Error, name, "unwritable", "takes the whole log directory offline, and stops if it was the last one or has the metadata log.", "%v", err)
			f.Highwater = "does the same when it first needs the file, which can be after its start."
			f.WayOut = "give the partition's directory to the broker's user with chown -R, and let that user write with chmod -R u+rwX."
			return // one finding is enough for a partition
		}
	}
}
