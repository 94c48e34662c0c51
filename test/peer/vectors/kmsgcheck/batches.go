package main

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path/filepath"
	"strings"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

type batchVector struct {
	Case string `json:"case"`
	Hex  string `json:"hex"`
	JSON []struct {
		Magic         int8   `json:"magic"`
		BaseOffset    int64  `json:"baseOffset"`
		LastOffset    int64  `json:"lastOffset"`
		SizeInBytes   int    `json:"sizeInBytes"`
		CRC           uint32 `json:"crc"`
		MaxTimestamp  int64  `json:"maxTimestamp"`
		TimestampType string `json:"timestampType"`
		Records       []struct {
			Offset    int64   `json:"offset"`
			Timestamp int64   `json:"timestamp"`
			Key       *string `json:"key"`
			Value     *string `json:"value"`
			Headers   []struct {
				Key   string  `json:"key"`
				Value *string `json:"value"`
			} `json:"headers"`
		} `json:"records"`
	} `json:"json"`
	Iterate struct {
		Error   string `json:"error"`
		Class   string `json:"class"`
		Records int    `json:"records"`
	} `json:"iterate"`
}

type goRecord struct {
	offset, timestamp int64
	key, value        []byte
	headers           []goHeader
}

type goHeader struct {
	key   string
	value []byte
}

// batches decodes the record batches (format v2) with a decoder of its own and the Go codecs that
// franz-go uses, and compares.
func batches(dir string) {
	checked, records := 0, 0
	lines(filepath.Join(dir, "batches.jsonl.gz"), func(line []byte) {
		var v batchVector
		check(json.Unmarshal(line, &v))
		b, err := hex.DecodeString(v.Hex)
		check(err)
		for _, want := range v.JSON {
			raw := b[:want.SizeInBytes]
			b = b[want.SizeInBytes:]
			if want.Magic != 2 {
				continue
			}
			checked++
			if crc := crc32.Checksum(raw[21:], crc32.MakeTable(crc32.Castagnoli)); crc != want.CRC || crc != binary.BigEndian.Uint32(raw[17:]) {
				fmt.Printf("  %s: CRC %d, want %d\n", v.Case, crc, want.CRC)
			}
			got, err := decodeBatch(raw)
			if err != nil {
				fmt.Printf("  %s: %v\n", v.Case, err)
				continue
			}
			if len(got) != len(want.Records) {
				fmt.Printf("  %s: %d records, want %d\n", v.Case, len(got), len(want.Records))
				continue
			}
			for i, r := range got {
				records++
				w := want.Records[i]
				same := r.offset == w.Offset && r.timestamp == w.Timestamp && equal(r.key, w.Key) && equal(r.value, w.Value) && len(r.headers) == len(w.Headers)
				for j := range w.Headers {
					same = same && r.headers[j].key == w.Headers[j].Key && equal(r.headers[j].value, w.Headers[j].Value)
				}
				if !same {
					fmt.Printf("  %s: record %d differs\n", v.Case, i)
				}
			}
		}
		if len(b) > 0 {
			fmt.Printf("  %s: %d bytes left over\n", v.Case, len(b))
		}
	})
	fmt.Printf("  %d batches v2, %d records\n", checked, records)
	lines(filepath.Join(dir, "batches-invalid.jsonl.gz"), func(line []byte) {
		var v batchVector
		check(json.Unmarshal(line, &v))
		b, err := hex.DecodeString(v.Hex)
		check(err)
		codec, _, compressed := strings.Cut(v.Case, ": ")
		if !compressed || !strings.Contains("gzip snappy lz4 zstd", codec) {
			return
		}
		_, err = decodeBatch(b)
		if (err == nil) != (v.Iterate.Error == "NONE") {
			fmt.Printf("  %s: Kafka %s, Go's decoder: %v\n", v.Case, v.Iterate.Error+" "+v.Iterate.Class, err)
		}
	})
}

func equal(b []byte, text *string) bool {
	if b == nil || text == nil {
		return b == nil && text == nil
	}
	return base64.StdEncoding.EncodeToString(b) == *text
}

func decodeBatch(b []byte) (out []goRecord, err error) {
	if len(b) < 61 {
		return nil, errors.New("short")
	}
	attributes := binary.BigEndian.Uint16(b[21:])
	// With a delete horizon (attribute 0x40) the base timestamp is the horizon, and the deltas
	// count from it.
	base, first, last := int64(binary.BigEndian.Uint64(b)), int64(binary.BigEndian.Uint64(b[27:])), int64(binary.BigEndian.Uint64(b[35:]))
	count := int32(binary.BigEndian.Uint32(b[57:]))
	data, err := decompress(int(attributes&7), b[61:])
	if err != nil {
		return nil, err
	}
	d := reader{b: data}
	for range count {
		n := d.varint()
		if d.err != nil || n < 0 || n > int64(len(d.b)) {
			return nil, errors.New("record length")
		}
		r := reader{b: d.b[:n]}
		d.b = d.b[n:]
		r.take(1)
		time, offset := r.varint(), r.varint()
		rec := goRecord{offset: base + offset, timestamp: first + time, key: r.sized(), value: r.sized()}
		if attributes&8 != 0 {
			rec.timestamp = last
		}
		headers := r.varint()
		if headers < 0 {
			return nil, errors.New("header count")
		}
		for range headers {
			k := r.sized()
			rec.headers = append(rec.headers, goHeader{string(k), r.sized()})
			if r.err != nil {
				break
			}
		}
		if r.err != nil || len(r.b) > 0 {
			return nil, errors.New("record")
		}
		out = append(out, rec)
	}
	if len(d.b) > 0 {
		return nil, errors.New("bytes after the last record")
	}
	return out, nil
}

type reader struct {
	b   []byte
	err error
}

func (r *reader) varint() int64 {
	v, n := binary.Varint(r.b)
	if n <= 0 {
		r.err, r.b = io.ErrUnexpectedEOF, nil
		return 0
	}
	r.b = r.b[n:]
	return v
}

func (r *reader) take(n int64) []byte {
	if n > int64(len(r.b)) {
		r.err, r.b = io.ErrUnexpectedEOF, nil
		return nil
	}
	b := r.b[:n:n]
	r.b = r.b[n:]
	return b
}

func (r *reader) sized() []byte {
	if n := r.varint(); n >= 0 {
		return r.take(n)
	}
	return nil
}

var xerial = []byte{0x82, 'S', 'N', 'A', 'P', 'P', 'Y', 0}

func decompress(codec int, b []byte) ([]byte, error) {
	switch codec {
	case 0:
		return b, nil
	case 1:
		r, err := gzip.NewReader(bytes.NewReader(b))
		if err != nil {
			return nil, err
		}
		return io.ReadAll(r)
	case 2:
		if len(b) < 16 || !bytes.HasPrefix(b, xerial) {
			return s2.Decode(nil, b)
		}
		var out []byte
		for b = b[16:]; len(b) > 0; {
			if len(b) < 4 || int64(binary.BigEndian.Uint32(b)) > int64(len(b)-4) {
				return nil, errors.New("snappy block")
			}
			n := binary.BigEndian.Uint32(b)
			block, err := s2.Decode(nil, b[4:4+n])
			if err != nil {
				return nil, err
			}
			out, b = append(out, block...), b[4+n:]
		}
		return out, nil
	case 3:
		return io.ReadAll(lz4.NewReader(bytes.NewReader(b)))
	case 4:
		r, err := zstd.NewReader(nil)
		if err != nil {
			return nil, err
		}
		defer r.Close()
		return r.DecodeAll(b, nil)
	}
	return nil, errors.New("codec")
}
