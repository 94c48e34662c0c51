package record

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"sync"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/invariant"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// Origin identifies the source of an append. As with Kafka's AppendOrigin, the checks depend on it.
type Origin uint8

const (
	Client      Origin = iota // a Produce request; everything is checked
	Coordinator               // this node's group, transaction or share coordinator; also markers
	RaftLeader                // the quorum's leader; offsets and leader epoch are already set
	Replica                   // fetched from a leader; only the header and the CRC are checked
)

// ProducerCodec, as the value of Options.Codec, retains the codec chosen by the producer
// (compression.type=producer).
const ProducerCodec codec.Type = -1

// Options describes the topic, the source of the append and the current time for Validate. Validate
// doesn't modify it, so it can be shared by multiple calls.
type Options struct {
	Partition kafka.TopicPartition // for error messages
	Origin    Origin
	Compacted bool // cleanup.policy contains compact, so each record must have a key

	Codec codec.Type // compression.type; Kafka's default is ProducerCodec
	Level int        // compression.<codec>.level; Kafka's default is codec.DefaultLevel

	TimestampType      TimestampType // message.timestamp.type
	TimestampBeforeMax int64         // message.timestamp.before.max.ms; Kafka's default has no limit
	TimestampAfterMax  int64         // message.timestamp.after.max.ms; Kafka's default is one hour
	Now                int64         // current time in ms, for the checks of timestamps

	// MaxMessageBytes is max.message.bytes, which limits the size of a batch both before and after
	// a rebuild. 0 means no limit. It doesn't apply to Replica.
	MaxMessageBytes int
	SegmentBytes    int // segment.bytes; limits all batches together; 0 means no limit

	// MaxDecompressedMessageBytes limits the size of a single decompressed record
	// (max.decompressed.message.bytes). 0 means no limit.
	MaxDecompressedMessageBytes int

	// MaxUnpacked limits the uncompressed size of the records that are rebuilt. Above it, the error
	// is TooLargeToConvert. 0 leaves only MaxHeld for a record, and 128 MiB for all.
	MaxUnpacked int

	// TrustCompressed skips the validation of individual records in compressed batches that need no
	// rebuild, so only the header and CRC are checked. This broker option doesn't exist in Kafka
	// and is off by default.
	TrustCompressed bool

	// LeaderEpoch is the epoch of the append, for Replica and RaftLeader. A replica ignores the
	// first batch with a higher epoch and everything after it. A raft leader rejects a batch with a
	// different epoch.
	LeaderEpoch kafka.LeaderEpoch
	// Faults may be nil. Valid records cause no call.
	Faults FaultCounter
}

// RecordError describes the error of a single record, for the field RecordErrors of a Produce
// response.
type RecordError struct {
	Index   int32
	Message string
}

// RecordErrors is an error about individual records. It unwraps to a *kerr.Error.
type RecordErrors struct {
	Err     *kerr.Error
	Records []RecordError
}

func (e *RecordErrors) Error() string { return e.Err.Error() }

// Unwrap returns the error for the whole batch.
func (e *RecordErrors) Unwrap() error { return e.Err }

// Facts contains everything that an append needs to know about one batch. The offsets are valid
// after Assign or, for Replica and RaftLeader, from the start.
type Facts struct {
	Pos, Size     int // position and size in Validated.Bytes
	FirstOffset   kafka.Offset
	LastOffset    kafka.Offset
	LeaderEpoch   kafka.LeaderEpoch
	Count         int32 // number of records according to the header; -1 in magic 0 and 1
	MaxTimestamp  int64
	ProducerID    kafka.ProducerID
	ProducerEpoch kafka.ProducerEpoch
	BaseSequence  int32
	LastSequence  int32
	Transactional bool
	Control       bool
	// Marker is Abort or Commit if the batch contains a producer's transaction marker, and
	// UnknownControl otherwise.
	Marker      ControlType
	MarkerEpoch int32 // coordinator epoch in a transaction marker
	MarkerTime  int64 // timestamp of a transaction marker's record, in ms
}

