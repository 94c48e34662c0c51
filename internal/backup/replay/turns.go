package replay

import (
	"context"
	"slices"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/kafka"
)

// turns gives the logs of one partition one after another. A point may have several dropped copies
// of a partition, and a single read would mix their records in the order of the packs.
type turns struct {
	contents Contents
	turn     map[*backup.Log]int
	count    int
}

func inTurns(c Contents, p *backup.Point, topic string) Contents {
	turn, count := turnsOf(p, topic)
	if count <= 1 {
		return c
	}
	return &turns{c, turn, count}
}

// turnsOf numbers the logs of each partition from 0 on. most is the highest count of a partition.
func turnsOf(p *backup.Point, topic string) (turn map[*backup.Log]int, most int) {
	turn, counts := map[*backup.Log]int{}, map[int32]int{}
	for i := range p.Logs {
		if log := &p.Logs[i]; log.Topic == topic {
			turn[log] = counts[log.Partition]
			counts[log.Partition]++
			most = max(most, counts[log.Partition])
		}
	}
	return turn, most
}

func (t *turns) Read(ctx context.Context, from func(*backup.Log) kafka.Offset, each func([]archive.Chunk) error) error {
	for turn := range t.count {
		err := t.contents.Read(ctx, from, func(chunks []archive.Chunk) error {
			return each(slices.DeleteFunc(slices.Clone(chunks), func(c archive.Chunk) bool { return t.turn[c.Log] != turn }))
		})
		if err != nil {
			return err
		}
	}
	return nil
}
