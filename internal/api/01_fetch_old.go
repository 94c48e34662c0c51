package api

// Fetch below version 4 knows only the message formats of magic 0 and 1. Such a fetch reads and
// waits like any other, so its records may be local, cold or remote. They are converted at the very
// end, after the quota has admitted them and the server has found memory for them.
//
// Kafka converts while it sends, so it must guess the size first and pad the rest. Here a response
// has only complete messages, and is kept small instead. Conversions have their own memory, and at
// most half of the processors. As that memory runs short, responses get smaller.
//
// These details differ from Kafka 3.9 too:
//
//   - A refused partition has an empty set of records, where Kafka can send null.
//   - Transaction markers are skipped, however many follow each other. Kafka sends an incomplete
//     message if a fetch finds nothing else.
//   - A fetch that gets no message waits like one at the end of the log, if the next batch is above
//     its limit, or if only up to 8 KB of markers in one segment follow. Kafka answers at once.

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/wire"
	"github.com/highwater/highwater/internal/quota/admission"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/transport/rpc"
)

const (
	// maxConverted limits the records that one response reads, and those that it sends, each apart
	// from one batch. It is twice the clients' default for a partition. Markers before the first
	// message are read however many they are, because a response can't make a consumer skip them.
	maxConverted = 2 << 20
	// conversionStep is how much is read at once, and converted in one turn. It is a guess.
	conversionStep = 64 << 10
	// storedPerUnpacked is how much larger than Broker.MaxUnpacked a stored batch may be. It is a
	// guess: a batch that is only copied needs a fraction of the memory.
	storedPerUnpacked = 4
)

func (c *fetchCall) converts() bool { return c.version < 4 }

// checkConversion refuses a topic whose configs rule out a conversion.
func (c *fetchCall) checkConversion(rep *replica.Replica) error {
	if log := rep.Log(); log != nil && log.Config().Compression == codec.Zstd {
		return kerr.UnsupportedCompressionType.With("the topic has compression.type=zstd")
	}
	const key = "message.downconversion.enable"
	var own map[string]string
	if text, ok := c.broker.Image().Config(metadata.Resource{Type: metadata.ResourceTopic, Name: rep.Partition().Topic}).Get(key); ok {
		own = map[string]string{key: text}
	}
	if c.reader.Follower < 0 && !c.broker.Config().TopicValue(key, own).Bool {
		return kerr.UnsupportedVersion.With("%s or log.%[1]s is false", key)
	}
	return nil
}

var errAboveHardLimit = kerr.MessageTooLarge.With("the next batch is larger than its max.partition.fetch.bytes")

// logStuck logs why a consumer can't go on. Many old clients only repeat their fetch in silence.
func (c *fetchCall) logStuck(rep *replica.Replica, why error) {
	c.causes.logAny(fmt.Errorf("an old consumer is stuck in partition %v: %w; change that, or upgrade the client", rep.Partition(), why))
}

// findsOnlyMarkers reports whether a consumer has read all but the markers that end the log. It
// can't see them, so its offset stays before them.
func (c *fetchCall) findsOnlyMarkers(out *replica.Read) bool {
	const maxBytes = 8 << 10 // about a hundred markers
	if c.reader.Follower >= 0 || out.Records.Len() == 0 || out.Records.Len() > maxBytes {
		return false
	}
	rest := make([]byte, out.Records.Len())
	if n, _ := out.Records.ReadAt(rest, 0); n < len(rest) {
		return false // the conversion reports errors
	}
	for {
		var b record.Batch
		if b, rest, _ = record.Next(rest); b == nil || !b.Control() {
			return false
		}
		if b.NextOffset() == out.HighWatermark {
			return true
		}
	}
}

// awaitConversion responds as soon as the server has the memory.
func (c *fetchCall) awaitConversion() *rpc.Pending {
	p := &rpc.Pending{
		ConversionBytes: int32(2 * c.mostRead()), // the batches and the messages
		Finish: func(r *rpc.Request, _ bool) {
			c.size = min(c.size, conversionLimit(r)) // the quota must not charge for the rest
			c.respond(r)
		},
		Abandon: c.forget,
	}
	p.Complete()
	return p
}

// mostRead returns how many bytes of batches a conversion may hold. A batch is read as a whole, and
// all that a partition has found may be one batch.
func (c *fetchCall) mostRead() int {
	most := min(c.size, maxConverted)
	for _, t := range c.resp.Topics {
		for i := range t.Partitions {
			if s, ok := t.Partitions[i].Source.(*records); ok {
				most = max(most, min(s.Len(), c.broker.maxConvertedBatch()))
			}
		}
	}
	return most
}

// maxConvertedBatch returns the size of the largest stored batch that an old consumer can get.
func (b *Broker) maxConvertedBatch() int {
	const most = math.MaxInt32 / 2 // twice that fits into Pending.ConversionBytes
	return cmp.Or(storedPerUnpacked*b.MaxUnpacked, most)
}

func conversionLimit(r *rpc.Request) int {
	return min(cmp.Or(r.Conn.MaxConverted, maxConverted), maxConverted)
}

