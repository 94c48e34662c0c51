package fsck

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/objstore"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/tiered"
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
	flawed []flawedSegment
}

// flawedSegment is a finished segment that this node can't read.
type flawedSegment struct {
	*tiered.Segment
	found findings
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
	count, named, sizes := k.countParts(), map[string]bool{}, map[string]int64{}
	var finished []*tiered.Segment
	for n := range count {
		for _, s := range k.parts[n].segments() {
			keys, err := k.Store.Keys(s)
			if err != nil {
				k.findings.add(Error, k.parts[n].log.path, "remote-catalog", "can't read the segment.", "%v", err)
			}
			for _, key := range keys {
				named[key] = true
			}
			if s.State == tiered.CopyFinished {
				finished = append(finished, s)
			}
		}
	}
	err := k.Store.List(ctx, func(o objstore.Object, s *tiered.Segment) {
		k.counts.Objects++
		switch {
		case named[o.Key]:
			sizes[o.Key] = o.Size
		case s == nil:
			k.findings.add(Note, "remote storage", "remote-foreign", "ignores it.", "%q is not an object of a segment", o.Key)
		case count == 0 || !k.parts[tiered.CatalogPartition(s.Partition, count)].whole():
			k.counts.Unjudged++
		default:
			k.findings.add(Warning, o.Key, "remote-unlisted", "neither reads nor deletes it.", "the catalogue does not name this object of %d bytes, written at %s", o.Size, o.Modified.UTC().Format("2006-01-02 15:04 UTC")).
				WayOut = maybeStale + k.adviseUnlisted(s, count)
		}
	})
	for some := range slices.Chunk(finished, parallelRequests) {
		if err == nil {
			err = k.examine(ctx, some, sizes)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("examine the remote store: %w", err)
	}
	k.reportFlawed(count)
	for _, d := range k.dirs {
		for _, p := range d.checks {
			k.reportGaps(p, count)
		}
	}
	return &k.counts, nil
}

// reportFlawed has only a note for a segment whose records a broker has uploaded again.
func (k *remoteCheck) reportFlawed(count int32) {
	partOf := func(s flawedSegment) *catalogPart { return k.parts[tiered.CatalogPartition(s.Partition, count)] }
	for _, s := range k.flawed {
		if part := partOf(s); part != nil {
			part.SetMissing(s.Partition, s.ID, true)
		}
	}
	for _, s := range k.flawed {
		if part := partOf(s); part != nil && part.List(s.Partition).Replaces(s.Segment) {
			k.findings.add(Note, "remote storage", "remote-replaced", "may fail the fetches that need it.",
				"the segment with the offsets %d to %d of %v can't be read, but other segments have its records", s.Start, s.Last, s.Partition).Highwater = "reads the others."
		} else {
			k.findings.list = append(k.findings.list, s.found.list...)
		}
	}
}

// reportGaps names the records of a log that are neither on this disk nor in the catalogue.
func (k *remoteCheck) reportGaps(p *partition, count int32) {
	if count == 0 || !p.tiered || p.dir.Kind != logfile.Current || p.forecast.Stray || len(p.epochs) == 0 {
		return
	}
	topic := k.image.Topic(p.dir.Partition.Topic)
	if topic == nil {
		return
	}
	id := tiered.Partition{Topic: topic.Name, TopicID: topic.ID, Index: p.dir.Partition.Partition}
	part, h := k.parts[tiered.CatalogPartition(id, count)], tiered.History{End: p.forecast.EndOffset}
	if !part.whole() {
		return
	}
	for _, e := range p.epochs {
		h.Epochs = append(h.Epochs, tiered.Epoch(e))
	}
	marks := tiered.Marks{Start: max(p.forecast.StartOffset, h.Epochs[0].Start), LocalStart: p.localStart}
	if gaps := tiered.NewView(part.List(id), h).Gaps(marks); len(gaps) > 0 {
		k.findings.add(Error, p.path, "remote-gap", "can't serve them.", "the offsets %v are neither on this disk nor in the catalogue", tiered.RangesOf(gaps)).
			WayOut = maybeStale + "Delete no objects. Write the entries again with highwater tiered rebuild."
	}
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
		count++
		if part := k.parts[n]; part != nil && part.log.forecast.StartOffset > 0 {
			k.findings.add(Warning, part.log.path, "remote-incomplete", "can't read the segments that they listed.", "the entries below offset %d were deleted. Its objects were not judged", part.log.forecast.StartOffset).
				WayOut = "set retention.ms and retention.bytes of this topic to -1. Delete no objects: they may be the only copy."
		} else if !part.whole() {
			lacking = append(lacking, fmt.Sprint(n))
		}
	}
	if len(lacking) > 0 {
		k.findings.add(Warning, catalogTopic, "remote-incomplete", does, "of its %d partitions, these are not here, or not whole: %s. Their objects were not judged", count, strings.Join(lacking, ", ")).
			WayOut = "repeat the check on the brokers that have them."
	}
	return count
}

