package fsck

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/tiered/aiven"
	"github.com/highwater/highwater/internal/tiered/remote"
	"github.com/highwater/highwater/internal/vfs"
)

// Check checks all log directories of a node without modifying them. Set the exported fields, then
// call Run once.
type Check struct {
	FS      vfs.FS
	Paths   []string // absolute paths of log directories or of individual partition directories
	Workers int      // number of partitions checked concurrently
	Deep    bool     // also read the records
	Live    bool     // a running broker may be modifying the files
	// Locked contains the paths locked by a running process.
	Locked map[string]bool

	// NodeID, MetadataDir and CleanupPolicy are read from server.properties. Without that file they
	// are kafka.NoBroker and "".
	NodeID        kafka.BrokerID
	MetadataDir   string // metadata.log.dir
	CleanupPolicy string // log.cleanup.policy
	NoCleaner     bool   // log.cleaner.enable is false
	// Complete indicates that Paths contains all log directories of the node, as listed in
	// server.properties.
	Complete bool
	// OnlyController indicates that this node is the only voter, according to
	// controller.quorum.voters or to the checkpoint from the format command.
	OnlyController bool
	// Store, if set, is compared with the catalogue of tiered storage.
	Store *aiven.Store

	bytesRead atomic.Int64
	parts     atomic.Int64 // partitions finished
	total     atomic.Int64 // partitions

	dirs  []*logDir
	image *metadata.Image // nil without a metadata log
	// metadataLost is set if Highwater won't start because its metadata log is lost.
	metadataLost bool
	findings     findings
}

// Progress describes the progress of a check.
type Progress struct {
	Partitions, Total int64
	Bytes             int64 // of segments
}

// Progress returns the progress of the check. It may be called while Run is running.
func (c *Check) Progress() Progress {
	return Progress{Partitions: c.parts.Load(), Total: c.total.Load(), Bytes: c.bytesRead.Load()}
}

// Run performs the check and returns an error only if a directory or the store can't be listed.
func (c *Check) Run() (*Report, error) {
	for _, path := range c.Paths {
		d, err := c.open(path)
		if err != nil {
			return nil, err
		}
		c.dirs = append(c.dirs, d)
	}
	c.agree()
	for _, d := range c.dirs {
		for _, p := range d.dirs {
			k := d.partition(p)
			k.deep, k.live = c.Deep, c.Live
			d.checks = append(d.checks, k)
		}
		c.total.Add(int64(len(d.dirs)))
	}
	c.metadata()
	catalog := c.readCatalog()
	c.partitions()
	c.cross()
	compared, err := catalog.run(context.Background())
	if err != nil {
		return nil, err
	}
	start := c.rehearse()
	r := c.report()
	r.Highwater, r.Remote = start, compared
	return r, nil
}

// open reads the top level of a log directory. If path is the directory of a single partition, it
// reads the parent log directory and checks only that partition.
func (c *Check) open(path string) (*logDir, error) {
	d := &logDir{fs: c.FS, path: path, noCleaner: c.NoCleaner, state: DirState{Locked: c.Locked[path]}}
	slash := strings.LastIndexByte(path, '/')
	name := path[slash+1:]
	if _, ok := logfile.ParseDirName(name); ok && slash > 0 {
		if _, err := c.FS.Stat(path + "/" + logfile.MetaFile); err != nil {
			d.path, d.only = path[:slash], name
		}
	}
	if err := d.read(); err != nil {
		return nil, err
	}
	return d, nil
}

