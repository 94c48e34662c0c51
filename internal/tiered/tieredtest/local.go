package tieredtest

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/objstore"
	"github.com/highwater/highwater/internal/tiered"
)

// Local returns a store with the files of LocalTieredStorage, the plug-in of Kafka's own tests. dir
// is the value of rsm.config.dir.
func Local(dir string) tiered.Store { return local{objstore.NewDir(dir)} }

type local struct{ dir *objstore.Dir }

var localSuffixes = [tiered.Parts]string{".index", ".timeindex", ".snapshot", ".leader_epoch_checkpoint", ".txnindex"}

func localKey(s *tiered.Segment, suffix string) string {
	return fmt.Sprintf("kafka-tiered-storage/%s-%s/%020d-%s%s", s.Partition, s.Partition.TopicID, s.Start, s.ID, suffix)
}

func localError(err error) error {
	if errors.Is(err, objstore.ErrMissing) {
		return tiered.ErrMissing
	}
	return err
}

func (l local) Copy(ctx context.Context, s *tiered.Segment, u tiered.Upload) ([]byte, error) {
	err := l.dir.Put(ctx, localKey(s, ".log"), io.NewSectionReader(u.Log, 0, int64(s.Size)))
	for p := range tiered.Parts {
		if err == nil && (u.Parts[p] != nil || p != tiered.TransactionIndex) {
			err = l.dir.Put(ctx, localKey(s, localSuffixes[p]), objstore.Bytes(u.Parts[p]))
		}
	}
	return nil, err
}

func (l local) Read(ctx context.Context, s *tiered.Segment, position int64, into []byte) error {
	return localError(l.dir.Read(ctx, localKey(s, ".log"), position, into))
}

func (l local) Part(ctx context.Context, s *tiered.Segment, p tiered.Part) ([]byte, error) {
	b, err := l.dir.ReadAll(ctx, localKey(s, localSuffixes[p]), 1<<30)
	if p == tiered.TransactionIndex && errors.Is(err, objstore.ErrMissing) {
		return nil, nil
	}
	return b, localError(err)
}

func (l local) Delete(ctx context.Context, s *tiered.Segment) error {
	err := l.dir.Delete(ctx, localKey(s, ".log"))
	for _, suffix := range localSuffixes {
		err = errors.Join(err, l.dir.Delete(ctx, localKey(s, suffix)))
	}
	return err
}

func (l local) Verify(ctx context.Context, s *tiered.Segment) error {
	return l.Read(ctx, s, int64(s.Size)-1, make([]byte, 1))
}

// ReadHeartbeat finds none, because the plug-in's files have no place for them.
func (l local) ReadHeartbeat(context.Context, string, kafka.BrokerID) (tiered.Heartbeat, error) {
	return tiered.Heartbeat{}, tiered.ErrMissing
}

func (l local) WriteHeartbeat(context.Context, string, kafka.BrokerID, tiered.Heartbeat) error {
	return nil
}
