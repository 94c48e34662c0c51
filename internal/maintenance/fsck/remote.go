package fsck

import (
	"context"
	"fmt"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/tiered"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs/objstore"
)

const catalogTopic = kafka.RemoteLogMetadata

// Remote says how much of the remote store was compared with the catalogue.
type Remote struct {
	Segments int `json:"segments"` // finished ones, whose objects were looked for
	Objects  int `json:"objects"`
	// Unjudged counts the objects whose partition of the catalogue is absent or incomplete.
	Unjudged int `json:"unjudged"`
}

// catalogPart is a partition of the catalogue in the checked directories.
type catalogPart struct {
	tiered.Catalog
	log *partition
}

// remoteCheck compares the store with the catalogue. It only reads.
//
// One node has only some partitions of the catalogue, and other brokers may have gone on since it
// stopped. So every finding says how far it can be trusted.
type remoteCheck struct {
	*Check
	parts  map[int32]*catalogPart
	counts Remote
}

const maybeStale = "if another broker has run since this one stopped, the catalogue here may be outdated: repeat the check with --force while this broker runs, and trust what two runs report. "

// readCatalog arranges for the catalogue to be replayed while its partitions are checked.
func (c *Check) readCatalog() *remoteCheck {
	k := &remoteCheck{Check: c, parts: map[int32]*catalogPart{}}
	for _, d := range c.dirs {
		for _, p := range d.checks {
			if c.Store != nil && p.dir.Kind == logfile.Current && p.dir.Partition.Topic == catalogTopic {
				part := &catalogPart{log: p}
				k.parts[p.dir.Partition.Partition], p.eachBatch = part, part.replay
			}
		}
	}
	return k
}

func (c *catalogPart) replay(b record.Batch) {
	if b.Control() {
		return
	}
	for r, err := range b.All() {
		var entry tiered.Record
		if err == nil {
			entry, err = tiered.Decode(r.Value)
		}
		if err == nil {
			c.Apply(entry)
			continue
		}
		c.log.findings.add(Warning, c.log.path, "remote-catalog", "stops reading the catalogue there.", "the batch at offset %d has a record that is no entry: %v", b.BaseOffset(), err).
			at(-1, b.BaseOffset()).Highwater = "skips the record."
	}
}

// whole reports whether the partition is here with all of its records.
func (c *catalogPart) whole() bool {
	return c != nil && c.log.forecast.StartOffset == 0 && !c.log.forecast.Stray && !c.log.damaged && !c.log.findings.has(Error)
}

// run returns nil if there is no store to compare.
func (k *remoteCheck) run(ctx context.Context) (*Remote, error) {
	if k.Store == nil {
		return nil, nil
	}
	count, listed := k.countParts(), map[string]bool{} // has the keys that the catalogue names
	var finished []*tiered.Segment
	for n := range count {
		for _, s := range k.parts[n].segments() {
			keys, err := k.Store.Keys(s)
			if err != nil {
				k.findings.add(Error, k.parts[n].log.path, "remote-catalog", "can't read the segment.", "%v", err)
			}
			for _, key := range keys {
				listed[key] = false
			}
			if s.State == tiered.CopyFinished {
				finished = append(finished, s)
			}
		}
	}
	err := k.Store.List(ctx, func(o objstore.Object, p *tiered.Partition) {
		k.counts.Objects++
		switch _, named := listed[o.Key]; {
		case named:
			listed[o.Key] = true
		case p == nil:
			k.findings.add(Note, "remote storage", "remote-foreign", "ignores it.", "%q is not an object of a segment", o.Key)
		case count == 0 || !k.parts[tiered.CatalogPartition(*p, count)].whole():
			k.counts.Unjudged++
		default:
			k.findings.add(Warning, o.Key, "remote-unlisted", "neither reads nor deletes it.", "the catalogue does not name this object of %d bytes, written at %s", o.Size, o.Modified.UTC().Format("2006-01-02 15:04 UTC")).
				WayOut = maybeStale + "Delete it only if no other cluster uses this prefix, and " + catalogTopic + " has never lost records."
		}
	})
	for i := 0; i < len(finished) && err == nil; i++ {
		err = k.findObjects(ctx, finished[i], listed)
	}
	if err != nil {
		return nil, fmt.Errorf("examine the remote store: %w", err)
	}
	return &k.counts, nil
}

func (c *catalogPart) segments() (all []*tiered.Segment) {
	if c != nil {
		for _, p := range c.Partitions() {
			all = append(all, c.List(p).Segments...)
		}
	}
	return all
}

// countParts returns the number of the catalogue's partitions, and reports those that are lacking.
func (k *remoteCheck) countParts() (count int32) {
	const does = "reads the catalogue from its leaders."
	if k.image == nil || k.image.Topic(catalogTopic) == nil {
		k.findings.add(Warning, catalogTopic, "remote-incomplete", does, "the metadata here can't be read or lacks this topic, so no object was judged")
		return 0
	}
	var lacking []string
	for n := range k.image.Topic(catalogTopic).Partitions() {
		if count++; !k.parts[n].whole() {
			lacking = append(lacking, fmt.Sprint(n))
		}
	}
	if len(lacking) > 0 {
		k.findings.add(Warning, catalogTopic, "remote-incomplete", does, "of its %d partitions, these are not here, or not whole: %s. Their objects were not judged", count, strings.Join(lacking, ", ")).
			WayOut = "repeat the check on the brokers that have them."
	}
	return count
}

// findObjects reports the missing objects of a finished segment. It asks for those that weren't
// listed, because custom metadata may name another prefix.
func (k *remoteCheck) findObjects(ctx context.Context, s *tiered.Segment, listed map[string]bool) error {
	k.counts.Segments++
	keys, _ := k.Store.Keys(s) // run has reported the error
	for _, key := range keys {
		if listed[key] {
			continue
		}
		if has, err := k.Store.Has(ctx, key); err != nil {
			return err
		} else if !has {
			k.findings.add(Error, key, "remote-missing", "fails the fetches that need it.", "the object is missing, but the catalogue lists it for the offsets %d to %d of %v", s.Start, s.Last, s.Partition).
				WayOut = maybeStale + "Check key.prefix and the bucket's lifecycle rules, and restore the object from a version or a backup."
		}
	}
	return nil
}