// agree compares the meta.properties files of the directories, as Kafka does at startup.
func (c *Check) agree() {
	var first *logDir
	for i, d := range c.dirs {
		if !d.hasMeta || d.only != "" {
			continue
		}
		name := d.name(logfile.MetaFile)
		const ends = "does not start."
		if c.NodeID != kafka.NoBroker && d.meta.NodeID != kafka.NoBroker && d.meta.NodeID != c.NodeID {
			c.findings.add(Error, name, "meta-properties", ends, "has node id %d, but the configuration says %d", d.meta.NodeID, c.NodeID).
				WayOut = "the directory belongs to another node. Correct log.dirs or node.id."
		}
		for _, o := range c.dirs[:i] {
			if o.hasMeta && o.only == "" && o.meta.DirectoryID == d.meta.DirectoryID && !d.meta.DirectoryID.IsZero() {
				c.findings.add(Error, name, "meta-properties", ends, "directory.id %s is also that of %s", d.meta.DirectoryID, o.path).
					WayOut = "one of them is a copy. Remove it from log.dirs."
			}
		}
		if first == nil {
			first = d
			continue
		}
		if first.meta.ClusterID != d.meta.ClusterID && first.meta.ClusterID != "" && d.meta.ClusterID != "" {
			c.findings.add(Error, name, "meta-properties", ends, "cluster.id %s, and in %s it is %s", d.meta.ClusterID, first.path, first.meta.ClusterID).
				WayOut = "the directories belong to different clusters. Correct log.dirs."
		}
		if first.meta.NodeID != d.meta.NodeID && first.meta.NodeID != kafka.NoBroker && d.meta.NodeID != kafka.NoBroker && c.NodeID == kafka.NoBroker {
			c.findings.add(Error, name, "meta-properties", ends, "node id %d, and in %s it is %d", d.meta.NodeID, first.path, first.meta.NodeID).
				WayOut = "the directories belong to different nodes. Correct log.dirs."
		}
	}
	if first != nil && c.NodeID == kafka.NoBroker {
		c.NodeID = first.meta.NodeID
	}
}

// metadata checks the metadata log first because the partitions are compared with its image.
func (c *Check) metadata() {
	var found *partition
	for _, d := range c.dirs {
		for _, p := range d.checks {
			if !p.meta {
				continue
			}
			if found != nil || (c.Complete && c.MetadataDir != "" && d.path != c.MetadataDir) {
				p.findings.add(Error, p.path, "metadata-place", "does not start.", "a metadata log outside of the metadata directory").
					WayOut = "move it elsewhere, or set metadata.log.dir to this directory."
				p.run()
				c.parts.Add(1)
				continue
			}
			found = p
			m := &metadataLog{fs: c.FS, dir: p.path, p: p}
			m.begin()
			p.run()
			m.finish()
			c.parts.Add(1)
			if !m.failed {
				c.image = m.image
			}
		}
	}
	switch {
	case found == nil:
		c.lost("is missing")
	case found.newestSnapshot <= 0 && !slices.ContainsFunc(found.segments, func(s *segment) bool {
		st, err := c.FS.Stat(s.log)
		return err != nil || st.Size() > 0
	}):
		c.lost("has no record")
	}
}

// lost reports a metadata log that is missing or empty although it must have contained records.
func (c *Check) lost(how string) {
	for _, d := range c.dirs {
		synced := d.offset(logfile.RecoveryPointsFile, kafka.TopicPartition{Topic: kafka.ClusterMetadataTopic})
		begun := c.Complete && d.path == c.MetadataDir && d.meta.Version == 1 && c.hasPartitions()
		if d.only != "" || (synced <= 0 && !begun) {
			continue
		}
		text := "it " + how + ", but there are partitions"
		if synced > 0 {
			text = fmt.Sprintf("it %s, but was synced up to offset %d", how, synced)
		}
		c.metadataLost = c.metadataLost || c.OnlyController
		f := c.findings.add(Error, d.name(metadataDir), "metadata-lost", "starts with an empty metadata log. If it is the only controller, it then has no topics, and renames all partition directories to …-stray.", "%s", text)
		f.Highwater = "does not start if it is the only controller. Otherwise it fetches the metadata from the others, and votes again when it has caught up."
		f.WayOut = "restore the directory before the next start if this is the only controller."
	}
}

// hasPartitions reports whether there is any partition directory other than that of the metadata
// log.
func (c *Check) hasPartitions() bool {
	return slices.ContainsFunc(c.dirs, func(d *logDir) bool {
		return slices.ContainsFunc(d.dirs, func(p logfile.PartitionDir) bool {
			return p.Kind == logfile.Current && p.Partition.Topic != kafka.ClusterMetadataTopic
		})
	})
}