// convert replaces the response's ranges of files by messages.
func (c *fetchCall) convert(r *rpc.Request) {
	var parts []*wire.FetchPartitionResponse
	for _, t := range c.resp.Topics {
		for i := range t.Partitions {
			if t.Partitions[i].Source != nil {
				parts = append(parts, &t.Partitions[i])
			}
		}
	}
	// Old clients don't rotate their partitions, so the last ones would starve in full responses.
	first, left := c.broker.Random(len(parts)), conversionLimit(r)
	for _, q := range slices.Concat(parts[first:], parts[:first]) {
		s := q.Source.(*records)
		q.Source = nil
		if left > 0 {
			left -= c.convertPartition(r, q, s, left)
		}
		s.Release()
	}
	c.resp.ThrottleTimeMs = throttleTime(r)
}

// convertPartition returns how much of the response's free space it has used.
func (c *fetchCall) convertPartition(r *rpc.Request, q *wire.FetchPartitionResponse, s *records, space int) (used int) {
	v := conversion{DownConverter: record.DownConverter{From: s.offset}, broker: c.broker, request: r, space: space, found: s.Len(), next: s.offset}
	if c.version >= 2 {
		v.Magic = 1
	}
	err := v.addSlice(&s.Slice)
	// The consumer can't see markers and empty batches. If a segment ends with them, it would ask
	// for them forever. A follower's read would count as its progress.
	for at := s.offset; err == nil && len(v.Bytes) == 0 && v.next > at && c.reader.Follower < 0; {
		at = v.next
		err = c.convertNext(r, s.from, &v)
	}
	if len(v.Bytes) > 0 { // the next fetch meets the error again
		q.Source = converted{bytes.NewReader(v.Bytes)}
		s.from.CountConsumed(r.Now, len(v.Bytes))
		s.from.Count(replica.ConvertedMessagesOut, int64(v.Records))
	} else if err != nil {
		countFailedRead(s.from, err)
		if errors.Is(err, kerr.UnsupportedCompressionType) || tooLargeToConvert(err) {
			c.logStuck(s.from, fmt.Errorf("at offset %d, %w", v.next, err))
		}
		var p SessionPartition
		p.Topic, p.Partition = s.from.Partition().Topic, q.Partition
		c.fail(&p, q, err)
	}
	return max(v.read, len(v.Bytes))
}

// convertNext goes on behind the batches that v has seen.
func (c *fetchCall) convertNext(r *rpc.Request, rep *replica.Replica, v *conversion) error {
	var out replica.Read
	err := rep.Read(r.Now, c.reader, replica.ReadRequest{
		Offset: v.next, MaxBytes: maxConverted / 2, MinOneBatch: true, Download: maxConverted / 2,
		LeaderEpoch: kafka.NoLeaderEpoch, LastFetchedEpoch: kafka.NoLeaderEpoch,
	}, &out)
	if _, downloads := err.(*replica.Wait); downloads {
		return nil // a later fetch finds the records
	} else if err != nil {
		return err
	}
	defer out.Records.Release()
	return v.addSlice(&out.Records)
}

// conversion is that of one partition.
type conversion struct {
	record.DownConverter
	broker  *Broker
	request *rpc.Request
	found   int          // bytes of batches that the fetch has found within its limits
	space   int          // what is left of the response's limit
	read    int          // bytes of batches so far
	next    kafka.Offset // after those batches
	full    bool
}

// addSlice converts the complete batches of s. It holds no turn for conversions while it reads.
func (v *conversion) addSlice(s *storage.Slice) (err error) {
	var buf []byte
	for pos, need := 0, record.PeekHeader; pos+need <= s.Len() && !v.full && err == nil; {
		if most := v.broker.maxConvertedBatch(); need > most {
			return record.TooLargeToConvert{Limit: most}
		}
		n := min(max(need, conversionStep), s.Len()-pos)
		buf = slices.Grow(buf[:0], n)[:n]
		if got, err := s.ReadAt(buf, int64(pos)); got < n {
			return kerr.KafkaStorageError.With("read records to convert: %v", err)
		}
		rest := buf
		err = v.broker.convert(v.request, admission.Background, func(maxUnpacked int) (err error) {
			v.MaxUnpacked = maxUnpacked
			rest, err = v.addBatches(rest)
			return err
		})
		size, _, _ := record.PeekSize(rest) // addBatches has returned its error
		pos, need = pos+n-len(rest), max(size, record.PeekHeader)
	}
	return err
}

// addBatches returns the bytes that are no complete batch, or those from the batch that has failed.
// As in Kafka, only the messages of the first batch may need more than the size of what the fetch
// has found.
func (v *conversion) addBatches(buf []byte) (rest []byte, err error) {
	for !v.full {
		var b record.Batch
		if b, rest, err = record.Next(buf); b == nil {
			return rest, err
		}
		limit := v.space
		if len(v.Bytes) > 0 {
			limit = min(limit, v.found)
		}
		all, err := v.Add(b, limit)
		if err != nil {
			return buf, err
		}
		buf, v.read = rest, v.read+len(b)
		v.next, v.full = b.NextOffset(), !all || (len(v.Bytes) > 0 && v.read >= v.space)
	}
	return nil, nil
}

// converted is an rpc.Source in memory, which saves a copy into the response.
type converted struct{ *bytes.Reader }

func (converted) Fd() (fd uintptr, pos int64, ok bool) { return 0, 0, false }

func (converted) Release() {}
