package replay

import (
	"context"
	"slices"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/kafka"
)

// memory keeps what its first complete Read gets, so that the later ones need no store.
type memory struct {
	contents Contents
	calls    [][]archive.Chunk
	whole    bool
}

// InMemory is like WithSpool, without a file.
func InMemory(c Contents) Contents { return &memory{contents: c} }

func (m *memory) Read(ctx context.Context, _ func(*backup.Log) kafka.Offset, each func([]archive.Chunk) error) error {
	if m.whole {
		for _, chunks := range m.calls {
			if err := each(chunks); err != nil {
				return err
			}
		}
		return nil
	}
	m.calls = nil
	err := m.contents.Read(ctx, nil, func(chunks []archive.Chunk) error {
		kept := slices.Clone(chunks)
		for i := range kept {
			kept[i].Batches = slices.Clone(kept[i].Batches)
		}
		m.calls = append(m.calls, kept)
		return each(chunks)
	})
	m.whole = err == nil
	return err
}