// partitions checks all other partitions, several at a time.
func (c *Check) partitions() {
	work := make(chan *partition)
	var wg sync.WaitGroup
	for range max(c.Workers, 1) {
		wg.Add(1)
		go func() { // ends when work is closed, below
			defer wg.Done()
			scan := scanner{progress: func(n int64) { c.bytesRead.Add(n) }}
			for p := range work {
				p.scan = scan
				p.policy, p.tiered = c.policyOf(p.dir.Partition.Topic), c.tierOf(p.dir.Partition.Topic) == storage.TierOn
				p.run()
				scan = p.scan // keep its buffer for the next partition
				p.scan, p.walk, p.segments = scanner{}, walkState{}, nil
				c.parts.Add(1)
			}
		}()
	}
	for _, d := range c.dirs {
		for _, p := range d.checks {
			if !p.meta {
				work <- p
			}
		}
	}
	close(work)
	wg.Wait()
}

func (c *Check) tierOf(topic string) storage.TierMode {
	if c.image == nil {
		return storage.TierUnknown
	}
	return remote.ModeOf(c.image, topic)
}

// policyOf returns whether a topic is compacted, if the metadata or the configuration specify it.
func (c *Check) policyOf(topic string) cleanupPolicy {
	policy, ok := c.CleanupPolicy, c.CleanupPolicy != ""
	if c.image != nil {
		if c.image.Topic(topic) == nil {
			return policyUnknown
		}
		const key = "cleanup.policy"
		for _, r := range []metadata.Resource{
			{Type: metadata.ResourceTopic, Name: topic},
			{Type: metadata.ResourceBroker, Name: fmt.Sprint(c.NodeID)},
			{Type: metadata.ResourceBroker},
		} {
			k := key
			if r.Type == metadata.ResourceBroker {
				k = "log." + key
			}
			if v, set := c.image.ConfigValue(r, k); set {
				policy, ok = v, true
				break
			}
		}
	}
	switch {
	case !ok && c.image != nil:
		return policyUnset
	case !ok:
		return policyUnknown
	case strings.Contains(policy, "compact"):
		return policyCompacted
	}
	return policyNotCompacted
}

// cross compares the partitions with each other and with the metadata.
func (c *Check) cross() {
	current := map[kafka.TopicPartition]*partition{}
	future := map[kafka.TopicPartition]*partition{}
	kraft := true
	byID := map[kafka.DirectoryID]bool{}
	whole := true
	for _, d := range c.dirs {
		kraft = kraft && d.hasMeta && d.meta.Version == 1
		whole = whole && d.only == ""
		if d.hasMeta && d.only == "" && !d.meta.DirectoryID.IsZero() {
			byID[d.meta.DirectoryID] = true
		}
		for _, p := range d.checks {
			in := current
			switch {
			case p.meta || p.dir.Kind == logfile.Deleted:
				continue
			case p.dir.Kind == logfile.Stray:
				p.findings.add(Note, p.path, "stray-dir", "loads it, does not serve it, and never removes it.", "%s", p.describeStray()).
					WayOut = "remove it if nobody needs its records."
				continue
			case p.dir.Kind == logfile.Future:
				in = future
			}
			stray := kraft && c.image != nil && c.stray(p)
			p.forecast.Stray = stray
			if o := in[p.dir.Partition]; o != nil && !stray && !o.forecast.Stray {
				duplicate(p, o)
			}
			in[p.dir.Partition] = p
			if c.image != nil && kraft && !stray && p.dir.Kind == logfile.Current {
				c.place(d, p, byID)
			}
		}
	}
	for tp, p := range future {
		f := p.findings.add(Note, p.path, "future-dir", "continues to copy the partition into this directory, and then uses this copy instead of the old one.", "a replica that is being moved into this directory")
		if current[tp] == nil && whole && c.Complete {
			f.Text += "; the replica that it should replace is missing"
		}
	}
	if c.image != nil && whole && kraft && c.NodeID != kafka.NoBroker {
		c.absent(current, byID)
	}
}

