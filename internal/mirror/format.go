package mirror

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
)

// HeaderKey is the key of the record header that has our additions. README.md describes all
// formats.
const HeaderKey = extension.MirrorHeader

// Record is a record of an internal topic. Extra is the value of the header HeaderKey, or nil.
type Record struct{ Key, Value, Extra []byte }

// SyncRecord encodes a sync of a source partition.
func SyncRecord(tp kafka.TopicPartition, s Sync) Record {
	b := make([]byte, 0, len(tp.Topic)+79)
	b = appendPartition(b, tp)
	key := len(b)
	b = kbin.AppendInt64(kbin.AppendInt64(b, s.Upstream), s.Downstream)
	value := len(b)
	b = kbin.AppendBool(kbin.AppendUuid(kbin.AppendInt64(b, s.Run), s.TopicID), s.Repeated)
	if s.HasEpoch {
		b = kbin.AppendInt64(kbin.AppendInt32(s.CopyLog.appendTo(b), s.Epoch), s.Own)
	}
	return Record{b[:key], b[key:value], b[value:]}
}

// ParseSync decodes a sync. It returns false for anything else.
func ParseSync(r Record) (tp kafka.TopicPartition, s Sync, ok bool) {
	key, value, extra := kbin.Reader{Src: r.Key}, kbin.Reader{Src: r.Value}, kbin.Reader{Src: r.Extra}
	tp = readPartition(&key)
	s = Sync{Upstream: value.Int64(), Downstream: value.Int64(), Run: extra.Int64(), TopicID: extra.Uuid(), Repeated: extra.Bool()}
	if !extra.Ok() || !s.plausible() {
		s = Sync{Upstream: s.Upstream, Downstream: s.Downstream, Run: 1}
	} else {
		tie, epoch, own := readTie(&extra), extra.Int32(), extra.Int64()
		if extra.Ok() {
			s.CopyLog, s.Epoch, s.Own = tie, epoch, own
		}
	}
	return tp, s, key.Ok() && value.Ok() && s.plausible()
}

func (t CopyLog) appendTo(b []byte) []byte {
	if !t.HasEpoch {
		return b
	}
	return kbin.AppendInt32(kbin.AppendUuid(b, t.CopyID), t.CopyEpoch)
}

func readTie(r *kbin.Reader) CopyLog {
	t := (CopyLog{true, r.Uuid(), r.Int32()})
	if r.Ok() {
		return t
	}
	return CopyLog{}
}

// plausible reports whether a sync's run lies within the offsets that a log can have.
func (s Sync) plausible() bool {
	return s.Run >= 1 && s.Run-1 <= min(s.Upstream, s.Downstream) && max(s.Upstream, s.Downstream) < 1<<62
}

// Record encodes a checkpoint.
func (c Checkpoint) Record() Record {
	value := kbin.AppendInt64(kbin.AppendInt64(kbin.AppendInt16(nil, 0), c.Upstream), c.Downstream)
	return Record{Key: appendPartition(kbin.AppendString(nil, c.Group), c.TopicPartition), Value: kbin.AppendString(value, c.Metadata), Extra: c.CopyLog.appendTo(nil)}
}

// ParseCheckpoint decodes a checkpoint. It returns false for anything else.
func ParseCheckpoint(r Record) (c Checkpoint, ok bool) {
	key, value := kbin.Reader{Src: r.Key}, kbin.Reader{Src: r.Value}
	c.Group, c.TopicPartition = key.String(), readPartition(&key)
	c.CopyLog = readTie(&kbin.Reader{Src: r.Extra})
	version := value.Int16()
	c.Upstream, c.Downstream, c.Metadata = value.Int64(), value.Int64(), value.String()
	return c, key.Ok() && value.Ok() && version == 0 && c.Downstream >= 0
}

// HeartbeatRecord encodes a heartbeat.
func (f *Flow) HeartbeatRecord(now time.Time) Record {
	return Record{Key: kbin.AppendString(kbin.AppendString(nil, f.sourceAlias), f.targetAlias), Value: kbin.AppendInt64(kbin.AppendInt16(nil, 0), now.UnixMilli())}
}

func appendPartition(b []byte, tp kafka.TopicPartition) []byte {
	return kbin.AppendInt32(kbin.AppendString(b, tp.Topic), tp.Partition)
}

func readPartition(r *kbin.Reader) kafka.TopicPartition {
	return kafka.TopicPartition{Topic: r.String(), Partition: r.Int32()}
}

// sourcePartition is the second element in the key of a position. Kafka Connect compares keys byte
// by byte, so the order of the fields matters.
type sourcePartition struct {
	Cluster   string `json:"cluster"`
	Partition int32  `json:"partition"`
	Topic     string `json:"topic"`
}

