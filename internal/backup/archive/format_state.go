package archive

import (
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/cut"
	"github.com/highwater/highwater/internal/record"
)

// State is a point, with what a run needs to go on from it.
type State struct {
	backup.Point
	// Cursors has an entry for each of the point's logs.
	Cursors []Cursor `json:"Cursors"`
	// Renewals are new copies that will replace some of the logs.
	Renewals []Renewal `json:"Renewals,omitempty"`
	// Origin names the last run with --full that the state descends from. The Writer sets it.
	Origin serial `json:"Origin,omitempty"`
	// FollowsPoint means that the first copy is done.
	FollowsPoint bool `json:"FollowsPoint,omitempty"`
	// MetadataOffset is the source's, if it shows one.
	MetadataOffset kafka.Offset `json:"MetadataOffset"`
	// Transactional is set once a batch of a transaction has been copied.
	Transactional bool `json:"Transactional,omitempty"`
	// Skipped names the records that have expired since the last point, and weren't copied.
	Skipped []string `json:"Skipped,omitempty"`
	// Notices has the lacks that name Dropped, until a point has them.
	Notices []backup.Lack `json:"Notices,omitempty"`
	// Terms has the highest term that the backup has seen of each pair, by the pair's ID.
	Terms map[string]int64 `json:"Terms,omitempty"`
	// Copies is the highest Log.Copy so far. The Writer sets it.
	Copies int64 `json:"Copies,omitempty"`
	// Checked is the last time that a run has read all objects of a point.
	Checked time.Time `json:"Checked,omitzero"`

	// Former is not stored. Resume sets it in an empty state, to the one that a full copy replaces.
	Former *State `json:"-"`
}

// StoppedByLoss is the Cursor.Stopped of a copy that needs a bad object.
const StoppedByLoss = "an object of its copy is missing or damaged"

// logs returns all logs whose objects must stay.
func (s *State) logs() []backup.Log {
	all := slices.Concat(s.Logs, s.Dropped)
	for _, r := range s.Renewals {
		all = append(all, r.Log)
	}
	return all
}

// Cursor describes how a log was copied.
type Cursor struct {
	Began      int64 `json:"Began,omitempty"` // in milliseconds; 0 until the source has answered
	Bytes      int64 `json:"Bytes,omitempty"`
	FirstBytes int64 `json:"FirstBytes,omitempty"` // when it first reached the end; then at least 1
	// LastBatch is the Fingerprint of the last batch. Release 0.5.0 leaves it out.
	LastBatch uint32 `json:"LastBatch,omitempty"`
	// Unsaved counts the last offsets, which no point has had yet.
	Unsaved int64 `json:"Unsaved,omitempty"`
	// Stopped says why the copy can't be continued.
	Stopped    string                    `json:"Stopped,omitempty"`
	Unfinished map[string]cut.Unfinished `json:"Unfinished,omitempty"`
}

// Fingerprint identifies a batch at its offset. It is never 0.
func Fingerprint(b record.Batch) uint32 { return max(uint32(b.Digest()), 1) }

// Renewal is an unfinished copy.
type Renewal struct {
	backup.Log
	Cursor
}

// index describes some packs in format 1.
type index struct {
	Packs   []pack  `json:"Packs"`
	Entries []entry `json:"Entries"`
}

type pack struct {
	Name string `json:"Name"`
	Size int64  `json:"Size"` // of its content
}

// entry has the batches of one log, from the end of the previous entry on.
type entry struct {
	Previous backup.Link  `json:"Previous,omitzero"`
	From     kafka.Offset `json:"From"`
	Slices   []slice      `json:"Slices"`
}

// slice locates the batches that one pack has of a log.
type slice struct {
	Pack     int          `json:"Pack"`
	Position int64        `json:"Position"`
	Size     int64        `json:"Size"`
	End      kafka.Offset `json:"End"`
}

func (e *entry) end() kafka.Offset { return e.Slices[len(e.Slices)-1].End }

// check keeps a made-up index from crashing its reader, or from leading it in a circle.
func (x *index) check(name string) error {
	for i, e := range x.Entries {
		valid := len(e.Slices) > 0 && e.Previous.Index < name
		for _, s := range e.Slices {
			hasPack := s.Pack >= 0 && s.Pack < len(x.Packs)
			valid = valid && hasPack && s.Position >= 0 && s.Size > 0 && s.Size <= x.Packs[s.Pack].Size-s.Position
		}
		if !valid {
			return fmt.Errorf("%w: entry %d is invalid", ErrDamaged, i)
		}
	}
	return nil
}