// duplicate adds a finding about two logs of one partition. If only one is damaged, the finding is
// about that one.
func duplicate(p, other *partition) {
	if other.damaged && !p.damaged {
		p, other = other, p
	}
	f := p.findings.add(Error, p.path, "duplicate", "does not start.", "the partition is also in %s, with offsets %d to %d there and %d to %d here", other.path, other.forecast.StartOffset, other.forecast.EndOffset, p.forecast.StartOffset, p.forecast.EndOffset)
	f.Highwater = "keeps the log that has all records of the other one. If each has records that the other lacks, or the header of a batch is damaged, both are kept, and the partition is offline."
	f.WayOut = "move one of the two elsewhere: the one in the directory that failed most recently."
	switch {
	case other.damaged:
		f.Text += ". Both copies are damaged"
	case p.damaged:
		f.Text += ". Only this copy is damaged"
		f.WayOut = "move the damaged copy, " + p.path + ", elsewhere. Keep it, because it may have records that the other lacks."
	}
}

// describeStray must not make the directory of a moved replica's saved records look empty.
func (p *partition) describeStray() string {
	if p.forecast.EndOffset <= p.forecast.StartOffset {
		return "what a replica has left behind; its log is empty, but any .diverged or .aside files in it have records"
	}
	return fmt.Sprintf("a partition that was not in the metadata, with offsets %d to %d", p.forecast.StartOffset, p.forecast.EndOffset)
}

// stray reports whether Kafka will rename a partition's directory to …-stray. It adds a finding
// with the reason.
func (c *Check) stray(p *partition) bool {
	const kafka = "treats the partition as stray: it renames the directory to …-stray, no longer serves it, and never removes it."
	if p.topicID.IsZero() {
		return c.image.Topic(p.dir.Partition.Topic) != nil // the missing id has its own finding
	}
	t := c.image.TopicByID(p.topicID)
	if t == nil {
		text := "the metadata has no topic with its id " + p.topicID.String()
		if o := c.image.Topic(p.dir.Partition.Topic); o != nil {
			text += fmt.Sprintf(". The topic %s has the id %s, so it was deleted and created again", o.Name, o.ID)
		}
		p.findings.add(Warning, p.path, "stray", kafka, "%s", text)
		return true
	}
	s, ok := t.Partition(p.dir.Partition.Partition)
	switch {
	case !ok:
		p.findings.add(Warning, p.path, "stray", kafka, "the metadata has the topic, but not this partition")
	case c.NodeID >= 0 && !s.HasReplica(c.NodeID):
		p.findings.add(Warning, p.path, "stray", kafka, "according to the metadata, the replicas of the partition are on %v, but this is node %d", s.Replicas, c.NodeID)
	case t.Name != p.dir.Partition.Topic:
		f := p.findings.add(Error, p.path, "topic-id", "serves it under the directory's name, but refuses requests that use the topic id.", "its id is that of the topic %s", t.Name)
		f.WayOut = "the directory was renamed. Give it its old name again."
		if named := c.image.Topic(p.dir.Partition.Topic); named != nil {
			f.Kafka = "starts, but leaves it offline, and some other partitions too."
			f.WayOut = fmt.Sprintf("if the directory was renamed, give it its old name again. If it has records of %s, put the id %s into its %s.", named.Name, named.ID, logfile.PartitionMetadataFile)
		}
		return false
	default:
		return false
	}
	return true
}

// place compares a partition's log directory with the one in the metadata. byID contains the
// directories of this node.
func (c *Check) place(d *logDir, p *partition, byID map[kafka.DirectoryID]bool) {
	t := c.image.TopicByID(p.topicID)
	if t == nil {
		return
	}
	s, ok := t.Partition(p.dir.Partition.Partition)
	id := s.Directory(c.NodeID)
	if ok && d.hasMeta && !d.meta.DirectoryID.IsZero() && !id.IsReserved() && !id.IsZero() && id != d.meta.DirectoryID {
		f := p.findings.add(Note, p.path, "directory", "reports its location to the controller.", "according to the metadata, the partition is in the log directory with id %s, but this one is %s", id, d.meta.DirectoryID)
		if c.Complete && c.leaderless(&s, byID) {
			f.Severity = Error
			f.Kafka = "can't lead the partition, because the controller elects only a leader whose log directory it knows. The broker reports the partition's location to the controller, and can lead it after another restart."
			f.WayOut = "if meta.properties was changed, restore directory.id=" + id.String() + " before the next start."
		}
	}
}

