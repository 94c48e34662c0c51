package traffic

import (
	"encoding/binary"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
)

// TestFormatter checks the formatting of records.
func TestFormatter(t *testing.T) {
	rec := &kgo.Record{Topic: "t", Partition: 3, Offset: 5, Key: []byte("k"), Value: []byte("v"), Timestamp: time.UnixMilli(77), Headers: []kgo.RecordHeader{{Key: "h", Value: []byte("1")}, {Key: "i"}}}
	f := func(r *kgo.Record, want string, props ...string) {
		t.Helper()
		form, err := newFormatter("org.apache.kafka.tools.consumer.DefaultMessageFormatter", tool.ParseKeyValueArgs(props), client.NewLog(io.Discard))
		if err != nil {
			t.Fatal(err)
		}
		var b strings.Builder
		got := ""
		if err := form(&b, r); err != nil {
			got = err.Error()
		} else {
			got = b.String()
		}
		if got != want {
			t.Errorf("%q: %q, want %q", props, got, want)
		}
	}
	f(rec, "v\n")
	f(rec, "k\tv\n", "print.key=true")
	f(rec, "CreateTime:77\tPartition:3\tOffset:5\tDelivery:NOT_PRESENT\tEpoch:NOT_PRESENT\th:1,i:null\tk\tv\n", "print.key=true", "print.timestamp=true", "print.partition=TRUE", "print.offset=true", "print.headers=true", "print.delivery=true", "print.epoch=true")
	f(rec, "Offset:5!", "print.value=false", "print.offset=true", "line.separator=!")
	f(&kgo.Record{}, "NO_HEADERS;-;-\n", "print.headers=true", "print.key=true", "key.separator=;", "null.literal=-")
	f(&kgo.Record{Value: []byte{0, 0, 1, 0}}, "256\n", "value.deserializer=org.apache.kafka.common.serialization.IntegerDeserializer")
	f(&kgo.Record{Value: []byte{1}}, "Size of data received by LongDeserializer is not 8", "value.deserializer=org.apache.kafka.common.serialization.LongDeserializer")
	f(&kgo.Record{Value: binary.BigEndian.AppendUint64(nil, 0x4170000000000000)}, "1.6777216E7\n", "value.deserializer=org.apache.kafka.common.serialization.DoubleDeserializer")
	f(&kgo.Record{Value: []byte("a\x01b")}, "a\\x01b\n", "value.deserializer=org.apache.kafka.common.serialization.BytesDeserializer")
	f(&kgo.Record{Value: []byte("v")}, "v\n", "value.deserializer=no.such.Class")
	if _, err := newFormatter("no.such.Formatter", nil, nil); err == nil || err.Error() != "no.such.Formatter" {
		t.Errorf("%v", err)
	}
}

func TestStringsInUTF16(t *testing.T) {
	f := func(encoding, value, want string) {
		t.Helper()
		decode, err := newDeserializer("org.apache.kafka.common.serialization.StringDeserializer", encoding)
		if err != nil {
			t.Fatal(err)
		}
		for range 2 { // a record must not affect the next one
			if got, err := decode([]byte(">"), []byte(value)); string(got) != ">"+want || err != nil {
				t.Errorf("%q in %s: %q, %v", value, encoding, got, err)
			}
		}
	}
	f("UTF-16", "", "")
	f("UTF-16", "\x00a", "a")
	f("UTF-16", "\xfe\xff\x00a", "a") // Java writes this
	f("UTF-16", "\xff\xfea\x00", "a")
	f("UTF-16BE", "\x00a\x00", "a\ufffd")
	f("utf-16le", "a\x00", "a")
}
