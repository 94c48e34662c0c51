package metalog

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/maintenance/safety"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/record"
)

// Refetch decides whether a node may set a damaged log aside, and fetch the metadata again.
type Refetch struct {
	Start
	Directory kafka.DirectoryID // of the metadata log
	Wait      time.Duration     // for the other controllers, which may be starting too

	Now func() time.Time
	// Sleep returns an error if the start was aborted.
	Sleep func(time.Duration) error
	// Ask sends a request to a controller, and waits for the response.
	Ask     func(to raft.Node, req kmsg.Request, deadline time.Time) (kmsg.Response, error)
	Address func(raft.Node) string // for messages

	deadline time.Time
}

// askEvery is the pause between two questions. It is a guess.
const askEvery = 100 * time.Millisecond

// Allowed reports whether err is damage in a copy of the metadata that the quorum doesn't need. On
// a controller, it waits for the evidence.
func (r *Refetch) Allowed(err error) bool {
	if !r.Files.IsDamage(err) {
		return false
	}
	if !r.Controller {
		return true
	}
	reason := r.awaitOthers()
	if reason != nil {
		r.Warn("keeping the damaged metadata log, because the quorum may need it", "reason", reason)
	}
	return reason == nil
}

func (r *Refetch) inTime() bool { return r.Now().Before(r.deadline) }

// awaitOthers returns nil once the other voters have shown that they have a quorum without this
// node, and the same history. Otherwise it returns the reason, after a bounded wait.
//
// The evidence can be outdated a moment later, so it only keeps the node from giving up a copy that
// may be needed. The votes are protected by raft/catchup.go.
func (r *Refetch) awaitOthers() error {
	others := slices.Clone(r.Others)
	if len(others) == 0 {
		return errors.New("the configuration names no other controller")
	}
	if len(r.Voters) == 2 {
		// The quorum may have grown since. But with an empty log this node would believe the list,
		// and one of two voters votes before it has caught up.
		return errors.New("controller.quorum.voters lists two voters, and the other one alone is no majority")
	}
	own, err := r.Files.QuorumState()
	if err != nil {
		return err
	}
	if own.Epoch < 0 {
		return errors.New("quorum-state is missing, so this node's epoch is unknown")
	}
	sample, err := r.Files.SampleBatch(own.Committed)
	if err != nil {
		return err
	}
	if sample == nil {
		return errors.New("the log has no intact batch to compare with the leader's log")
	}
	r.Warn("metadata log is damaged; asking whether the other controllers have a quorum without this one", "wait", r.Wait)
	r.deadline = r.Now().Add(r.Wait)

	refetch := safety.Refetch{ID: r.ID, Directory: r.Directory, Epoch: own.Epoch, Committed: own.Committed}
	var verdict error // on the newest description
	failed := make(map[raft.Node]error)
	for i := 0; ; {
		q, leader, err := r.askOther(others[i])
		switch {
		case err == nil:
			if err = refetch.Add(q); err == nil {
				err = r.compareLogs(others[i], q.LeaderEpoch, sample)
			}
			if err == nil {
				return nil
			}
			if r.inTime() || verdict == nil { // the end of the wait says less
				verdict = err
			}
		case r.inTime():
			failed[others[i]] = fmt.Errorf("%s: %w", r.Address(others[i]), err)
			// The bootstrap servers need not include the leader.
			if leader.Host != "" && !slices.Contains(others, leader) {
				others = append(others, leader)
			}
			i = (i + 1) % len(others)
		}
		if r.Sleep(askEvery) != nil || !r.inTime() {
			reasons := []error{errors.New("found no leader")}
			for _, to := range others {
				reasons = append(reasons, failed[to])
			}
			return cmp.Or(verdict, errors.Join(reasons...))
		}
	}
}

// askOther returns a controller's description of the quorum if it leads this cluster. Otherwise it
// returns an error, and the leader's address if the controller named it.
func (r *Refetch) askOther(to raft.Node) (q *kmsg.DescribeQuorumResponseTopicPartition, leader raft.Node, err error) {
	// DescribeQuorum has no cluster ID, so a Fetch comes first. It is for epoch 0, so it returns
	// no records.
	fetched, err := r.fetchOnce(to, kmsg.FetchRequestTopicPartition{})
	if err != nil {
		return nil, leader, err
	}
	for _, b := range fetched.Brokers {
		if kafka.BrokerID(b.NodeID) != r.ID {
			leader = raft.Node{Host: b.Host, Port: uint16(b.Port)}
		}
	}

	describe := kmsg.NewPtrDescribeQuorumRequest()
	describe.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: kafka.ClusterMetadataTopic, Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1)}}
	resp, err := r.Ask(to, describe, r.deadline)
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

// compareLogs returns nil if the leader has a batch of this node's log. Epochs and offsets don't
// prove that: controllers with empty disks count them again, under the same cluster ID. The damaged
// log would then be the last copy of the old history.
//
// The leader's log may begin after the sample, for example if it has just fetched a snapshot. A
// later batch proves as much. The earliest one is the most likely to be committed.
func (r *Refetch) compareLogs(leader raft.Node, epoch int32, sample record.Batch) error {
	err := r.compareSample(leader, epoch, sample)
	var gone *sampleGoneError
	if !errors.As(err, &gone) {
		return err
	}
	later, err := r.Files.BatchAfter(gone.logStart)
	if err != nil || later == nil {
		return cmp.Or(err, error(gone))
	}
	return r.compareSample(leader, epoch, later)
}

// sampleGoneError says that the leader's log begins after the batch at offset.
type sampleGoneError struct{ offset, logStart kafka.Offset }

func (e *sampleGoneError) Error() string {
	return fmt.Sprintf("the leader has only a snapshot of offset %d, so the logs can't be compared", e.offset)
}

func (r *Refetch) compareSample(leader raft.Node, epoch int32, sample record.Batch) error {
	offset := sample.BaseOffset()
	fetched, err := r.fetchOnce(leader, kmsg.FetchRequestTopicPartition{CurrentLeaderEpoch: epoch,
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
		return &sampleGoneError{offset, p.LogStartOffset}
	}
	return fmt.Errorf("the leader doesn't have this node's batch at offset %d, so the quorum may have another history", offset)
}

// fetchOnce sends a Fetch without a replica ID, which counts for no commit. The response has one
// partition.
func (r *Refetch) fetchOnce(to raft.Node, p kmsg.FetchRequestTopicPartition) (*kmsg.FetchResponse, error) {
	fetch := kmsg.NewPtrFetchRequest()
	fetch.ClusterID, fetch.ReplicaID, fetch.ReplicaState.ID = &r.ClusterID, int32(kafka.NoBroker), int32(kafka.NoBroker)
	fetch.MaxBytes = max(p.PartitionMaxBytes, 1)
	fetch.Topics = []kmsg.FetchRequestTopic{{Topic: kafka.ClusterMetadataTopic, TopicID: kafka.MetadataTopic, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	resp, err := r.Ask(to, fetch, r.deadline)
	if err != nil {
		return nil, err
	}
	fetched := resp.(*kmsg.FetchResponse)
	if fetched.ErrorCode != 0 || len(fetched.Topics) != 1 || len(fetched.Topics[0].Partitions) != 1 {
		return nil, kerr.ForCode(cmp.Or(fetched.ErrorCode, kerr.UnknownServerError.Code))
	}
	return fetched, nil
}
