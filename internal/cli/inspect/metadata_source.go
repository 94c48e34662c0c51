package inspect

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/record"
)

// metaReplay builds an image from the batches of snapshots and segments.
type metaReplay struct {
	image *metadata.Image
	next  kafka.Offset // the next offset of the log to replay
	// open contains a metadata transaction that goes on in the next segment or fetch, or is nil.
	open *metadata.Delta
	// onRecord, if set, sees each record of the log before it is replayed on the image.
	onRecord func(image *metadata.Image, at metadata.Provenance, value []byte)
	// onSnapshot, if set, learns which offsets a snapshot skips.
	onSnapshot func(from, to kafka.Offset)
}

// log replays the complete batches in b, except those that have already been replayed.
func (r *metaReplay) log(b []byte) error {
	d := r.open
	if d == nil {
		d = metadata.NewDelta(r.image)
	}
	r.open = nil
	end, err := r.batches(d, b, nil)
	if err != nil {
		return err
	}
	r.image, _ = d.Apply()
	r.next = max(r.next, end)
	if d.InTransaction() {
		r.open = d
	}
	return nil
}

// snapshot replaces the image with the contents of a snapshot.
func (r *metaReplay) snapshot(id kafka.OffsetAndEpoch, b []byte) error {
	if r.onSnapshot != nil {
		r.onSnapshot(r.next, id.Offset)
	}
	r.next, r.open = 0, nil
	d := metadata.NewDelta(metadata.Empty())
	if _, err := r.batches(d, b, &metadata.Provenance{Offset: id.Offset - 1, Epoch: id.Epoch}); err != nil {
		return err
	}
	r.image, _ = d.Apply()
	r.next = id.Offset
	return nil
}

// batches replays b. at is the position that a snapshot's records represent. It is nil for a log,
// since its records have positions of their own.
func (r *metaReplay) batches(d *metadata.Delta, b []byte, at *metadata.Provenance) (end kafka.Offset, err error) {
	for {
		batch, rest, err := record.Next(b)
		if err == nil && batch != nil {
			err = batch.Check()
		}
		if err != nil || batch == nil {
			return end, err
		}
		b, end = rest, batch.NextOffset()
		if end <= r.next {
			continue
		}
		where := metadata.Provenance{Offset: batch.LastOffset(), Epoch: batch.PartitionLeaderEpoch(), Timestamp: batch.MaxTimestamp()}
		if at != nil {
			at.Timestamp = max(at.Timestamp, where.Timestamp)
			where = *at
		}
		if batch.Control() {
			d.Skip(where)
			continue
		}
		for x, err := range batch.All() {
			if err == nil && at == nil && r.onRecord != nil {
				r.onRecord(d.Image(), where, x.Value)
			}
			if err == nil {
				err = d.ReplayBytes(where, x.Value)
			}
			if err != nil {
				return end, fmt.Errorf("offset %d: %w", batch.BaseOffset(), err)
			}
		}
	}
}

// LoadImage returns the metadata at the end of the log in a directory __cluster_metadata-0, without
// an open transaction. The node may be running. Then the last records may not be committed yet, and
// a file may vanish, which is an error that wraps fs.ErrNotExist.
func LoadImage(dir string) (*metadata.Image, error) {
	if _, err := os.ReadDir(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err // a log that can't be listed must not look like none
	}
	if _, err := newestMetadata(dir); err != nil {
		return nil, ErrNoLog
	}
	return fileSource(dir).load()
}

// ErrNoLog means that a directory is missing, or has no snapshots and segments.
var ErrNoLog = errors.New("no metadata log")

// fileSource is the path of a snapshot, of a segment, or of the directory containing them.
type fileSource string

