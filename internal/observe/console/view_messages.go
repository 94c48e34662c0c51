package console

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
)

const (
	pageRecords    = 50
	mostPartitions = 100 // that one page reads at once
	fetchRounds    = 8
	valueBytes     = 16 << 10 // that a page shows
	keyBytes       = 1 << 10  // likewise, also of a header
	mostHeaders    = 20
	mostOmitted    = 5 // notes that a live stream repeats
)

// messagesPage has a page of records. In a live stream, it has only the new ones.
type messagesPage struct {
	TopicID    string       `json:"topicId"` // another one means that the topic was created again
	Partitions int          `json:"partitions"`
	Messages   []messageRow `json:"messages"` // the oldest first
	// Next is the parameter offsets of the following page, or "" at the end.
	Next    string   `json:"next"`
	Skipped bool     `json:"skipped"` // a live stream has left out records to keep up
	Notes   []string `json:"notes"`
}

type messageRow struct {
	Partition     int32       `json:"partition"`
	Offset        int64       `json:"offset"`
	Time          int64       `json:"time"`
	Key           *payload    `json:"key"`
	Value         *payload    `json:"value"`
	Headers       []headerRow `json:"headers"`
	HeaderCount   int         `json:"headerCount"`
	Marker        string      `json:"marker"` // the type of a control record
	Epoch         int32       `json:"epoch"`
	Codec         string      `json:"codec"`
	Producer      int64       `json:"producer"`
	Transactional bool        `json:"transactional"`
	Fate          fate        `json:"fate"`
}

type headerRow struct {
	Key   *payload `json:"key"`
	Value *payload `json:"value"`
}

// newMessage shows a long value from where it has wanted, which may be empty.
func newMessage(partition int32, b record.Batch, r *record.Record, f fate, wanted []byte) messageRow {
	m := messageRow{Partition: partition, Offset: int64(r.Offset), Time: r.Timestamp, Key: newPayload(r.Key, keyBytes, wanted), Value: newPayload(r.Value, valueBytes, wanted),
		Headers: []headerRow{}, Epoch: int32(b.PartitionLeaderEpoch()), Codec: b.Codec().String(), Producer: int64(b.ProducerID()), Transactional: b.Transactional(), Fate: f}
	if b.Control() {
		kind, _ := record.ParseControlKey(r.Key)
		m.Marker = kind.String()
	}
	for key, value := range r.Headers.All() {
		m.HeaderCount++
		if m.HeaderCount <= mostHeaders {
			m.Headers = append(m.Headers, headerRow{newPayload(key, keyBytes, nil), newPayload(value, keyBytes, wanted)})
		}
	}
	return m
}

// browser reads the records of one topic for one stream.
type browser struct {
	topic     string
	partition int64 // -1 for all
	// Without a time, an offset or offsets, the stream is live.
	time, offset int64 // -1 if not given
	offsets      map[int32]int64

	topicID kafka.TopicID
	sent    map[int32]int64 // where a live stream continues
	// omitted has the latest notes on records that a live stream has passed over. Each reading
	// replaces the page's notes, so they would otherwise vanish after a second.
	omitted []string
}

// messagesView takes the parameters topic and partition, and one of time, offset and offsets.
func messagesView(query url.Values) (view, error) {
	b := &browser{topic: query.Get("topic"), sent: map[int32]int64{}}
	var p parameters
	b.partition, b.time, b.offset = p.number("partition", query.Get("partition")), p.number("time", query.Get("time")), p.number("offset", query.Get("offset"))
	if query.Get("offsets") != "" {
		b.offsets = map[int32]int64{}
		for pair := range strings.SplitSeq(query.Get("offsets"), ",") {
			partition, offset, _ := strings.Cut(pair, ":")
			b.offsets[int32(p.number("offsets", partition))] = p.number("offsets", offset)
		}
	}
	return b.read, p.err
}

func (b *browser) live() bool { return b.time < 0 && b.offset < 0 && b.offsets == nil }