// Validated is the result of Validate: bytes that may be appended, and the facts of their batches.
// It is pooled, so call Release when the bytes and the facts are no longer needed.
type Validated struct {
	// Bytes must be written to the log after Assign. It is a subslice of the input unless Rebuilt
	// is true, and empty if there is no valid batch.
	Bytes   []byte
	Batches []Facts // one for a leader, any number for a replica

	// InputBytes is the total size of the complete batches in the input, like Kafka's validBytes.
	// The rest was discarded.
	InputBytes int
	Rebuilt    bool // the records were recompressed or converted, so Bytes doesn't alias the input

	FirstOffset kafka.Offset // of the first batch; -1 if there is none
	LastOffset  kafka.Offset // of the last batch
	// MaxTimestamp is the largest timestamp of all batches. MaxTimestampOffset is the last offset
	// of the batch with that timestamp, as required by the time index.
	MaxTimestamp       int64
	MaxTimestampOffset kafka.Offset
	LogAppendTime      int64 // set by Assign if the topic has LogAppendTime, otherwise -1

	replica bool // the offsets are already set
	stamp   bool // Assign sets LogAppendTime
	// tailCRC is the CRC of everything after the header fields that Assign changes. tailShift is
	// shiftCRC of the length of that part.
	tailCRC, tailShift uint32
	scratch            []byte // memory for Bytes if Rebuilt is true
}

var validateds = sync.Pool{New: func() any { return new(Validated) }}

// Part returns only the batches in [i, j). v must come from a replica or a raft leader. The result
// shares v's memory. It is valid until v is released and must not be released itself.
func (v *Validated) Part(i, j int) Validated {
	p := Validated{Batches: v.Batches[i:j], LogAppendTime: v.LogAppendTime, MaxTimestamp: NoTimestamp, MaxTimestampOffset: -1, replica: v.replica}
	from := p.Batches[0].Pos
	for k := range p.Batches {
		b := &p.Batches[k]
		b.Pos -= from
		if b.MaxTimestamp > p.MaxTimestamp {
			p.MaxTimestamp, p.MaxTimestampOffset = b.MaxTimestamp, b.LastOffset
		}
	}
	last := &p.Batches[len(p.Batches)-1]
	p.Bytes = v.Bytes[from : from+last.Pos+last.Size]
	p.InputBytes, p.FirstOffset, p.LastOffset = len(p.Bytes), p.Batches[0].FirstOffset, last.LastOffset
	return p
}

// Release returns v to its pool. Afterwards v must not be used, nor Bytes if Rebuilt is true.
func (v *Validated) Release() {
	if cap(v.scratch) > keepBuffer {
		v.scratch = nil
	}
	batches := v.Batches
	if cap(batches) > 64 {
		batches = nil
	}
	*v = Validated{Batches: batches[:0], scratch: v.scratch[:0]}
	validateds.Put(v)
}

// Transactional reports whether the first batch of one partition in a Produce request is
// transactional. Kafka checks this first and rejects the whole request if it can't read the batch.
func Transactional(records []byte) (bool, error) {
	b, _, err := Next(records)
	switch {
	case err != nil:
		return false, err
	case b == nil || !b.headerFits():
		return false, nil // later checks report the problem
	}
	return b.Transactional(), nil
}

// CheckProduce performs the checks of a Produce request that Kafka performs before it looks up the
// partition. In version 3 and later, a request must contain exactly one batch of magic 2 per
// partition. zstd is allowed only in version 7 and later.
func CheckProduce(version int16, records []byte) error {
	if version < 3 {
		return nil
	}
	b, rest, err := Next(records)
	if err != nil {
		return err
	}
	if b == nil {
		return kerr.InvalidRecord.With("Produce requests with version %d must have at least one record batch per partition", version)
	}
	if b.Magic() != 2 {
		return kerr.InvalidRecord.With("Produce requests with version %d are only allowed to contain record batches with magic version 2", version)
	}
	if version < 7 && len(b) >= HeaderSize && b.Codec() == codec.Zstd {
		return kerr.UnsupportedCompressionType.With("Produce requests with version %d are not allowed to use ZStandard compression", version)
	}
	if b, _, err = Next(rest); err != nil {
		return err
	}
	if b != nil {
		return kerr.InvalidRecord.With("Produce requests with version %d are only allowed to contain exactly one record batch per partition", version)
	}
	return nil
}

