package aiven

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/objstore"
	"github.com/highwater/highwater/internal/tiered"
)

// heartbeatDir follows the prefix. Aiven's plug-in never looks there.
const heartbeatDir = "highwater-owner/"

const maxHeartbeatSize = 64 << 10

func (s *Store) heartbeatKey(cluster string, broker kafka.BrokerID) string {
	name := fmt.Sprint(broker)
	if broker == tiered.Contest {
		name = "contest"
	}
	return fmt.Sprintf("%s%s%s-%s.json", s.opt.Prefix, heartbeatDir, url.QueryEscape(cluster), name)
}

// ReadHeartbeat implements tiered.Store.
func (s *Store) ReadHeartbeat(ctx context.Context, cluster string, broker kafka.BrokerID) (h tiered.Heartbeat, _ error) {
	key := s.heartbeatKey(cluster, broker)
	b, err := s.bucket.ReadAll(ctx, key, maxHeartbeatSize)
	if err == nil {
		if err = json.Unmarshal(b, &h); err != nil {
			err = fmt.Errorf("%w; delete this object, unless another copy of this cluster uses the bucket", err)
		}
	}
	return h, s.failed("read", key, err)
}

// WriteHeartbeat implements tiered.Store.
func (s *Store) WriteHeartbeat(ctx context.Context, cluster string, broker kafka.BrokerID, h tiered.Heartbeat) error {
	key := s.heartbeatKey(cluster, broker)
	b, _ := json.Marshal(h) // it has only numbers and text
	return s.failed("write", key, s.bucket.Put(ctx, key, objstore.Bytes(b)))
}
