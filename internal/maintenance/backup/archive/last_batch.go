package archive

import (
	"context"

	"github.com/highwater/highwater/internal/maintenance/backup"
	"github.com/highwater/highwater/internal/record"
)

// FillLastBatches sets the Cursor.LastBatch that release 0.5.0 has left out of a state. It stays 0
// where that batch is lost.
func (s *Store) FillLastBatches(ctx context.Context, state *State) error {
	cursors := map[*backup.Log]*Cursor{}
	var tails []*backup.Log
	add := func(log backup.Log, at *Cursor) {
		if log.Start < log.End && at.LastBatch == 0 {
			log.Start, log.Edits = log.End-1, backup.Edits{}
			tails, cursors[&log] = append(tails, &log), at
		}
	}
	for i, log := range state.Logs {
		add(log, &state.Cursors[i])
	}
	for i, r := range state.Renewals {
		add(r.Log, &state.Renewals[i].Cursor)
	}
	if tails == nil {
		return nil
	}
	c, err := s.survey(ctx, tails, func(*backup.Log, error) {})
	if err != nil {
		return err
	}
	c.point = &state.Point
	r := &reader{Contents: c, ctx: ctx, failed: func(_ []portion, err error) error { return unlessLoss(err) }}
	r.each = func(chunks []Chunk) error {
		for _, chunk := range chunks {
			b, _, _ := record.Next(chunk.Batches) // the reader has checked it
			cursors[chunk.Log].LastBatch = Fingerprint(b)
		}
		return nil
	}
	return r.read(nil)
}

func unlessLoss(err error) error {
	if IsLoss(err) {
		return nil
	}
	return err
}
