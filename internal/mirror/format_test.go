package mirror

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/fixture"
)

// TestRecordsOfKafka decodes what Kafka's MirrorMaker wrote, and encodes it again.
func TestRecordsOfKafka(t *testing.T) {
	f, seen := flowOf(t), map[string]bool{}
	for _, line := range fixture.Lines[struct{ Topic, Kind, KeyHex, ValueHex string }](t, "mirror/eos/internal-B.jsonl.gz") {
		key, _ := hex.DecodeString(line.KeyHex)
		value, _ := hex.DecodeString(line.ValueHex)
		r := Record{Key: key, Value: value}
		var again Record
		switch tp, isPosition := f.ParsePositionKey(key); {
		case line.Kind == "offset sync":
			tp, sync, _ := ParseSync(r)
			again = SyncRecord(tp, sync)
		case line.Kind == "checkpoint":
			c, _ := ParseCheckpoint(r)
			again = c.Record()
		case line.Kind == "heartbeat" && line.Topic == HeartbeatsTopic:
			again = f.HeartbeatRecord(time.UnixMilli(int64(binary.BigEndian.Uint64(value[2:]))))
		case isPosition:
			p, _ := ParsePosition(r)
			again = p.Record(f.PositionKey(tp))
		case strings.HasPrefix(string(key), `["`+HeartbeatConnector):
			again, line.Kind = f.HeartbeatPosition(), "heartbeat position"
		default:
			continue
		}
		seen[line.Kind] = true
		if !bytes.Equal(again.Key, key) || !bytes.Equal(again.Value, value) {
			t.Errorf("%s %q = %q becomes %q = %q", line.Kind, key, value, again.Key, again.Value)
		}
	}
	equal(t, len(seen), 5)
}

func TestHeaders(t *testing.T) {
	sync := Sync{Upstream: 9, Downstream: 7, Run: 3, TopicID: oldTopic, Repeated: true}
	r := SyncRecord(partition, sync)
	equal(t, hex.EncodeToString(r.Extra), "0000000000000003"+"01000000000000000000000000000000"+"01")
	for n := range len(r.Extra) + 1 {
		_, got, _ := ParseSync(Record{r.Key, r.Value, r.Extra[:n]})
		equal(t, got, map[bool]Sync{true: sync, false: pairAt(9, 7, 1)}[n == len(r.Extra)])
	}
	for n := range r.Value {
		if _, _, ok := ParseSync(Record{r.Key, r.Value[:n], r.Extra}); ok {
			t.Errorf("%d bytes are a sync", n)
		}
	}
	position := Position{Last: 9, Next: 11, Epoch: 2, TopicID: oldTopic, Downstream: 7, Run: 3, End: 20}
	r = position.Record(nil)
	equal(t, hex.EncodeToString(r.Extra), "01000000000000000000000000000000"+"000000000000000b"+"00000002"+"0000000000000007"+"0000000000000003"+"0000000000000014")
	for n := range len(r.Extra) + 1 {
		got, _ := ParsePosition(Record{nil, r.Value, r.Extra[:n]})
		equal(t, got, map[bool]Position{true: position, false: {Last: 9, Next: 10, Epoch: -1, Downstream: -1, End: -1}}[n == len(r.Extra)])
	}
}

// TestTiedHeaders checks that a header that ends early reads like one of an earlier release.
func TestTiedHeaders(t *testing.T) {
	old := Position{Last: 9, Next: 11, Epoch: 2, TopicID: oldTopic, Downstream: 7, Run: 3, End: 20}
	p := old
	p.Copy = Ledger{true, newTopic, 4, 6, 2, 1, 8, []Range{{Unseen, 2, 3, 4}}, true, 77, 5, 6, 2, 3, 4, 5, [2]KnownRecord{{9, -8, 1}, {7, 6, 2}}}
	r := p.Record(nil)
	for n := len(old.Record(nil).Extra); n <= len(r.Extra); n++ {
		got, _ := ParsePosition(Record{nil, r.Value, r.Extra[:n]})
		equal(t, got, map[bool]Position{true: p, false: old}[n == len(r.Extra)])
	}
	sync, _ := p.SavedSync()
	r = SyncRecord(partition, sync)
	equal(t, hex.EncodeToString(r.Extra[25:]), "02000000000000000000000000000000"+"00000004"+"00000002"+"0000000000000003")
	for n := range len(r.Extra) + 1 {
		_, got, _ := ParseSync(Record{r.Key, r.Value, r.Extra[:n]})
		equal(t, []bool{got.HasEpoch, got == sync}, []bool{n == len(r.Extra), n == len(r.Extra)})
	}
}

func TestOddPositions(t *testing.T) {
	f := func(value string, wantNext int64, wantErr bool) {
		t.Helper()
		if p, err := ParsePosition(Record{Value: []byte(value)}); p.Next != wantNext || (err != nil) != wantErr {
			t.Errorf("%s: %+v, %v", value, p, err)
		}
	}
	f("", -1, false)
	f(`{"offset":-1}`, -1, false)
	f(` { "offset" : 4 }`, 5, false)
	f(`{"offset":"4"}`, -1, true)
	f(`{}`, -1, true)
	f(`4`, -1, true)
}

func FuzzRecords(f *testing.F) {
	r := SyncRecord(partition, pairAt(9, 7, 3))
	f.Add(r.Key, r.Value, r.Extra)
	f.Fuzz(func(t *testing.T, key, value, extra []byte) {
		r, s := Record{key, value, extra}, syncsOf(pairAt(50, 60, 10))
		ParseCheckpoint(r)
		if _, sync, ok := ParseSync(r); ok {
			s.Add(partition, sync)
		}
		if p, err := ParsePosition(r); err == nil {
			if sync, ok := p.SavedSync(); ok {
				s.Add(partition, sync)
			}
		}
		if got, _, _ := s.of(partition).translate(Upstream, 55); got < 0 {
			t.Errorf("55 becomes %d", got)
		}
	})
}