// adviseUnlisted says what to do with an object without an entry. A catalogue that was deleted and
// created again looks whole, so that alone doesn't make the object garbage.
func (k *remoteCheck) adviseUnlisted(o *tiered.Segment, count int32) string {
	covered := slices.ContainsFunc(k.parts[tiered.CatalogPartition(o.Partition, count)].List(o.Partition).Segments, func(s *tiered.Segment) bool {
		return s.State == tiered.CopyFinished && s.Start <= o.Start && o.Start <= s.Last
	})
	if !covered && k.image.TopicByID(o.Partition.TopicID) != nil {
		return fmt.Sprintf("Keep it: its topic exists, and no listed segment has offset %d, so it may be the only copy. highwater tiered rebuild writes lost entries again.", o.Start)
	}
	return "Delete it only if no other cluster uses this prefix, and " + catalogTopic + " has never lost records."
}

// parallelRequests is a guess. It hides the store's latency.
const parallelRequests = 16

// examine reports the finished segments that this node couldn't read.
func (k *remoteCheck) examine(ctx context.Context, segments []*tiered.Segment, sizes map[string]int64) error {
	found, errs := make([]findings, len(segments)), make([]error, len(segments))
	var wg sync.WaitGroup
	for i, s := range segments {
		wg.Go(func() { found[i], errs[i] = k.examineOne(ctx, s, sizes) })
	}
	wg.Wait()
	for i, f := range found {
		if len(f.list) > 0 {
			k.flawed = append(k.flawed, flawedSegment{segments[i], f})
		}
	}
	k.counts.Segments += len(segments)
	return cmp.Or(errs...)
}

// examineOne asks for the objects that weren't listed, because custom metadata may name another
// prefix.
func (k *remoteCheck) examineOne(ctx context.Context, s *tiered.Segment, sizes map[string]int64) (found findings, _ error) {
	const does = "fails the fetches that need it."
	keys, _ := k.Store.Keys(s) // run has reported the error
	for _, key := range keys {
		if _, listed := sizes[key]; listed {
			continue
		}
		if has, err := k.Store.Has(ctx, key); err != nil {
			return found, err
		} else if !has {
			found.add(Error, key, "remote-missing", does, "the object is missing, but the catalogue lists it for the offsets %d to %d of %v", s.Start, s.Last, s.Partition).
				WayOut = maybeStale + fmt.Sprintf("Look for it in the bucket, key.prefix or directory that broker %d used. ", s.Broker) +
				"Otherwise check the bucket's lifecycle rules, and restore the object from a version or a backup."
		}
	}
	if len(keys) == 0 || found.has(Error) {
		return found, nil
	}
	flaw, err := k.Store.Examine(ctx, s, sizes)
	if flaw != nil {
		found.add(Error, keys[0], "remote-unreadable", does, "the segment with the offsets %d to %d of %v can't be read: %v", s.Start, s.Last, s.Partition, flaw).
			WayOut = fmt.Sprintf("if a key pair is named, give this broker the one that broker %d used. Otherwise restore the objects from a version or a backup. ", s.Broker) +
			"Overwrite no key file: if two pairs have one id, each is needed for its own segments."
	}
	return found, err
}
