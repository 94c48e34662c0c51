package storage

import (
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
)

// ProducersAt returns the producers at an offset, if that is the local start and they are known.
func (t Tier) ProducersAt(offset kafka.Offset) (_ []logfile.SnapshotEntry, known bool) {
	p, err := t.prefix()
	if err != nil || p.lacksProducers || p.End != offset || t.log.LocalStartOffset() != offset {
		return nil, false
	}
	return p.Producers, true
}
