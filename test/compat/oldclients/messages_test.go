//go:build integration

package oldclients

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/must"
)

// created is the timestamp of the first record in each batch.
const created = 1_700_000_000_000

var codecs = []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()}

// message is a record in the format 0 or 1.
type message struct {
	offset     int64
	magic      int8
	codec      kgo.CompressionCodecType
	key, value []byte
}

func (m message) appendTo(out []byte) []byte {
	body := []byte{byte(m.magic), byte(m.codec)}
	if m.magic == 1 {
		body = binary.BigEndian.AppendUint64(body, uint64(created+m.offset))
	}
	body = appendBytes(appendBytes(body, m.key), m.value)
	checked := append(binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE(body)), body...)
	return appendBytes(binary.BigEndian.AppendUint64(out, uint64(m.offset)), checked)
}

func appendBytes(out, b []byte) []byte {
	if b == nil {
		return append(out, 0xff, 0xff, 0xff, 0xff)
	}
	return append(binary.BigEndian.AppendUint32(out, uint32(len(b))), b...)
}

// threeMessages returns one with a key, one without, and a tombstone.
func threeMessages(magic int8) []byte {
	set := message{offset: 0, magic: magic, key: []byte("k"), value: []byte("one")}.appendTo(nil)
	set = message{offset: 1, magic: magic, value: []byte("two")}.appendTo(set)
	return message{offset: 2, magic: magic, key: []byte("k")}.appendTo(set)
}

// wrap compresses three messages into one.
func wrap(t *testing.T, magic int8, codec kgo.CompressionCodecType, set []byte) []byte {
	if codec == kgo.CodecNone {
		return set
	}
	compressor, err := kgo.DefaultCompressor(codecs[codec])
	must.Succeed(t, err)
	value, _ := compressor.Compress(new(bytes.Buffer), set)
	return message{offset: 2, magic: magic, codec: codec, value: value}.appendTo(nil)
}

// showRecords prints the complete messages and batches of a fetch. Clients ignore an incomplete one
// at the end, so it counts only if there is nothing else.
func showRecords(t *testing.T, b []byte) string {
	const lengthAt, headerSize, magicAt = 8, 12, 16
	var parts []string
	for len(b) > magicAt {
		size := headerSize + int(binary.BigEndian.Uint32(b[lengthAt:]))
		if size > len(b) {
			break
		}
		if b[magicAt] == 2 {
			parts = append(parts, showBatch(t, b[:size]))
		} else {
			parts = append(parts, showMessage(t, b[:size], b[magicAt]))
		}
		b = b[size:]
	}
	if parts == nil && len(b) > 0 {
		return "incomplete"
	}
	return "[" + strings.Join(parts, " ") + "]"
}

func showMessage(t *testing.T, b []byte, magic byte) string {
	var m kmsg.MessageV1
	if magic == 1 {
		must.Succeed(t, m.ReadFrom(b))
	} else {
		var old kmsg.MessageV0
		must.Succeed(t, old.ReadFrom(b))
		m = kmsg.MessageV1{Offset: old.Offset, CRC: old.CRC, Attributes: old.Attributes, Timestamp: -1, Key: old.Key, Value: old.Value}
	}
	if uint32(m.CRC) != crc32.ChecksumIEEE(b[16:]) {
		t.Errorf("the message at offset %d has a wrong checksum", m.Offset)
	}
	value := showBytes(m.Value)
	switch codec := kgo.CompressionCodecType(m.Attributes & 7); {
	case codec == kgo.CodecLz4 && magic == 0: // libraries refuse the checksum that this format demands
		value = fmt.Sprintf("frame %x", m.Value[:7])
	case codec != kgo.CodecNone:
		value = showRecords(t, decompress(t, m.Value, codec))
	}
	return fmt.Sprintf("(%d v%d a%d %s %s=%s)", m.Offset, magic, m.Attributes, showTime(m.Timestamp), showBytes(m.Key), value)
}

func showBatch(t *testing.T, b []byte) string {
	var batch kmsg.RecordBatch
	must.Succeed(t, batch.ReadFrom(b))
	text := fmt.Sprintf("(%d v2 a%d %s", batch.FirstOffset, batch.Attributes, showTime(batch.MaxTimestamp))
	for rest := decompress(t, batch.Records, kgo.CompressionCodecType(batch.Attributes&7)); len(rest) > 0; {
		var r kmsg.Record
		must.Succeed(t, r.ReadFrom(rest))
		rest = rest[len(r.AppendTo(nil)):]
		text += fmt.Sprintf(" (%d %s %s=%s)", r.OffsetDelta, showTime(batch.FirstTimestamp+r.TimestampDelta64), showBytes(r.Key), showBytes(r.Value))
	}
	return text + ")"
}

func decompress(t *testing.T, b []byte, codec kgo.CompressionCodecType) []byte {
	plain, err := kgo.DefaultDecompressor().Decompress(b, codec)
	must.Succeed(t, err)
	return plain
}

func showTime(ms int64) string {
	switch {
	case ms < 0:
		return "untimed"
	case time.Since(time.UnixMilli(ms)) < time.Hour:
		return "now"
	}
	return fmt.Sprint("t", ms-created)
}

func showBytes(b []byte) string {
	if b == nil {
		return "null"
	}
	return fmt.Sprintf("%q", b)
}
