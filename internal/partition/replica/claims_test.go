package replica

import (
	"errors"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
)

// TestClaimRefusedLog starts with a log that can't be opened, and that the recovered metadata
// places on another broker. It should become a stray only if that broker is elected.
func TestClaimRefusedLog(t *testing.T) {
	for _, granted := range []bool{true, false} {
		m := newMover(t)
		if err := errors.Join(m.open(), m.dirs[0].Close(1), m.dirs[1].Close(1), m.dirs[2].Close(1)); err != nil {
			t.Fatal(err)
		}
		m.replay(change(1, 0, func(c *schema.PartitionChangeRecord) {
			c.Leader, c.ISR, c.Replicas, c.Directories = -1, []int32{}, []int32{8}, []kafka.UUID{dirID("/y")}
		}))
		m.damaged, m.awaitsReports = "/a", func(_ *metadata.Image, p *metadata.Partition) bool { return p.Leader == kafka.NoBroker }
		if err := m.open(); err != nil {
			t.Fatal(err)
		}
		m.commit(topicRecord(2, "other"))
		if len(m.asked) != 1 || m.asked[0].dir != dirID("/a") || !m.set.Claiming() {
			t.Fatalf("claims: %v", m.asked)
		}
		m.commit(change(1, 0, func(c *schema.PartitionChangeRecord) {
			if granted {
				c.Replicas, c.Directories = []int32{8, self}, []kafka.UUID{dirID("/y"), dirID("/a")}
			} else {
				c.Leader, c.ISR = 8, []int32{8}
			}
		}))
		if _, err := m.fsys.Stat("/a/t-0"); (err == nil) != granted || m.set.Claiming() {
			t.Errorf("granted %v: the log: %v; claiming: %v", granted, err, m.set.Claiming())
		}
	}
}
