package console

import (
	"cmp"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"time"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
)

// A search stops at any of these limits. The user can then let it go on.
const (
	searchMatches = 100
	searchBytes   = 2 << 30
	searchTime    = 2 * time.Minute
)

const (
	progressEvery = 250 * time.Millisecond
	// lateMillis is how long after its timestamp an ordinary record may reach the log, behind newer
	// ones of other producers. It is the default of delivery.timeout.ms.
	lateMillis = 120_000
	// emptyFetchPause is the wait for records that a quota or a download holds back.
	emptyFetchPause = 50 * time.Millisecond
)

// searchPage says what a search has done since its last page.
type searchPage struct {
	Messages []messageRow `json:"messages"`
	Notes    []string     `json:"notes"` // what could not be searched
	// Total and Left count offsets.
	Total int64 `json:"total"`
	Left  int64 `json:"left"`
	// Partition and Offset are the parameters with which another search goes on.
	Partition int32 `json:"partition"`
	Offset    int64 `json:"offset"`
	Ended     bool  `json:"ended"`
}

// search reads one partition after another, so that it needs one fetch at a time.
type search struct {
	topic       string
	text        []byte
	matches     func(*record.Record) bool
	from, until int64 // timestamps; -1 if not given
	// unordered means that records may be later than lateMillis.
	unordered         bool
	partition, offset int64 // where to begin; -1 if not given
	pace              *searchPace

	layout       *layout // nil until the search has begun
	left         []partitionSpan
	total        int64
	found, bytes int64
	deadline     time.Time
}

type partitionSpan struct {
	key kafka.TopicPartition
	span
}

// searchView takes the parameters topic, by and text, and those with the names of search's fields.
func searchView(query url.Values, pace *searchPace) (view, error) {
	var p parameters
	s := &search{
		topic: query.Get("topic"), text: []byte(query.Get("text")), unordered: query.Has("unordered"), pace: pace,
		from: p.number("from", query.Get("from")), until: p.number("until", query.Get("until")),
		partition: p.number("partition", query.Get("partition")), offset: p.number("offset", query.Get("offset")),
	}
	if s.until >= 0 && s.until < s.from {
		return nil, refuse(http.StatusBadRequest, "the range of time ends before it begins")
	}
	var err error
	s.matches, err = matcherOf(cmp.Or(query.Get("by"), "text"), query.Get("text"))
	return s.read, cmp.Or(p.err, err)
}

func (s *search) read(k *connection) (any, time.Duration, error) {
	page := &searchPage{Messages: []messageRow{}, Notes: []string{}}
	if s.layout == nil {
		if err := s.begin(k, page); err != nil {
			return nil, 0, err
		}
	}
	for began := time.Now(); !s.ended() && time.Since(began) < progressEvery; {
		if err := s.step(page); err != nil {
			return nil, 0, err
		}
	}
	page.Total, page.Left, page.Ended = s.total, s.offsetsLeft(), s.ended()
	if len(s.left) > 0 {
		page.Partition, page.Offset = s.left[0].key.Partition, s.left[0].next
	}
	if page.Ended {
		return page, streamTime, nil
	}
	return page, 0, nil
}

func (s *search) ended() bool {
	return len(s.left) == 0 || s.found >= searchMatches || s.bytes >= searchBytes || time.Now().After(s.deadline)
}

func (s *search) offsetsLeft() (n int64) {
	for _, p := range s.left {
		n += p.end - p.next
	}
	return n
}

// begin finds the offsets that the range of time has in each partition.
func (s *search) begin(k *connection, page *searchPage) error {
	if k.limited != "" {
		return refuse(http.StatusForbidden, "%s", k.limited)
	}
	l, err := k.topicLayout(s.topic)
	if err != nil {
		return err
	}
	keys := client.SortedPartitions(l.leaders)
	keys = keys[min(max(s.partition, 0), int64(len(keys))):]
	starts, ends := l.offsets(keys, earliest), l.offsets(keys, latest)
	if s.from >= 0 {
		starts = l.offsetsAtTime(keys, s.from, ends)
	}
	var afterRange map[kafka.TopicPartition]int64
	if s.until >= 0 && s.until < math.MaxInt64-lateMillis && !s.unordered {
		afterRange = l.offsets(keys, s.until+lateMillis+1)
	}
	for _, key := range keys {
		start, answered := starts[key]
		if !answered || known(ends, key) == nil {
			page.Notes = append(page.Notes, fmt.Sprintf("%s was not searched, because no leader has told its offsets.", key))
			continue
		}
		p := partitionSpan{key, span{start, *cmp.Or(known(afterRange, key), known(ends, key))}}
		if int64(key.Partition) == s.partition {
			p.next = max(start, s.offset)
		}
		if p.next < p.end {
			s.left = append(s.left, p)
		}
	}
	s.layout, s.total, s.deadline = l, s.offsetsLeft(), time.Now().Add(searchTime)
	return nil
}

// step fetches once, and then pauses.
func (s *search) step(page *searchPage) error {
	p, began := &s.left[0], time.Now()
	var bytes int64
	reached, earlier := p.span, len(page.Messages)
	notes, err := s.layout.read(map[kafka.TopicPartition]*span{p.key: &reached}, func(_ kafka.TopicPartition, b record.Batch, r *record.Record, f fate) bool {
		if s.found >= searchMatches {
			return false
		}
		bytes += int64(r.Size)
		if !b.Control() && s.inRange(r.Timestamp) && s.matches(r) {
			s.found++
			page.Messages = append(page.Messages, newMessage(p.key.Partition, b, r, f, s.text))
		}
		return true
	})
	if err != nil {
		return err
	}
	s.layout.markOpen(s.topic, page.Messages[earlier:])
	s.bytes += bytes
	page.Notes = append(page.Notes, notes...)
	pause := s.pace.charge(began, time.Now(), bytes)
	switch {
	case reached.next > p.next:
		p.next = reached.next
	case len(notes) > 0:
		page.Notes = append(page.Notes, fmt.Sprintf("%s was not searched from offset %d on.", p.key, p.next))
		p.next = p.end
	default:
		pause = max(pause, emptyFetchPause)
	}
	if p.next >= p.end {
		s.left = s.left[1:]
	}
	return client.Sleep(s.layout.Admin.Context, pause)
}

func (s *search) inRange(timestamp int64) bool {
	return (s.from < 0 || timestamp >= s.from) && (s.until < 0 || timestamp <= s.until)
}