// Validate is the first stage of an append. It performs all checks that don't need a lock. records
// contains the records of one partition in a request. The caller must not modify them until
// Release. Validate corrects a wrong maxTimestamp in place.
//
// Validated.Bytes may be empty even if there is no error, either because there was no complete
// batch or because a replica ignored all of them.
func Validate(records []byte, o *Options) (*Validated, error) {
	v := validateds.Get().(*Validated)
	err := v.frame(records, o)
	if err == nil && len(v.Batches) > 0 && (o.Origin == Client || o.Origin == Coordinator) {
		err = v.content(o)
	}
	if err == nil {
		err = v.finish(o)
	}
	if err != nil {
		v.Release()
		return nil, err
	}
	return v, nil
}

// frame splits records into batches, performs the checks that need only header and CRC, and
// collects the facts.
func (v *Validated) frame(records []byte, o *Options) error {
	v.FirstOffset, v.LastOffset, v.MaxTimestamp, v.MaxTimestampOffset = -1, -1, NoTimestamp, -1
	v.LogAppendTime = NoTimestamp
	v.replica = o.Origin == Replica || o.Origin == RaftLeader
	pos, inOrder := 0, true
	for rest := records; ; {
		b, after, err := Next(rest)
		if err != nil {
			return err
		}
		if b == nil {
			break
		}
		if !b.headerFits() {
			return wrongCRC(b, o)
		}
		switch {
		case o.Origin == Client && b.Magic() >= 2 && b.BaseOffset() != 0:
			return kerr.InvalidRecord.With("The baseOffset of the record batch in the append to %s should be 0, but it is %d", o.Partition, b.BaseOffset())
		case o.Origin == RaftLeader && b.PartitionLeaderEpoch() != o.LeaderEpoch:
			return kerr.InvalidRecord.With("Append from Raft leader did not set the batch epoch correctly, expected %d but the batch has %d", o.LeaderEpoch, b.PartitionLeaderEpoch())
		case o.Origin == Replica && b.PartitionLeaderEpoch() > o.LeaderEpoch:
			// A new leader was elected while the old one was responding to our fetch. The new
			// leader will send these batches again.
			rest = nil
			continue
		}
		// As in Kafka, a batch may start before the previous one ends because an old leader may
		// have written such a pair.
		if b.LastOffset() <= v.LastOffset || b.NextOffset() <= b.BaseOffset() {
			inOrder = false
		}
		if o.Origin != Replica && o.MaxMessageBytes > 0 && len(b) > o.MaxMessageBytes {
			o.count(TooLarge, len(records))
			return kerr.MessageTooLarge.With("The record batch size in the append to %s is %d bytes which exceeds the maximum configured value of %d).", o.Partition, len(b), o.MaxMessageBytes)
		}
		if b.ComputeCRC() != b.CRC() {
			return wrongCRC(b, o)
		}
		if !b.Codec().Valid() {
			return unknownCodec(b.Codec())
		}
		v.add(b, pos)
		pos += len(b)
		rest = after
	}
	v.Bytes, v.InputBytes = records[:pos:pos], pos
	if !v.replica {
		return nil
	}
	if !inOrder {
		return kerr.InvalidRecord.With("Out of order offsets found in append to %s: %d to %d", o.Partition, v.FirstOffset, v.LastOffset)
	}
	for i := range v.Batches {
		// Kafka also refuses -1, and so can't copy what its own cleaner makes of an old format.
		if epoch := v.Batches[i].LeaderEpoch; epoch < kafka.NoLeaderEpoch {
			return kerr.InvalidRecord.With("Received invalid partition leader epoch %d in topic partition %s", epoch, o.Partition)
		}
	}
	return nil
}

func wrongCRC(b Batch, o *Options) error {
	o.count(WrongCRC, 1)
	return kerr.CorruptMessage.With("Record is corrupt (stored crc = %d) in topic partition %s.", b.CRC(), o.Partition)
}