func (b *browser) read(k *connection) (any, time.Duration, error) {
	l, err := k.topicLayout(b.topic)
	if err != nil {
		return nil, 0, err
	}
	if id := kafka.TopicID(l.topics[0].TopicID); id != b.topicID {
		b.topicID, b.sent, b.omitted = id, map[int32]int64{}, nil
	}
	page, keys := &messagesPage{TopicID: b.topicID.String(), Partitions: len(l.leaders), Notes: []string{}}, client.SortedPartitions(l.leaders)
	if b.partition >= int64(len(keys)) {
		return nil, 0, fmt.Errorf("topic %s has no partition %d; its last one is %d", b.topic, b.partition, len(keys)-1)
	} else if b.partition >= 0 {
		keys = keys[b.partition : b.partition+1]
	} else if len(keys) > mostPartitions {
		keys, page.Notes = keys[:mostPartitions], append(page.Notes, fmt.Sprintf("These are the first %d partitions. Choose a partition to see another one.", mostPartitions))
	}
	if b.live() {
		page.Notes = append(page.Notes, b.omitted...)
		l.noteOmitted = func(note string) { b.omitted = append(b.omitted[max(len(b.omitted)+1-mostOmitted, 0):], note) }
	}
	each := min(max(4*pageRecords/max(len(keys), 1), 5), pageRecords)
	spans, rounds := b.spans(l, keys, int64(each), page), fetchRounds
	if len(b.sent) > 0 {
		rounds = 1 // the rest follows in the next reading
	}
	all, found := maps.Clone(spans), map[int32][]messageRow{}
	before := map[kafka.TopicPartition]span{}
	for key, s := range spans {
		before[key] = *s
	}
	for ; rounds > 0; rounds-- {
		notes, err := l.read(spans, func(key kafka.TopicPartition, batch record.Batch, r *record.Record, f fate) bool {
			if len(found[key.Partition]) == each {
				return false
			}
			found[key.Partition] = append(found[key.Partition], newMessage(key.Partition, batch, r, f, nil))
			return true
		})
		if err != nil {
			return nil, 0, err
		}
		page.Notes = append(page.Notes, notes...)
		if len(spans) == 0 || len(notes) > 0 {
			break
		}
	}
	if !b.live() {
		page.Messages, page.Next = firstPage(found, before, all)
		l.markOpen(b.topic, page.Messages)
		if slices.ContainsFunc(page.Messages, func(m messageRow) bool { return m.Fate != "" && m.Fate != fateAborted }) {
			return page, pauseFor(len(page.Messages)), nil // a transaction will end
		}
		return page, time.Minute, nil
	}
	for key, s := range all {
		b.sent[key.Partition] = s.next
	}
	dropped := keepNewest(found, pageRecords)
	page.Messages, page.Skipped = merge(found, func(int32) bool { return false }), page.Skipped || dropped > 0
	l.markOpen(b.topic, page.Messages)
	return page, time.Second + duration.Of(len(page.Messages)+dropped, 10*time.Millisecond), nil
}

// keepNewest shortens the longest lists, until all have most records together, or one each. It
// doesn't go by timestamps, because those of one partition may be ahead.
func keepNewest(found map[int32][]messageRow, most int) (dropped int) {
	total := 0
	for _, rows := range found {
		total += len(rows)
	}
	for partitions := slices.Sorted(maps.Keys(found)); total-dropped > max(most, len(found)); dropped++ {
		longest := slices.MaxFunc(partitions, func(a, b int32) int { return cmp.Compare(len(found[a]), len(found[b])) })
		found[longest] = found[longest][1:]
	}
	return dropped
}

// spans returns what to read. A live stream reads the last records of each partition.
func (b *browser) spans(l *layout, keys []kafka.TopicPartition, each int64, page *messagesPage) map[kafka.TopicPartition]*span {
	starts, ends := l.offsets(keys, earliest), l.offsets(keys, latest)
	var atTime map[kafka.TopicPartition]int64
	if b.time >= 0 {
		atTime = l.offsets(keys, b.time)
	}
	spans := map[kafka.TopicPartition]*span{}
	for _, key := range keys {
		if known(starts, key) == nil || known(ends, key) == nil {
			page.Notes = append(page.Notes, fmt.Sprintf("%s has no leader that answers.", key))
			continue
		}
		s := &span{next: b.offset, end: ends[key]}
		sent, continues := b.sent[key.Partition]
		switch {
		case b.offsets != nil:
			s.next = b.offsets[key.Partition]
		case b.time >= 0:
			s.next = *cmp.Or(known(atTime, key), &s.end)
		case b.live() && continues && sent <= s.end: // otherwise the log was truncated
			s.next, page.Skipped = max(sent, s.end-each), page.Skipped || sent < s.end-each
		case b.live():
			s.next = s.end - each
		}
		s.next, spans[key] = max(s.next, starts[key]), s
	}
	return spans
}

// merge takes records from the front of each partition's list, the oldest first. It stops when the
// list of a partition that has more records is used up, because the next one may be older.
func merge(found map[int32][]messageRow, hasMore func(partition int32) bool) []messageRow {
	merged, left := []messageRow{}, maps.Clone(found)
	for len(left) > 0 {
		p := slices.MinFunc(slices.Collect(maps.Keys(left)), func(a, b int32) int {
			return cmp.Or(cmp.Compare(left[a][0].Time, left[b][0].Time), cmp.Compare(a, b))
		})
		merged, left[p] = append(merged, left[p][0]), left[p][1:]
		if len(left[p]) == 0 {
			delete(left, p)
			if hasMore(p) {
				break
			}
		}
	}
	return merged
}

// firstPage returns the oldest records, and where the next page begins. before and after are the
// spans around the reading.
func firstPage(found map[int32][]messageRow, before map[kafka.TopicPartition]span, after map[kafka.TopicPartition]*span) (rows []messageRow, next string) {
	position, end := map[int32]int64{}, map[int32]int64{}
	for key, s := range after {
		position[key.Partition], end[key.Partition] = s.next, before[key].end
	}
	rows = merge(found, func(p int32) bool { return position[p] < end[p] })
	rows = rows[:min(len(rows), pageRecords)]
	shown := map[int32]int{}
	for _, m := range rows {
		shown[m.Partition]++
	}
	var pairs []string
	more := false
	for _, p := range slices.Sorted(maps.Keys(position)) {
		if shown[p] < len(found[p]) {
			position[p] = found[p][shown[p]].Offset
		}
		pairs, more = append(pairs, fmt.Sprintf("%d:%d", p, position[p])), more || position[p] < end[p]
	}
	if !more {
		return rows, ""
	}
	return rows, strings.Join(pairs, ",")
}