func (f fileSource) load() (*metadata.Image, error) {
	path := string(f)
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, client.ExecutionError(&client.JavaError{Class: "java.nio.file.NoSuchFileException", Text: path})
	}
	if err != nil {
		return nil, err
	}
	files := []string{path}
	if info.IsDir() {
		if files, err = newestMetadata(path); err != nil {
			return nil, err
		}
	}
	r := &metaReplay{image: metadata.Empty()}
	for _, name := range files {
		if !strings.HasSuffix(name, ".checkpoint") && !strings.HasSuffix(name, ".log") {
			return nil, fmt.Errorf("%s is neither a snapshot (*.checkpoint) nor a segment (*.log) of __cluster_metadata-0", name)
		}
		b, err := os.ReadFile(name)
		if err != nil {
			return nil, err
		}
		if offset, epoch, bad := snapshotName(filepath.Base(name)); bad == nil && strings.HasSuffix(name, ".checkpoint") {
			err = r.snapshot(kafka.OffsetAndEpoch{Offset: kafka.Offset(offset), Epoch: kafka.LeaderEpoch(epoch)}, b)
		} else {
			err = r.log(b)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return r.image, nil
}

// newestMetadata returns the newest snapshot in a directory, followed by the segments.
func newestMetadata(dir string) ([]string, error) {
	snapshots, err := filepath.Glob(filepath.Join(escapeGlob(dir), "*.checkpoint"))
	if err != nil {
		return nil, err
	}
	segments, err := filepath.Glob(filepath.Join(escapeGlob(dir), "*.log"))
	if err != nil {
		return nil, err
	}
	slices.Sort(snapshots)
	slices.Sort(segments)
	if len(segments) > 0 && len(snapshots) > 0 && strings.HasPrefix(filepath.Base(snapshots[len(snapshots)-1]), strings.Repeat("0", 20)) {
		snapshots = nil // the log also contains the records of the first snapshot
	}
	if len(snapshots) > 1 {
		snapshots = snapshots[len(snapshots)-1:]
	}
	if files := slices.Concat(snapshots, segments); len(files) > 0 {
		return files, nil
	}
	return nil, fmt.Errorf("%s contains no snapshots or segments; specify the directory __cluster_metadata-0", dir)
}

func escapeGlob(path string) string {
	return strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`).Replace(path)
}

// liveSource reads a running cluster's metadata log from its active controller, as a broker does.
type liveSource struct {
	a           *client.Admin
	controllers *client.Admin // nil until their addresses are known
	replay      metaReplay
	epoch       kafka.LeaderEpoch // leader epoch of the last record
}

func newLiveSource(a *client.Admin) *liveSource {
	return &liveSource{a: a, replay: metaReplay{image: metadata.Empty()}}
}

// connect makes sure that requests go to controllers, using the addresses provided by the brokers.
func (l *liveSource) connect() error {
	if l.controllers != nil {
		return nil
	}
	if l.a.OnControllers {
		l.controllers = l.a
		return nil
	}
	q, err := l.a.DescribeQuorum()
	if err != nil {
		return err
	}
	var addrs []string
	for _, v := range q.CurrentVoters {
		for _, e := range q.Nodes[v.ReplicaID] {
			addrs = append(addrs, net.JoinHostPort(e.Host, strconv.Itoa(e.Port)))
			break
		}
	}
	if len(addrs) == 0 {
		return errors.New("the brokers did not return the controllers' addresses; specify them with --bootstrap-controller")
	}
	l.controllers, err = l.a.ToControllers(addrs)
	return err
}

func (l *liveSource) load() (*metadata.Image, error) {
	if err := l.connect(); err != nil {
		return nil, err
	}
	q, err := l.controllers.DescribeQuorum()
	if err != nil {
		return nil, err
	}
	for l.replay.next < kafka.Offset(q.HighWatermark) {
		if err := l.fetch(q); err != nil {
			return nil, err
		}
	}
	return l.replay.image, nil
}

// fetch replays the next records, or the leader's snapshot if the leader no longer has those
// records.
func (l *liveSource) fetch(q *client.QuorumState) error {
	p := kmsg.NewFetchRequestTopicPartition()
	p.CurrentLeaderEpoch, p.FetchOffset, p.LastFetchedEpoch, p.LogStartOffset = q.LeaderEpoch, int64(l.replay.next), int32(l.epoch), 0
	p.PartitionMaxBytes = 8 << 20
	t := kmsg.NewFetchRequestTopic()
	t.TopicID, t.Partitions = kafka.MetadataTopic, []kmsg.FetchRequestTopicPartition{p}
	req := kmsg.NewPtrFetchRequest()
	req.MaxWaitMillis, req.MaxBytes, req.SessionEpoch, req.Topics = 500, p.PartitionMaxBytes, -1, []kmsg.FetchRequestTopic{t}
	r, err := l.controllers.Controller("fetchMetadata", req)
	if err != nil {
		return err
	}
	resp := r.(*kmsg.FetchResponse)
	if err := client.CodeError(resp.ErrorCode, nil); err != nil {
		return err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return errors.New("the controller's response does not contain __cluster_metadata")
	}
	got := &resp.Topics[0].Partitions[0]
	if err := client.CodeError(got.ErrorCode, nil); err != nil {
		return err
	}
	if got.SnapshotID.EndOffset >= 0 {
		id := kafka.OffsetAndEpoch{Offset: kafka.Offset(got.SnapshotID.EndOffset), Epoch: kafka.LeaderEpoch(got.SnapshotID.Epoch)}
		b, err := l.snapshot(q.LeaderEpoch, id)
		if err != nil {
			return err
		}
		l.epoch = id.Epoch
		return l.replay.snapshot(id, b)
	}
	before := l.replay.next
	// Records above the high watermark are uncommitted and may still be truncated.
	if err := l.replay.log(committed(got.RecordBatches, kafka.Offset(q.HighWatermark))); err != nil {
		return err
	}
	if l.replay.next == before {
		return errors.New("the controller sent no records, although there are more")
	}
	l.epoch = l.replay.image.Provenance().Epoch
	if l.replay.open != nil { // the image ends before the transaction
		l.epoch = l.replay.open.At().Epoch
	}
	return nil
}

// committed returns the batches in b entirely below the high watermark.
func committed(b []byte, highWatermark kafka.Offset) []byte {
	n := 0
	for {
		batch, rest, err := record.Next(b[n:])
		if err != nil || batch == nil || batch.NextOffset() > highWatermark {
			return b[:n]
		}
		n = len(b) - len(rest)
	}
}

// maxSnapshot is the maximum size in bytes of a snapshot that the shell loads from a cluster. A
// million partitions need a tenth of it.
const maxSnapshot = 2 << 30

// snapshot fetches a snapshot in chunks.
func (l *liveSource) snapshot(leaderEpoch int32, id kafka.OffsetAndEpoch) ([]byte, error) {
	var out []byte
	for {
		p := kmsg.NewFetchSnapshotRequestTopicPartition()
		p.CurrentLeaderEpoch, p.Position = leaderEpoch, int64(len(out))
		p.SnapshotID.EndOffset, p.SnapshotID.Epoch = int64(id.Offset), int32(id.Epoch)
		t := kmsg.NewFetchSnapshotRequestTopic()
		t.Topic, t.Partitions = "__cluster_metadata", []kmsg.FetchSnapshotRequestTopicPartition{p}
		req := kmsg.NewPtrFetchSnapshotRequest()
		req.ReplicaID, req.MaxBytes, req.Topics = -1, 8<<20, []kmsg.FetchSnapshotRequestTopic{t}
		r, err := l.controllers.Controller("fetchMetadataSnapshot", req)
		if err != nil {
			return nil, err
		}
		resp := r.(*kmsg.FetchSnapshotResponse)
		if err := client.CodeError(resp.ErrorCode, nil); err != nil {
			return nil, err
		}
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return nil, errors.New("the controller's response does not contain __cluster_metadata")
		}
		got := &resp.Topics[0].Partitions[0]
		if err := client.CodeError(got.ErrorCode, nil); err != nil {
			return nil, err
		}
		if out = append(out, got.Bytes...); int64(len(out)) >= got.Size {
			return out, nil
		}
		if len(got.Bytes) == 0 || got.Size > maxSnapshot {
			return nil, fmt.Errorf("the controller sent %d of a snapshot's %d bytes", len(out), got.Size)
		}
	}
}