// leaderless reports whether a partition will have no leader, because only this node is eligible
// but doesn't have the log directory listed in the metadata.
func (c *Check) leaderless(p *metadata.Partition, byID map[kafka.DirectoryID]bool) bool {
	id := p.Directory(c.NodeID)
	return !id.IsReserved() && !byID[id] && !slices.ContainsFunc(p.ISR, func(id kafka.BrokerID) bool { return id != c.NodeID })
}

// absent reports partitions that the metadata assigns to this node but that are missing from all of
// its directories.
func (c *Check) absent(current map[kafka.TopicPartition]*partition, byID map[kafka.DirectoryID]bool) {
	if c.image.Broker(c.NodeID) == nil {
		return
	}
	for t := range c.image.Topics() {
		for n, s := range t.Partitions() {
			tp := kafka.TopicPartition{Topic: t.Name, Partition: n}
			if !s.HasReplica(c.NodeID) || current[tp] != nil {
				continue
			}
			id := s.Directory(c.NodeID)
			if !byID[id] && !c.Complete {
				continue // it may be in a directory that isn't being checked
			}
			severity, does := Warning, "creates an empty log, and copies the partition from its leader."
			// If this node has the only replica, a graceful shutdown moves it from the ISR to the
			// ELR.
			if !slices.ContainsFunc(slices.Concat(s.ISR, s.ELR, s.LastKnownELR), func(id kafka.BrokerID) bool { return id != c.NodeID }) {
				severity, does = Error, "creates an empty log and leads the partition with it, so its records are lost."
				if s.LeaderEpoch == 0 && !c.known(tp) {
					severity, does = Warning, "creates an empty log and leads the partition with it. That is right if the partition was created just before the node was killed."
				}
			}
			f := c.findings.add(severity, c.dirOf(id), "absent", does, "according to the metadata, this node has a replica of %s (leader epoch %d), but there is no directory %s", tp, s.LeaderEpoch, tp)
			f.WayOut = "if the partition had records, restore its directory before the start."
		}
	}
}

// known reports whether the partition must have had a directory before: either a log directory was
// closed cleanly, at which point it contained all of its partitions, or a checkpoint refers to
// records of this partition.
func (c *Check) known(tp kafka.TopicPartition) bool {
	return slices.ContainsFunc(c.dirs, func(d *logDir) bool {
		return d.state.Clean || d.offset(logfile.RecoveryPointsFile, tp) > 0 || d.offset(logfile.HighWatermarksFile, tp) > 0
	})
}

func (c *Check) dirOf(id kafka.DirectoryID) string {
	for _, d := range c.dirs {
		if d.hasMeta && d.meta.DirectoryID == id {
			return d.path
		}
	}
	return c.dirs[0].path
}

func (c *Check) report() *Report {
	r := &Report{Live: c.Live}
	for _, d := range c.dirs {
		for _, p := range d.checks {
			d.state.add(p.counts)
			r.Findings = append(r.Findings, p.findings.closed()...)
			if p.dir.Kind != logfile.Deleted {
				r.Partitions = append(r.Partitions, &p.forecast)
			}
		}
		r.Findings = append(r.Findings, d.findings.closed()...)
		if i := slices.IndexFunc(r.Dirs, func(o *DirState) bool { return o.Path == d.path }); i >= 0 {
			r.Dirs[i].add(d.state.Counts)
		} else {
			r.Dirs = append(r.Dirs, &d.state)
		}
	}
	r.Findings = append(r.Findings, c.findings.closed()...)
	r.finish()
	return r
}
