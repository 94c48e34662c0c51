package node

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/ops/safety"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// This file detects a metadata log that is missing, damaged, or located in another directory.
//
// If this node is the only controller, nobody else has the metadata. Without the log, every
// partition would be set aside as a stray, and the cluster would restart from scratch under the
// same name. So the node refuses to start.
//
// Otherwise the node can fetch the metadata from the other controllers. If the log is missing, it
// does so at once. If the log is damaged, the node sets it aside first. A controller does that only
// if the others have a quorum without it, because a majority must keep its logs. In both cases a
// controller doesn't vote until it has caught up.

// metadataLog is the node's copy of the metadata log, until it is open.
type metadataLog struct {
	*shared
	dirs  *logDirs
	peers *peers
}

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
func (m *metadataLog) soleVoter() bool {
	c := m.static
	if len(c.Voters) > 0 {
		return c.IsController && len(c.Voters) == 1 && c.Voters[0].ID == c.NodeID
	}
	if first := raftloop.FirstVoters(m.dirs.fs, m.static.MetadataLogDir); first.Len() > 0 {
		return c.IsController && first.Only(m.id)
	}
	return c.IsController && !m.listsOtherControllers()
}

// listsOtherControllers reports whether controller.quorum.bootstrap.servers has an address that
// isn't this node's.
func (s *shared) listsOtherControllers() bool {
	return slices.ContainsFunc(s.static.Bootstrap, func(b config.HostPort) bool { return !s.isOwnController(b) })
}

// isOwnController reports whether b is an address of this node's controller.
func (s *shared) isOwnController(b config.HostPort) bool {
	return slices.ContainsFunc(s.static.AdvertisedController, func(own config.Endpoint) bool {
		return b.Port == own.Port && (b.Host == own.Host || b.Host == s.hostName || b.Host == "localhost" || b.Host == "127.0.0.1")
	})
}

// metadataLost reports whether the metadata log has neither records nor a snapshot although it must
// have had some. Any of three signs proves that: the log has a recovery point, there are partitions
// that no other controller could know about, or a controller lacks the bootstrap records too, which
// the format command writes. If no other controller has the metadata, the result is an error.
//
// A log written by Kafka has no recovery point, so opening it truncates it at the first damaged
// batch. If no topics remain after that, the log counts as lost too.
func (m *metadataLog) metadataLost() (bool, error) {
	dir := m.static.MetadataLogDir + "/" + metadataPartition.String()
	entries, err := m.dirs.fs.List(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, accessError(fmt.Errorf("list %s: %w", dir, err))
	}
	records, formatted := false, m.exists(m.static.MetadataLogDir+"/"+raftloop.BootstrapFile)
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
		st, err := m.dirs.fs.Stat(dir + "/" + e.Name())
		records = records || err != nil || st.Size() > 0
	}
	missing := ""
	for _, d := range m.dirs.list {
		if d.Path() == m.static.MetadataLogDir && d.RecoveryPoint(metadataPartition) > 0 {
			if records {
				return false, nil // opening the log will reveal its contents
			}
			return true, m.lostError(fmt.Errorf("%s has no records, but everything below offset %d was synced there", dir, d.RecoveryPoint(metadataPartition)))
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
	case !m.soleVoter():
		if records || formatted || !m.static.IsController {
			return false, nil
		}
		return true, m.lostError(fmt.Errorf("%s has neither records nor the checkpoint that the format command writes", dir))
	case missing == "":
		return false, nil
	case !records:
		return true, m.lostError(fmt.Errorf("%s has no records, but there are partitions, such as %s, that no other controller can know about", dir, missing))
	case !raftloop.NamesTopics(m.dirs.fs, m.static.MetadataLogDir):
		return true, m.lostError(fmt.Errorf("%s is damaged, and no topic is left in it, but there are partitions, such as %s, that no other controller can know about", dir, missing))
	}
	return false, nil
}

// lostError returns the error for a lost metadata log, or nil if other controllers have the
// metadata.
func (m *metadataLog) lostError(err error) error {
	if !m.soleVoter() {
		m.log.Warn("metadata log is lost; fetching the metadata from the other controllers", "reason", err)
		return nil
	}
	hint := fmt.Sprintf("Restore it from a backup, because %s. To start a new cluster instead, move away %s and the directories of the partitions. Nothing was changed.",
		m.noOthers(), m.recoveryPoints())
	return &StartError{Text: err.Error(), Hint: hint, Err: err}
}

