package format

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/vfs"
)

// Node formats a node of a static quorum with the latest production features. It skips directories
// that are formatted already. newID returns a random id.
func Node(disk vfs.FS, c *config.Broker, clusterID string, newID func() kafka.UUID) error {
	now := time.Now()
	for _, dir := range Dirs(c) {
		if _, err := logfile.ReadMeta(disk, dir); err == nil {
			continue
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err := disk.MkdirAll(dir); err != nil {
			return fmt.Errorf("create directory %s: %w", dir, err)
		}
		if dir == c.MetadataLogDir {
			records := metadata.Bootstrap(metadata.BootstrapOptions{Version: metadata.LatestProductionVersion})
			if err := WriteBootstrap(disk, dir, now, records, 0, nil); err != nil {
				return err
			}
		}
		m := logfile.Meta{Version: 1, ClusterID: clusterID, NodeID: kafka.BrokerID(c.NodeID), DirectoryID: newID()}
		if err := logfile.WriteMetaDated(disk, dir, m, now); err != nil {
			return err
		}
	}
	return nil
}

// Dirs returns the log directories and the metadata log's directory, sorted and without
// duplicates.
func Dirs(c *config.Broker) []string {
	dirs := slices.Sorted(slices.Values(append(slices.Clone(c.LogDirs), c.MetadataLogDir)))
	return slices.Compact(dirs)
}

// checkpointName is the file name of the snapshot at offset 0, epoch 0.
const checkpointName = "00000000000000000000-0000000000.checkpoint"

// WriteBootstrap writes the first snapshot of the metadata log: a control batch, a batch of
// records, and the footer.
func WriteBootstrap(disk vfs.FS, metadataDir string, at time.Time, records []schema.Record, kraft int16, voters []metadata.Voter) error {
	dir := metadataDir + "/__cluster_metadata-0"
	if err := disk.MkdirAll(dir); err != nil {
		return fmt.Errorf("create directory %s: %w", dir, err)
	}
	now := at.UnixMilli()
	var file []byte
	next := kafka.Offset(0)
	batch := func(control bool, put func(b *record.Builder) error) error {
		o := record.DefaultBatchOptions(next)
		o.LeaderEpoch, o.Control = 0, control
		b := record.NewBuilder(o)
		if err := put(b); err != nil {
			return err
		}
		next += kafka.Offset(b.Len())
		var err error
		file, err = b.AppendTo(file)
		return err
	}
	kinds := []record.ControlType{record.SnapshotHeader, record.KRaftVersion, record.KRaftVoters}
	err := batch(true, func(b *record.Builder) error {
		for i, r := range metadata.BootstrapControl(now, kraft, voters) {
			v, err := r.AppendTo(nil, 0)
			if err != nil {
				return err
			}
			b.Append(now, kinds[i].Key(), v)
		}
		return nil
	})
	if err == nil {
		err = batch(false, func(b *record.Builder) error {
			for _, r := range records {
				v, err := schema.AppendFrame(nil, r, 0)
				if err != nil {
					return err
				}
				b.Append(now, nil, v)
			}
			return nil
		})
	}
	if err == nil {
		err = batch(true, func(b *record.Builder) error {
			v, err := schema.NewSnapshotFooterRecord().AppendTo(nil, 0)
			if err == nil {
				b.Append(now, record.SnapshotFooter.Key(), v)
			}
			return err
		})
	}
	if err == nil {
		err = vfs.WriteFileAtomic(disk, dir, checkpointName, file)
	}
	if err != nil {
		return fmt.Errorf("write %s/%s: %w", dir, checkpointName, err)
	}
	// Make the snapshot read-only to prevent accidental changes.
	if err := os.Chmod(dir+"/"+checkpointName, 0o400); err != nil {
		return fmt.Errorf("make snapshot read-only: %w", err)
	}
	if err := disk.SyncDir(metadataDir); err != nil {
		return fmt.Errorf("sync %s: %w", metadataDir, err)
	}
	return nil
}
