package memfs

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
)

// Crash simulates a power failure and returns a file system in one of the states that the disk may
// be in afterwards, chosen with rng. Everything that was synced is preserved. For everything else:
//
//   - Changes of names (creations, renames, removals) without a subsequent SyncDir are kept or
//     lost: all, none, a prefix or any subset.
//   - Unsynced writes to a file are kept or lost block by block (512 bytes or 4 KiB), in any order.
//     The file may have its new size, but zeros instead of the data. The last write that is kept
//     may be torn at any byte.
//
// Afterwards, the old FS and its open files return ErrPowerFailure. Crash may be called again on
// the old FS to get another outcome of the same power failure. A file that has lost its name is
// gone.
func (m *FS) Crash(rng *rand.Rand) *FS {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := crash{rng: rng, block: 512, files: map[*node]*node{}}
	if rng.IntN(2) == 0 {
		c.block = 4096
	}
	// Decide once how much this power failure loses overall. If each write were decided separately,
	// "all kept" and "all lost" would never occur in a long run.
	c.names = c.subset(m.unsafeNames())
	c.keepData = [...]float64{0, 1, 0.5, 0.9, -1}[rng.IntN(5)]
	m.crashed = true
	out := New()
	out.capacity, out.now, out.boots = m.capacity, m.now, m.boots+1
	out.root = c.dir(m.root)
	out.used = out.root.size()
	return out
}

// Restart ends the process that uses m, without a reboot. It returns the file system of the next
// process, which has the same page cache: nothing is lost, and nothing is synced. The old FS and
// its open files return ErrPowerFailure.
func (m *FS) Restart() *FS {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.crashed = true
	out := New()
	out.root, out.capacity, out.used, out.now, out.boots = m.root, m.capacity, m.used, m.now, m.boots
	return out
}

// DropCache empties the page cache, except for the writes that are still to be synced. Those whose
// sync has failed are replaced by what the disk has, or by zeros. It returns the names of the files
// whose content has changed.
func (m *FS) DropCache() (changed []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.root.dropCache(".")
}

func (n *node) dropCache(name string) (changed []string) {
	for _, base := range sortedKeys(n.names) {
		changed = append(changed, n.names[base].dropCache(path.Join(name, base))...)
	}
	image := slices.Clone(n.durable)
	for _, c := range n.pending {
		image = c.apply(image)
	}
	image = resize(image, int64(len(n.data)))
	if !bytes.Equal(image, n.data) {
		n.data = image
		changed = append(changed, name)
	}
	return changed
}

type crash struct {
	rng   *rand.Rand
	block int64
	names map[*nameChange]bool
	// keepData is the probability that a block is kept. If it is negative, exactly the writes up to
	// some point in time are kept.
	keepData float64
	files    map[*node]*node
}

// unsafeNames lists the unsynced changes of names in the whole tree, without duplicates and in a
// fixed order.
func (m *FS) unsafeNames() []*nameChange {
	var out []*nameChange
	seen := map[*nameChange]bool{}
	visited := map[*node]bool{}
	var walk func(n *node)
	walk = func(n *node) {
		if visited[n] {
			return
		}
		visited[n] = true
		for _, c := range n.renames {
			if !c.done && !seen[c] {
				seen[c] = true
				out = append(out, c)
			}
			if c.what.dir {
				walk(c.what)
			}
		}
		for _, set := range []map[string]*node{n.safe, n.names} {
			for _, name := range sortedKeys(set) {
				if set[name].dir {
					walk(set[name])
				}
			}
		}
	}
	walk(m.root)
	return out
}

func (c *crash) subset(all []*nameChange) map[*nameChange]bool {
	keep := make(map[*nameChange]bool, len(all))
	mode, cut := c.rng.IntN(4), c.rng.IntN(len(all)+1)
	for i, n := range all {
		switch mode {
		case 0: // nothing
		case 1:
			keep[n] = true
		case 2: // a prefix, as with a journal
			keep[n] = i < cut
		case 3:
			keep[n] = c.rng.IntN(2) == 0
		}
	}
	return keep
}

// dir returns the surviving state of a directory.
func (c *crash) dir(d *node) *node {
	names := make(map[string]*node, len(d.safe))
	for name, n := range d.safe {
		names[name] = n
	}
	for _, ch := range d.renames {
		if ch.done || !c.names[ch] {
			continue
		}
		if ch.from == d && names[ch.fromName] == ch.what {
			delete(names, ch.fromName)
		}
		if ch.to == d {
			names[ch.toName] = ch.what
		}
	}
	out := newDir()
	for _, name := range sortedKeys(names) {
		n := names[name]
		var left *node
		if n.dir {
			left = c.dir(n)
		} else {
			left = c.files[n]
			if left == nil {
				left = c.file(n)
				c.files[n] = left
			}
		}
		out.names[name], out.safe[name] = left, left
	}
	return out
}

// file returns the surviving state of a file.
func (c *crash) file(n *node) *node {
	image := append([]byte{}, n.durable...)
	pending := n.pending
	keep := c.keepData
	if keep < 0 {
		pending, keep = pending[:c.rng.IntN(len(pending)+1)], 1
	}
	torn := c.rng.IntN(3) == 0
	for i, ch := range pending {
		if ch.data == nil {
			if c.rng.Float64() < keep {
				image = resize(image, ch.off)
			}
			continue
		}
		data := ch.data
		if torn && i == len(pending)-1 {
			data = data[:c.rng.IntN(len(data)+1)]
		}
		image = c.write(image, ch.off, data, keep)
		if end := ch.off + int64(len(ch.data)); end > int64(len(image)) && keep > 0 && c.rng.IntN(8) == 0 {
			image = resize(image, end) // the file has the new size but not the data
		}
	}
	left := &node{mod: n.mod, data: image, durable: append([]byte{}, image...)}
	return left
}

// write applies a write block by block. It keeps each block with probability keep.
func (c *crash) write(image []byte, off int64, data []byte, keep float64) []byte {
	for len(data) > 0 {
		n := min(int64(len(data)), c.block-off%c.block)
		if keep == 1 || (keep > 0 && c.rng.Float64() < keep) {
			ch := change{off, data[:n]}
			image = ch.apply(image)
		}
		off, data = off+n, data[n:]
	}
	return image
}

func (n *node) size() int64 {
	total := int64(len(n.data))
	for _, c := range n.names {
		total += c.size()
	}
	return total
}

func sortedKeys(m map[string]*node) []string {
	return slices.Sorted(maps.Keys(m))
}