// noOthers says why this node can't fetch the metadata from another controller.
func (m *metadataLog) noOthers() string {
	switch {
	case len(m.static.Voters) > 0:
		return "no other controller has the metadata"
	case raftloop.FirstVoters(m.dirs.fs, m.static.MetadataLogDir).Len() > 0:
		return fmt.Sprintf("this node was formatted as the only controller (if others have joined since, move away %s/%v instead, and start the node again: it then fetches the metadata from them)",
			m.static.MetadataLogDir, metadataPartition)
	}
	return "controller.quorum.bootstrap.servers names no other controller that could have the metadata"
}

// recoveryPoints returns the name of the checkpoint file with the metadata log's recovery point.
func (m *metadataLog) recoveryPoints() string {
	return m.static.MetadataLogDir + "/recovery-point-offset-checkpoint"
}

// shortened reports whether the metadata log ends before the offset up to which it was synced. If
// no other controller has the metadata, the result is an error.
func (m *metadataLog) shortened(l raftloop.Log, synced kafka.Offset) (bool, error) {
	if l.EndOffset() >= synced {
		return false, nil
	}
	err := fmt.Errorf("the log in %s/%v ends at offset %d, but everything below %d was synced: a file is missing or truncated",
		m.static.MetadataLogDir, metadataPartition, l.EndOffset(), synced)
	if m.soleVoter() {
		return true, m.metadataError(err)
	}
	m.log.Warn("metadata log lacks records; fetching them from the other controllers", "reason", err)
	return true, nil
}

// mayFetchAgain reports whether err is damage in a copy of the metadata that the quorum doesn't
// need. On a controller, it waits for the evidence.
func (m *metadataLog) mayFetchAgain(ctx context.Context, err error) bool {
	damaged := errors.As(err, new(*storage.CorruptError)) || errors.As(err, new(*raftloop.SnapshotError))
	if !damaged || unreadable(err) || errors.As(err, new(*storage.VersionError)) {
		return false
	}
	if !m.static.IsController {
		return true
	}
	reason := m.awaitOthers(ctx)
	if reason != nil {
		m.log.Warn("keeping the damaged metadata log, because the quorum may need it", "reason", reason)
	}
	return reason == nil
}

const (
	// electionsAwaited is for how many fetch and election timeouts the node waits for the others,
	// which may be starting too. That is 15 s with Kafka's defaults. The value is a guess.
	electionsAwaited = 5
	askOthersEvery   = 100 * time.Millisecond
)

// awaitOthers returns nil once the other voters have shown that they have a quorum without this
// node, and the same history. Otherwise it returns the reason, after a bounded wait.
//
// The evidence can be outdated a moment later, so it only keeps the node from giving up a copy that
// may be needed. The votes are protected by raft/catchup.go.
func (m *metadataLog) awaitOthers(ctx context.Context) error {
	c, others := m.static, m.otherControllers()
	if len(others) == 0 {
		return errors.New("the configuration names no other controller")
	}
	if len(c.Voters) == 2 {
		// The quorum may have grown since. But with an empty log this node would believe the list,
		// and one of two voters votes before it has caught up.
		return errors.New("controller.quorum.voters lists two voters, and the other one alone is no majority")
	}
	dir := c.MetadataLogDir + "/" + metadataPartition.String()
	own, err := raftloop.ReadQuorumState(m.dirs.fs, dir)
	if err != nil {
		return err
	}
	if own.Epoch < 0 {
		return errors.New("quorum-state is missing, so this node's epoch is unknown")
	}
	sample, err := raftloop.SampleBatch(m.dirs.fs, dir, own.Committed)
	if err != nil {
		return err
	}
	if sample == nil {
		return errors.New("the log has no intact batch to compare with the leader's log")
	}
	wait := electionsAwaited * (c.ControllerQuorumFetchTimeout() + c.ControllerQuorumElectionTimeout())
	m.log.Warn("metadata log is damaged; asking whether the other controllers have a quorum without this one", "wait", wait)
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()

	refetch := safety.Refetch{ID: m.id, Directory: m.dirs.identity.dirs[c.MetadataLogDir], Epoch: own.Epoch, Committed: own.Committed}
	var verdict error // on the newest description
	failed := make(map[raft.Node]error)
	for i := 0; ; {
		q, leader, err := m.askOther(ctx, others[i])
		switch {
		case err == nil:
			if err = refetch.Add(q); err == nil {
				err = m.compareSample(ctx, others[i], q.LeaderEpoch, sample)
			}
			if err == nil {
				return nil
			}
			if ctx.Err() == nil || verdict == nil { // the end of the wait says less
				verdict = err
			}
		case ctx.Err() == nil:
			failed[others[i]] = fmt.Errorf("%s: %w", m.peers.endpoint(others[i]), err)
			// The bootstrap servers need not include the leader.
			if leader.Host != "" && !slices.Contains(others, leader) {
				others = append(others, leader)
			}
			i = (i + 1) % len(others)
		}
		select {
		case <-time.After(askOthersEvery):
		case <-ctx.Done():
			reasons := []error{errors.New("found no leader")}
			for _, to := range others {
				reasons = append(reasons, failed[to])
			}
			return cmp.Or(verdict, errors.Join(reasons...))
		}
	}
}

