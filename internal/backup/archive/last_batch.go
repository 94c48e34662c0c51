package archive

import (
	"context"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/record"
)

// FillLastBatches sets the Cursor.LastBatch that release 0.5.0 has left out of a state. It stays 0
// where that batch is lost.
func (s *Store) FillLastBatches(ctx context.Context, state *State) error {
	var cursors []*Cursor
	tails := &backup.Point{Summary: state.Summary, Layers: state.Layers}
	add := func(log backup.Log, at *Cursor) {
		if log.Start < log.End && at.LastBatch == 0 {
			log.Start, log.Edits = log.End-1, backup.Edits{}
			tails.Logs, cursors = append(tails.Logs, log), append(cursors, at)
		}
	}
	for i, log := range state.Logs {
		add(log, &state.Cursors[i])
	}
	for i, r := range state.Renewals {
		add(r.Log, &state.Renewals[i].Cursor)
	}
	if cursors == nil {
		return nil
	}
	c, err := s.Salvage(ctx, tails, nil)
	if err != nil {
		return err
	}
	found := map[*backup.Log]uint32{}
	r := &reader{Contents: c, ctx: ctx, each: func(chunks []Chunk) error {
		for _, chunk := range chunks {
			b, _, _ := record.Next(chunk.Batches) // the reader has checked it
			found[chunk.Log] = Fingerprint(b)
		}
		return nil
	}}
	err = r.read(nil)
	for i, at := range cursors {
		at.LastBatch = found[&tails.Logs[i]]
	}
	return err
}

func unlessLoss(err error) error {
	if IsLoss(err) {
		return nil
	}
	return err
}