// PositionKey returns the key of the position of a source partition.
func (f *Flow) PositionKey(tp kafka.TopicPartition) []byte {
	return toJSON([]any{SourceConnector, sourcePartition{f.sourceAlias, tp.Partition, tp.Topic}})
}

// PositionKeys returns the keys under which a position is looked for, the best first. Kafka's
// MirrorMaker can also keep the names of topics by means of an empty alias.
func (f *Flow) PositionKeys(tp kafka.TopicPartition) [][]byte {
	keys := [][]byte{f.PositionKey(tp)}
	if f.Policy.keepsName(tp.Topic) {
		keys = append(keys, new(Flow).PositionKey(tp))
	}
	return keys
}

// ParsePositionKey reverses PositionKey. It returns false for the keys of other connectors and
// flows.
func (f *Flow) ParsePositionKey(key []byte) (kafka.TopicPartition, bool) {
	source, tp, ok := ParseAnyPositionKey(key)
	return tp, ok && source == f.sourceAlias
}

// ParseAnyPositionKey is like ParsePositionKey, for a flow from any source.
func ParseAnyPositionKey(key []byte) (source string, tp kafka.TopicPartition, ok bool) {
	var connector string
	var p sourcePartition
	err := json.Unmarshal(key, &[]any{&connector, &p})
	return p.Cluster, kafka.TopicPartition{Topic: p.Topic, Partition: p.Partition}, err == nil && connector == SourceConnector
}

// Record encodes a position with its key.
func (p Position) Record(key []byte) Record {
	extra := kbin.AppendUuid(make([]byte, 0, 218), p.TopicID)
	extra = kbin.AppendInt32(kbin.AppendInt64(extra, p.Next), p.Epoch)
	extra = kbin.AppendInt64(kbin.AppendInt64(kbin.AppendInt64(extra, p.Downstream), p.Run), p.End)
	if p.Copy.Valid {
		extra = p.Copy.appendTo(kbin.AppendInt64(extra, p.Last))
	}
	return Record{key, fmt.Appendf(nil, `{"offset":%d}`, p.Last), extra}
}

func (l *Ledger) numbers() [17]*int64 {
	a, b := &l.LastCopied[Upstream], &l.LastCopied[Downstream]
	return [...]*int64{&l.Audited, &l.Written, &l.Since, &l.End, &l.Adopted, &l.Complete, &l.ReusedFrom, &l.ReusedTo, &l.Producer,
		&l.StaleFrom, &l.StaleTo, &a.Offset, &a.Content, &a.Timestamp, &b.Offset, &b.Content, &b.Timestamp}
}

func (l *Ledger) appendTo(b []byte) []byte {
	b = CopyLog{true, l.ID, l.Epoch}.appendTo(b)
	for _, n := range l.numbers() {
		b = kbin.AppendInt64(b, *n)
	}
	b = kbin.AppendInt8(kbin.AppendBool(b, l.Marker), int8(len(l.Ranges)))
	for _, r := range l.Ranges {
		b = kbin.AppendInt64(kbin.AppendInt64(kbin.AppendInt64(kbin.AppendInt8(b, int8(r.Kind)), r.Start), r.End), r.Next)
	}
	return b
}

func readLedger(r *kbin.Reader) Ledger {
	l := Ledger{Valid: true, ID: r.Uuid(), Epoch: r.Int32()}
	for _, n := range l.numbers() {
		*n = r.Int64()
	}
	l.Marker = r.Bool()
	for range r.Int8() {
		l.Ranges = append(l.Ranges, Range{RangeKind(r.Int8()), r.Int64(), r.Int64(), r.Int64()})
	}
	if !r.Ok() || min(l.Since, l.End, l.Adopted, l.ReusedFrom, l.StaleFrom) < 0 {
		return Ledger{}
	}
	return l
}

// ParsePosition decodes the value of a position. An empty value removes the position.
//
// An operator may edit the value with a tool that keeps the header. The header is ignored if it
// doesn't fit the value.
func ParsePosition(r Record) (Position, error) {
	if len(r.Value) == 0 {
		return NoPosition, nil
	}
	var value struct{ Offset *int64 }
	if err := json.Unmarshal(r.Value, &value); err != nil || value.Offset == nil {
		return NoPosition, fmt.Errorf(`the position %.80q is not of the form {"offset":N}`, r.Value)
	}
	extra := kbin.Reader{Src: r.Extra}
	p := Position{Last: *value.Offset, TopicID: extra.Uuid(), Next: extra.Int64(), Epoch: extra.Int32(), Downstream: extra.Int64(), Run: extra.Int64(), End: extra.Int64()}
	whole, last, ledger := extra.Ok(), extra.Int64(), readLedger(&extra)
	if sync, has := p.SavedSync(); whole && p.Next > p.Last && (!has || sync.plausible()) && (!ledger.Valid || last == p.Last) {
		p.Copy = ledger
		return p, nil
	}
	p = NoPosition
	if *value.Offset >= 0 {
		p.Last, p.Next = *value.Offset, *value.Offset+1
	}
	p.Copy.Since, p.Copy.Complete = ledger.End, ledger.Complete // both still hold after an edit
	return p, nil
}