// otherControllers returns the addresses from which the node would fetch the metadata if it had
// none. It leaves the IDs out, because bootstrap servers have none.
func (m *metadataLog) otherControllers() (others []raft.Node) {
	for _, v := range m.static.Voters {
		if v.ID != m.static.NodeID {
			others = append(others, raft.Node{Host: v.Host, Port: uint16(v.Port)})
		}
	}
	for _, b := range m.static.Bootstrap {
		if len(m.static.Voters) == 0 && !m.isOwnController(b) {
			others = append(others, raft.Node{Host: b.Host, Port: uint16(b.Port)})
		}
	}
	return others
}

// askOther returns a controller's description of the quorum if it leads this cluster. Otherwise it
// returns an error, and the leader's address if the controller named it.
func (m *metadataLog) askOther(ctx context.Context, to raft.Node) (q *kmsg.DescribeQuorumResponseTopicPartition, leader raft.Node, err error) {
	// DescribeQuorum has no cluster ID, so a Fetch comes first. It is for epoch 0, so it returns
	// no records.
	fetched, err := m.fetchOnce(ctx, to, kmsg.FetchRequestTopicPartition{})
	if err != nil {
		return nil, leader, err
	}
	for _, b := range fetched.Brokers {
		if kafka.BrokerID(b.NodeID) != m.id {
			leader = raft.Node{Host: b.Host, Port: uint16(b.Port)}
		}
	}

	describe := kmsg.NewPtrDescribeQuorumRequest()
	describe.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: kafka.ClusterMetadataTopic, Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1)}}
	resp, err := m.askAndWait(ctx, to, describe)
	if err != nil {
		return nil, leader, err
	}
	described := resp.(*kmsg.DescribeQuorumResponse)
	if described.ErrorCode != 0 || len(described.Topics) != 1 || len(described.Topics[0].Partitions) != 1 {
		return nil, leader, kerr.ForCode(cmp.Or(described.ErrorCode, kerr.UnknownServerError.Code))
	}
	q = &described.Topics[0].Partitions[0]
	return q, leader, kerr.ForCode(q.ErrorCode)
}

// compareSample returns nil if the leader has a batch of this node's log. Epochs and offsets don't
// prove that: controllers with empty disks count them again, under the same cluster ID. The damaged
// log would then be the last copy of the old history.
func (m *metadataLog) compareSample(ctx context.Context, leader raft.Node, epoch int32, sample record.Batch) error {
	offset := sample.BaseOffset()
	fetched, err := m.fetchOnce(ctx, leader, kmsg.FetchRequestTopicPartition{CurrentLeaderEpoch: epoch,
		FetchOffset: int64(offset), LastFetchedEpoch: int32(sample.PartitionLeaderEpoch()), PartitionMaxBytes: int32(len(sample))})
	if err == nil {
		err = kerr.ForCode(fetched.Topics[0].Partitions[0].ErrorCode)
	}
	if err != nil {
		return fmt.Errorf("fetch offset %d from the leader: %w", offset, err)
	}
	switch p := &fetched.Topics[0].Partitions[0]; {
	case bytes.HasPrefix(p.RecordBatches, sample):
		return nil
	case p.SnapshotID.EndOffset >= 0:
		return fmt.Errorf("the leader has only a snapshot of offset %d, so the logs can't be compared", offset)
	}
	return fmt.Errorf("the leader doesn't have this node's batch at offset %d, so the quorum may have another history", offset)
}

