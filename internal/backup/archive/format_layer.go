package archive

import (
	"encoding/binary"
	"fmt"

	"github.com/highwater/highwater/internal/kafka"
)

// layer is the content of an index in format 2. Without the extents, it is that of a list.
type layer struct {
	// Packs has each copy's extents in the order of their offsets.
	Packs []layerPack `json:"Packs"`
}

type layerPack struct {
	pack
	Table   int64    `json:"Table"` // the bytes at the end of its content that aren't batches
	Lane    Lane     `json:"Lane"`
	Extents []extent `json:"Extents,omitempty"`

	fault error // why its table can't be read
}

// extent locates the batches that a pack has of a copy.
type extent struct {
	Copy     int64        `json:"Copy"`
	From     kafka.Offset `json:"From"` // where the copy's previous extent ends
	End      kafka.Offset `json:"End"`
	Position int64        `json:"Position"`
	Size     int64        `json:"Size"`
}

// row is an entry of the table at the end of a pack.
type row struct {
	TopicID   kafka.TopicID `json:"TopicID"`
	Partition int32         `json:"Partition"`
	extent
}

// tableLengthBytes follow a table, so that a pack can be read without any other object.
const tableLengthBytes = 4

// describePack returns the entry of a new pack, and the table that follows its batches.
func describePack(name string, lane Lane, rows []row) (_ layerPack, table []byte) {
	table, _ = encodeJSON(rows) // plain values never fail
	table = binary.BigEndian.AppendUint32(table, uint32(len(table)))
	p := layerPack{pack: pack{name, int64(len(table))}, Table: int64(len(table)), Lane: lane}
	for _, r := range rows {
		p.Extents, p.Size = append(p.Extents, r.extent), p.Size+r.Size
	}
	return p, table
}

func (l *layer) extents() (n int) {
	for _, p := range l.Packs {
		n += len(p.Extents)
	}
	return n
}

// check keeps a made-up layer from crashing its reader.
func (l *layer) check() error {
	for _, p := range l.Packs {
		if err := p.check(); err != nil {
			return err
		}
	}
	return nil
}

func (p *layerPack) check() error {
	valid := p.Table >= tableLengthBytes && p.Table <= p.Size && p.Size <= maxJSON
	for _, e := range p.Extents {
		valid = valid && e.From < e.End && e.Position >= 0 && e.Size > 0 && e.Size <= p.Size-p.Table-e.Position
	}
	if !valid {
		return fmt.Errorf("%w: the entry of pack %s is invalid", ErrDamaged, p.Name)
	}
	return nil
}
