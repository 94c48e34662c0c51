package remote

import (
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/storage"
)

// Retained is storage.Arrivals.Retained for an offset that is only in remote storage. It asks the
// catalogue in memory, and never the store.
func (m *Manager) Retained(log *storage.Log, topic kafka.TopicID, offset kafka.Offset) (newest, bytesAfter int64, known bool) {
	k, err := m.lookAt(log, topic, log.Revision())
	if err != nil {
		return 0, 0, false
	}
	for _, p := range k.After(k.Start) {
		if p.From <= offset {
			newest, known = max(newest, p.MaxTimestamp), offset < p.End
		} else {
			bytesAfter += int64(p.Size)
		}
	}
	return newest, bytesAfter + log.PendingUploadBytes(), known
}