// add collects the facts of b. pos is the position of b in Validated.Bytes.
func (v *Validated) add(b Batch, pos int) {
	v.Batches = append(v.Batches, Facts{
		Pos:           pos,
		Size:          len(b),
		FirstOffset:   b.BaseOffset(),
		LastOffset:    b.LastOffset(),
		LeaderEpoch:   b.PartitionLeaderEpoch(),
		Count:         b.Count(),
		MaxTimestamp:  b.MaxTimestamp(),
		ProducerID:    b.ProducerID(),
		ProducerEpoch: b.ProducerEpoch(),
		BaseSequence:  b.BaseSequence(),
		LastSequence:  b.LastSequence(),
		Transactional: b.Transactional(),
		Control:       b.Control(),
		Marker:        UnknownControl,
		MarkerTime:    NoTimestamp,
	})
	f := &v.Batches[len(v.Batches)-1]
	if len(v.Batches) == 1 {
		v.FirstOffset = f.FirstOffset
	}
	v.LastOffset = f.LastOffset
	if f.MaxTimestamp > v.MaxTimestamp {
		v.MaxTimestamp, v.MaxTimestampOffset = f.MaxTimestamp, f.LastOffset
	}
}

// Batch returns the bytes of batch i.
func (v *Validated) Batch(i int) Batch {
	f := &v.Batches[i]
	return Batch(v.Bytes[f.Pos : f.Pos+f.Size : f.Pos+f.Size])
}

// content validates the records of a leader's append and rebuilds the batch if necessary.
func (v *Validated) content(o *Options) error {
	first := v.Batch(0)
	source := codec.None
	for i := range v.Batches {
		if c := v.Batch(i).Codec(); c != codec.None {
			source = c
		}
	}
	if len(v.Batches) > 1 && (first.Magic() >= 2 || source != codec.None) {
		return kerr.InvalidRecord.With("Compressed outer record has more than one batch")
	}
	target := o.Codec
	if target == ProducerCodec || (source == codec.None && first.Control()) {
		target = source // compress control records only if they already were
	}
	for i := range v.Batches {
		if err := checkBatch(v.Batch(i), first, o); err != nil {
			return err
		}
	}
	if first.Magic() < 2 || source != target {
		return v.rebuild(o, target)
	}
	largest, err := first.MaxTimestamp(), error(nil)
	if source == codec.None || !o.TrustCompressed {
		if largest, err = walk(first, o); err != nil {
			return err
		}
	}
	if o.TimestampType == CreateTime {
		first.SetMaxTimestamp(CreateTime, largest)
	}
	v.Batches = v.Batches[:0]
	v.FirstOffset, v.LastOffset, v.MaxTimestamp, v.MaxTimestampOffset = -1, -1, NoTimestamp, -1
	v.add(first, 0)
	return nil
}

// checkBatch performs the leader's checks that need only the header of a batch.
func checkBatch(b, first Batch, o *Options) error {
	if b.Magic() != first.Magic() {
		return kerr.InvalidRecord.With("Batch magic %d is not the same as the first batch's magic byte %d in topic partition %s", b.Magic(), first.Magic(), o.Partition)
	}
	if o.Origin != Client || b.Magic() < 2 {
		return nil
	}
	err := checkClientBatch(b, o)
	if err != nil {
		o.count(WrongOffsetOrSequence, 1)
	}
	return err
}

// checkClientBatch checks the parts of a header that only a client can get wrong.
func checkClientBatch(b Batch, o *Options) error {
	base, last, count := b.BaseOffset(), b.LastOffset(), b.Count()
	switch {
	case last-base+1 <= 0:
		return kerr.InvalidRecord.With("Batch has an invalid offset range: [%d, %d] in topic partition %s", base, last, o.Partition)
	case count <= 0:
		return kerr.InvalidRecord.With("Invalid reported count for record batch: %d in topic partition %s", count, o.Partition)
	case last-base+1 != int64(count):
		return kerr.InvalidRecord.With("Inconsistent batch offset range [%d, %d] and count of records %d in topic partition %s", base, last, count, o.Partition)
	case b.Control():
		return kerr.InvalidRecord.With("Clients are not allowed to write control records in topic partition %s", o.Partition)
	case b.HasProducerID() && b.BaseSequence() < 0:
		return kerr.InvalidRecord.With("Invalid sequence number %d in record batch with producerId %d in topic partition %s", b.BaseSequence(), b.ProducerID(), o.Partition)
	}
	return nil
}

