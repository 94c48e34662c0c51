package record

import (
	"sync"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// maxRebuild limits the uncompressed size of a batch that is rebuilt. Kafka has no limit, but
// without one a small request could keep a core busy with gigabytes.
const maxRebuild = 128 << 20

var builders = sync.Pool{New: func() any { return new(Builder) }}

// rebuild validates v's records and puts them into a single batch of magic 2, compressed with
// target. It enforces the topic's compression.type and converts messages of magic 0 and 1.
func (v *Validated) rebuild(o *Options, target codec.Type) error {
	first := v.Batch(0)
	if first.HasProducerID() && first.ProducerEpoch() == kafka.NoProducerEpoch {
		return kerr.InvalidRecord.With("Invalid negative producer epoch in record batch with producerId %d in topic partition %s", first.ProducerID(), o.Partition)
	}
	if first.Magic() < 2 && o.MaxUnpacked > 0 && len(v.Bytes) > o.MaxUnpacked {
		return TooLargeToConvert{o.MaxUnpacked}
	}
	options := DefaultBatchOptions(0)
	options.Codec, options.Level = target, o.Level
	options.ProducerID, options.ProducerEpoch, options.BaseSequence = first.ProducerID(), first.ProducerEpoch(), first.BaseSequence()
	options.Transactional, options.Control = first.Transactional(), first.Control()
	b := builders.Get().(*Builder)
	b.Reset(options)
	defer func() {
		b.release()
		builders.Put(b)
	}()
	for i := range v.Batches {
		if err := rebuildBatch(b, v.Batch(i), MaxRewritten(len(v.Bytes)), o); err != nil {
			return err
		}
	}
	if b.Len() == 0 {
		return kerr.InvalidRecord.With("Record batch without records in topic partition %s", o.Partition)
	}
	out, err := b.AppendTo(v.scratch[:0])
	if err != nil {
		return err
	}
	if o.MaxMessageBytes > 0 && len(out) > o.MaxMessageBytes {
		o.count(TooLarge, v.InputBytes)
		return kerr.MessageTooLarge.With("Message batch size is %d bytes in append to partition %s which exceeds the maximum configured size of %d.", len(out), o.Partition, o.MaxMessageBytes)
	}
	v.scratch, v.Bytes, v.Rebuilt = out, out, true
	v.Batches = v.Batches[:0]
	v.FirstOffset, v.LastOffset, v.MaxTimestamp, v.MaxTimestampOffset = -1, -1, NoTimestamp, -1
	v.add(Batch(out), 0)
	return nil
}

// rebuildBatch validates the records of batch and appends them to b, which may grow to limit bytes.
func rebuildBatch(b *Builder, batch Batch, limit int, o *Options) error {
	var c checker
	c.init(batch, o)
	c.inOrder = false              // the records get new offsets
	negative := int64(NoTimestamp) // the first timestamp that Kafka's builder would reject
	r := newConversionReader(batch, o.MaxUnpacked)
	defer r.Close()
	if batch.Magic() >= 2 {
		r.Limit(min(c.maxBody, maxRebuild))
	}
	for r.Next() {
		rec := &r.rec
		if r.legacy && batch.Codec() != codec.None {
			if err := r.innerCRC(o.Partition); err != nil {
				return err
			}
		}
		c.baseOffset, c.baseTimestamp, c.ofBatch = rec.Offset, rec.Timestamp, false
		raw := rawRecord{keySize: sizeOrNull(rec.Key), valueSize: sizeOrNull(rec.Value)}
		if r.legacy { // the reader limits only records of magic 2
			raw.body = rec.Size - LogOverhead
		}
		if !c.look(&raw) {
			return c.fault
		}
		if rec.Timestamp < NoTimestamp && negative == NoTimestamp {
			negative = rec.Timestamp
		}
		if c.errors == nil {
			b.appendRecordAt(kafka.Offset(b.Len()), rec)
		}
		if batch.Magic() >= 2 && r.exceedsUnpacked(b.Size()) { // a set of messages was checked as a whole
			return TooLargeToConvert{o.MaxUnpacked}
		}
		if b.Size() > maxRebuild {
			return kerr.InvalidRecord.With("Record batch of more than %d bytes uncompressed in topic partition %s", maxRebuild, o.Partition)
		}
		if err := b.Spill(limit); err != nil {
			return err
		}
	}
	if r.Err() != nil {
		return r.Err()
	}
	if err := c.errors.err(); err != nil || negative == NoTimestamp {
		return err
	}
	return kerr.InvalidRecord.With("Invalid negative timestamp %d in topic partition %s", negative, o.Partition)
}

func sizeOrNull(p []byte) int {
	if p == nil {
		return -1
	}
	return len(p)
}