// fetchOnce sends a Fetch without a replica ID, which counts for no commit. The response has one
// partition.
func (m *metadataLog) fetchOnce(ctx context.Context, to raft.Node, p kmsg.FetchRequestTopicPartition) (*kmsg.FetchResponse, error) {
	fetch := kmsg.NewPtrFetchRequest()
	fetch.ClusterID, fetch.ReplicaID, fetch.ReplicaState.ID = &m.dirs.identity.clusterID, int32(kafka.NoBroker), int32(kafka.NoBroker)
	fetch.MaxBytes = max(p.PartitionMaxBytes, 1)
	fetch.Topics = []kmsg.FetchRequestTopic{{Topic: kafka.ClusterMetadataTopic, TopicID: kafka.MetadataTopic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	resp, err := m.askAndWait(ctx, to, fetch)
	if err != nil {
		return nil, err
	}
	fetched := resp.(*kmsg.FetchResponse)
	if fetched.ErrorCode != 0 || len(fetched.Topics) != 1 || len(fetched.Topics[0].Partitions) != 1 {
		return nil, kerr.ForCode(cmp.Or(fetched.ErrorCode, kerr.UnknownServerError.Code))
	}
	return fetched, nil
}

func (m *metadataLog) askAndWait(ctx context.Context, to raft.Node, req kmsg.Request) (kmsg.Response, error) {
	var resp kmsg.Response
	done := make(chan error, 1)
	m.peers.send(forQuorum, to, req, m.static.ControllerQuorumRequestTimeout(), func(r kmsg.Response, err error) {
		resp = r
		done <- err
	})
	select {
	case err := <-done:
		return resp, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// setMetadataAside renames the directory of the metadata log to …-stray.
//
// A controller's bootstrap.checkpoint moves into that directory first. With that file and no log,
// the node would look newly formatted after a crash, and would vote at once.
func (m *metadataLog) setMetadataAside(why error) error {
	fsys, top := m.dirs.fs, m.static.MetadataLogDir
	dir := top + "/" + metadataPartition.String()
	if m.static.IsController {
		err := fsys.Rename(top+"/"+raftloop.BootstrapFile, dir+"/"+raftloop.BootstrapFile)
		if err == nil || errors.Is(err, fs.ErrNotExist) { // an earlier start may not have synced it
			err = errors.Join(fsys.SyncDir(dir), fsys.SyncDir(top))
		}
		if err != nil {
			return errors.Join(why, err)
		}
	}
	aside := fmt.Sprintf("%s.%x-stray", dir, randomBytes())
	if err := fsys.Rename(dir, aside); err != nil {
		return errors.Join(why, err)
	}
	m.log.Error("metadata log is damaged; fetching the metadata from the controllers again. Check the disk", "error", why, "damagedLogIn", aside)
	return fsys.SyncDir(top)
}

// metadataError adds a hint to an error from opening the metadata log.
func (m *metadataLog) metadataError(err error) error {
	var s *StartError
	switch {
	case err == nil || errors.As(err, &s):
		return err
	case unreadable(err):
		return accessError(err)
	}
	hint := m.fetchAgain()
	if m.soleVoter() {
		hint = fmt.Sprintf("Restore %s/%v from a backup, because %s. If there is no backup, remove the line of %s from %s, %s. "+
			"The node then continues with the rest of the log, and renames partitions that are not in it to -stray.",
			m.static.MetadataLogDir, metadataPartition, m.noOthers(), metadataPartition.Topic, m.recoveryPoints(), storage.LowerCount)
	}
	var c *storage.CorruptError
	if errors.As(err, &c) {
		switch base := path.Base(c.File); {
		case base == "partition.metadata":
			hint = fmt.Sprintf("Move %s away. The node writes a new one.", c.File)
		case base == raftloop.QuorumStateFile && m.soleVoter():
			hint = fmt.Sprintf("Move %s away. The node writes a new one. It can't have voted for another node, because it is the only voter.", c.File)
		}
	}
	var snapshot *raftloop.SnapshotError
	if errors.As(err, &snapshot) && m.soleVoter() {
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
func (m *metadataLog) fetchAgain() string {
	away := m.static.MetadataLogDir + "/" + metadataPartition.String()
	if old := m.static.MetadataLogDir + "/" + raftloop.BootstrapFile; m.exists(old) {
		away += " and " + old
	}
	if !m.static.IsController {
		return fmt.Sprintf("Move away %s, and start the node again. It then fetches the metadata from the controllers.", away)
	}
	return fmt.Sprintf("First start the other controllers, and try again. If most controllers are damaged or lost, or if the others don't have your topics, "+
		"move nothing, and see highwater help quorum-recover. Otherwise do this, on one controller at a time: "+
		"Move away %s, and start the node again. It then fetches the metadata from the other controllers, and votes again when it has caught up.", away)
}

func (m *metadataLog) exists(name string) bool {
	_, err := m.dirs.fs.Stat(name)
	return err == nil
}