// The remaining records are Kafka Connect's bookkeeping. We read only the states of tasks.

// HeartbeatPosition returns the constant position of the heartbeat connector.
func (f *Flow) HeartbeatPosition() Record {
	return zeroPosition(HeartbeatConnector, map[string]string{"sourceClusterAlias": f.sourceAlias, "targetClusterAlias": f.targetAlias})
}

// Position returns the constant position of the checkpoint connector.
func (k CheckpointKey) Position() Record {
	return zeroPosition(CheckpointConnector, struct {
		Partition int32  `json:"partition"`
		Topic     string `json:"topic"`
		Group     string `json:"group"`
	}{k.Partition, k.Topic, k.Group})
}

func zeroPosition(connector string, partition any) Record {
	return Record{Key: toJSON([]any{connector, partition}), Value: []byte(`{"offset":0}`)}
}

// ConfigRecords returns the configs of the connectors, without tasks. Kafka's MirrorMaker starts
// with the stored configs and tasks before it looks at its file, so they should not be outdated.
func (f *Flow) ConfigRecords() (records []Record) {
	for _, name := range connectors {
		properties := maps.Clone(f.properties)
		properties["name"], properties["connector.class"] = name, classPrefix+name
		records = append(records,
			Record{Key: []byte("connector-" + name), Value: toJSON(map[string]any{"properties": properties})},
			Record{Key: []byte("commit-" + name), Value: []byte(`{"tasks":0}`)})
	}
	return records
}

// StatusRecords returns the states of a task and its connectors.
func (f *Flow) StatusRecords(t Task, worker string, generation int32, running bool) (records []Record) {
	state := map[bool]string{true: "RUNNING", false: "UNASSIGNED"}[running]
	value := fmt.Appendf(nil, `{"state":%q,"trace":null,"worker_id":%s,"generation":%d,"version":%q}`, state, toJSON(worker), generation, kafka.Release)
	for _, name := range connectors {
		if t.Leads() {
			records = append(records, Record{Key: []byte("status-connector-" + name), Value: value})
		}
		if slices.Contains(f.Connectors(), name) && (t.Leads() || (name == SourceConnector && !t.StandsBy())) {
			records = append(records, Record{Key: fmt.Appendf(nil, "status-task-%s-%d", name, t.Index), Value: value})
		}
	}
	return records
}

// TaskState is the state of a task that copies.
type TaskState struct {
	State string `json:"state"`
	// Trace has a line for each thing that the task can't copy.
	Trace      *string `json:"trace"`
	Worker     string  `json:"worker_id"`
	Generation int32   `json:"generation"`
	Version    string  `json:"version"`
}

const taskStateKey = "status-task-" + SourceConnector + "-"

// TaskStateRecord returns the state of a running task. It counts as failed while it has problems.
func TaskStateRecord(t Task, worker string, generation int32, problems []string) Record {
	const most = 200 // lines, so that the record fits any topic
	s := TaskState{"RUNNING", nil, worker, generation, kafka.Release}
	if len(problems) > most {
		problems = append(problems[:most:most], fmt.Sprintf("the mirror's log has %d more problems.", len(problems)-most))
	}
	if len(problems) > 0 {
		s.State, s.Trace = "FAILED", new(strings.Join(problems, "\n"))
	}
	return Record{Key: fmt.Append(nil, taskStateKey, t.Index), Value: toJSON(s)}
}

// ParseTaskState decodes the state of a task that copies. It returns false for anything else.
func ParseTaskState(r Record) (s TaskState, ok bool) {
	ok = bytes.HasPrefix(r.Key, []byte(taskStateKey)) && json.Unmarshal(r.Value, &s) == nil
	return s, ok
}

// TopicStatus returns the record that says that a connector writes to a topic.
func TopicStatus(connector string, t Task, topic string, now time.Time) Record {
	return Record{
		Key:   []byte("status-topic-" + topic + ":connector-" + connector),
		Value: fmt.Appendf(nil, `{"topic":{"name":%s,"connector":%q,"task":%d,"discoverTimestamp":%d}}`, toJSON(topic), connector, t.Index, now.UnixMilli()),
	}
}

// toJSON encodes strings, numbers and collections of them like Java, which doesn't escape HTML.
func toJSON(v any) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(v) // these types can't fail
	return bytes.TrimSpace(b.Bytes())
}
