//go:build integration

package drills

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/highwater/highwater/internal/testkit/wait"
)

const (
	highWatermarks = "replication-offset-checkpoint"
	recoveryPoints = "recovery-point-offset-checkpoint"
	metadataLog    = "__cluster_metadata-0"
)

func (c *cluster) homeOf(id int) string { return filepath.Join(c.home, fmt.Sprint(id)) }

// disk returns a node's first or second log directory.
func (c *cluster) disk(id, n int) string { return filepath.Join(c.homeOf(id), fmt.Sprint("disk", n)) }

func (c *cluster) disks(id int) []string {
	if c.twoDisks && c.isBroker(id) {
		return []string{c.disk(id, 1), c.disk(id, 2)}
	}
	return []string{c.disk(id, 1)}
}

// files returns the files in dir that match a pattern. There must be some.
func (c *cluster) files(dir, pattern string) []string {
	c.t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, pattern))
	if err != nil || len(names) == 0 {
		c.t.Fatalf("there is no %s in %s (%v)", pattern, dir, err)
	}
	return names
}

func (c *cluster) remove(dir, pattern string) {
	c.t.Helper()
	for _, name := range c.files(dir, pattern) {
		c.must(os.RemoveAll(name))
	}
}

func (c *cluster) overwrite(dir, pattern string, content []byte) {
	c.t.Helper()
	for _, name := range c.files(dir, pattern) {
		c.must(os.WriteFile(name, content, 0o644))
	}
}

func (c *cluster) copyDir(from, to string) { c.run(exec.Command("cp", "-aT", from, to)) }

// replaceDisk gives a stopped node an empty, formatted disk.
func (c *cluster) replaceDisk(id, n int) {
	c.must(os.RemoveAll(c.disk(id, n)))
	c.format(id)
}

// snapshot copies the disks of a running node as they are at one instant. All nodes stand still
// meanwhile. If the copy is slow, the others would otherwise replace that node's leaders.
func (c *cluster) snapshot(id int) {
	running := c.nodes.Live()
	c.nodes.Freeze(running...)
	for _, disk := range c.disks(id) {
		c.copyDir(disk, disk+".snapshot")
	}
	c.nodes.Thaw(running...)
}

// restoreSnapshots puts the snapshots of stopped nodes in place of their disks.
func (c *cluster) restoreSnapshots(ids ...int) {
	for _, id := range ids {
		for _, disk := range c.disks(id) {
			c.must(os.RemoveAll(disk))
			c.must(os.Rename(disk+".snapshot", disk))
		}
	}
}

// awaitMetadata waits until a node's metadata log has grown by about ten no-op records.
func (c *cluster) awaitMetadata(id int) {
	size := func() int64 {
		info, err := os.Stat(c.files(c.disk(id, 1), metadataLog+"/*.log")[0])
		c.must(err)
		return info.Size()
	}
	before := size()
	wait.Until(c.t, "the metadata log to grow", func() bool { return size() > before+700 })
}

func (c *cluster) mountSmallDisk() {
	disk := c.disk(c.smallDisk, 1)
	c.run(exec.Command("mount", "-t", "tmpfs", "-o", "size=64m", "tmpfs", disk))
	c.t.Cleanup(func() { c.run(exec.Command("umount", disk)) })
}

// freeMiB returns the free space of the small disk.
func (c *cluster) freeMiB() int {
	var st syscall.Statfs_t
	c.must(syscall.Statfs(c.disk(c.smallDisk, 1), &st))
	return int(st.Bavail * uint64(st.Bsize) >> 20)
}

// dir returns the directory of a broker's replica.
func (p *partition) dir(id int) string {
	p.c.t.Helper()
	return p.c.files(p.c.homeOf(id), "disk?/"+p.topic+"-0")[0]
}

// checkpoint returns the partition's offset in a broker's checkpoint file, or 0.
func (p *partition) checkpoint(id int, file string) (offset int64) {
	content, _ := os.ReadFile(filepath.Join(filepath.Dir(p.dir(id)), file)) // it may not exist yet
	for line := range strings.Lines(string(content)) {
		if _, err := fmt.Sscanf(line, p.topic+" 0 %d", &offset); err == nil {
			break
		}
	}
	return offset
}

// awaitCheckpoints waits until brokers have written down the high watermark. That file is synced
// and the records are not, so a broker can then tell what a power failure has taken.
func (p *partition) awaitCheckpoints(ids ...int) {
	for _, id := range ids {
		wait.Equal(p.c.t, p.end, func() int64 { return p.checkpoint(id, highWatermarks) })
	}
}

// loseTail does to a killed broker what a power failure does: the records from first on are gone.
// They must be unsynced.
func (p *partition) loseTail(id, first int) {
	p.c.t.Helper()
	segments := p.c.files(p.dir(id), "*.log")
	p.cutSegment(id, segments[len(segments)-1], first)
}

// cutSegment removes the unsynced records from first on from one segment.
func (p *partition) cutSegment(id int, segment string, first int) {
	p.c.t.Helper()
	content, err := os.ReadFile(segment)
	p.c.must(err)
	key := bytes.Index(content, []byte(p.written[first]))
	if key < 0 {
		p.c.t.Fatalf("record %d is not in %s", first, segment)
	}
	p.cutAt(id, segment, content, key)
}

// cutAt truncates a segment before the last batch that begins below a position.
func (p *partition) cutAt(id int, segment string, content []byte, position int) {
	p.c.t.Helper()
	batch := 0
	for next := 0; next < position; next += 12 + int(binary.BigEndian.Uint32(content[next+8:])) {
		batch = next
	}
	if offset := int64(binary.BigEndian.Uint64(content[batch:])); offset < p.checkpoint(id, recoveryPoints) {
		p.c.t.Fatalf("offset %d of %s was synced", offset, segment)
	}
	p.c.must(os.Truncate(segment, int64(batch)))
}

// removeOldest removes a replica's n oldest segments with their indexes.
func (p *partition) removeOldest(id, n int) {
	for _, segment := range p.c.files(p.dir(id), "*.log")[:n] {
		p.c.remove(p.dir(id), strings.TrimSuffix(filepath.Base(segment), "log")+"*")
	}
}