// finish reads transaction markers, performs the final checks and prepares the values for Assign.
func (v *Validated) finish(o *Options) error {
	for i := range v.Batches {
		f := &v.Batches[i]
		if f.Control && f.ProducerID > kafka.NoProducerID && f.Count != 0 {
			if err := v.readMarker(i); err != nil {
				return err
			}
		}
	}
	if o.SegmentBytes > 0 && len(v.Bytes) > o.SegmentBytes {
		return kerr.RecordListTooLarge.With("Message batch size is %d bytes in append to partition %s, which exceeds the maximum configured segment size of %d.", len(v.Bytes), o.Partition, o.SegmentBytes)
	}
	if o.TimestampType == LogAppendTime && !v.replica && len(v.Batches) > 0 {
		tail := v.Batch(0)[posProducerID:]
		v.stamp, v.tailCRC, v.tailShift = true, crc32.Checksum(tail, castagnoli), shiftCRC(len(tail))
	}
	return nil
}

// readMarker reads the transaction marker in control batch i. If there is none, it was removed by
// the cleaner.
func (v *Validated) readMarker(i int) error {
	r := NewReader(v.Batch(i))
	defer r.Close()
	if !r.Next() {
		return r.Err()
	}
	m, err := ParseMarker(r.rec.Key, r.rec.Value)
	if err != nil {
		return err
	}
	f := &v.Batches[i]
	f.Marker, f.MarkerEpoch, f.MarkerTime = m.Type, m.CoordinatorEpoch, r.rec.Timestamp
	return nil
}

// Assign is the second stage of an append and runs under the partition's lock. It sets the batch's
// offsets, starting at next, the leader epoch and, if the topic has LogAppendTime, the current time
// now (ms). It takes constant time. Don't call it for Replica and RaftLeader, since their batches
// already contain all of these.
func (v *Validated) Assign(next kafka.Offset, epoch kafka.LeaderEpoch, now int64) {
	invariant.Check(!v.replica && len(v.Batches) <= 1, "assign offsets to %d batches, replica %v", len(v.Batches), v.replica)
	if len(v.Batches) == 0 {
		return
	}
	f, b := &v.Batches[0], v.Batch(0)
	b.SetBaseOffset(next)
	b.SetPartitionLeaderEpoch(epoch)
	if v.stamp {
		b.putTimestampType(LogAppendTime)
		binary.BigEndian.PutUint64(b[posMaxTimestamp:], uint64(now))
		head := crc32.Checksum(b[posAttributes:posProducerID], castagnoli)
		binary.BigEndian.PutUint32(b[posCRC:], joinCRC(head, v.tailCRC, v.tailShift))
		f.MaxTimestamp, v.MaxTimestamp, v.LogAppendTime = now, now, now
	}
	f.FirstOffset, f.LastOffset, f.LeaderEpoch = next, b.LastOffset(), epoch
	v.FirstOffset, v.LastOffset = f.FirstOffset, f.LastOffset
	v.MaxTimestampOffset = -1
	if v.MaxTimestamp > NoTimestamp {
		v.MaxTimestampOffset = f.LastOffset
	}
}

// recordErrors collects the errors of individual records.
type recordErrors struct {
	list  []RecordError
	total int
	time  bool // at least one error is an invalid timestamp
}

// maxRecordErrors limits the length of the list. Kafka has no limit, so a request of 1 MB can cause
// a response of 10 MB.
const maxRecordErrors = 10_000

func (e *recordErrors) add(index int32, message string) {
	e.total++
	if len(e.list) < maxRecordErrors {
		e.list = append(e.list, RecordError{index, message})
	}
}

// err returns the error for the whole batch, or nil.
func (e *recordErrors) err() error {
	switch {
	case e == nil || e.total == 0:
		return nil
	case e.time:
		return &RecordErrors{kerr.InvalidTimestamp.With("One or more records have been rejected due to invalid timestamp"), e.list}
	}
	shown := ""
	for i, r := range e.list[:min(3, len(e.list))] {
		if i > 0 {
			shown += ", "
		}
		shown += fmt.Sprintf("RecordError(batchIndex=%d, message='%s')", r.Index, r.Message)
	}
	return &RecordErrors{kerr.InvalidRecord.With("One or more records have been rejected due to %d record errors in total, and only showing the first three errors at most: [%s]", e.total, shown), e.list}
}
