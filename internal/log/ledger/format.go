package ledger

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/crc32"

	"github.com/highwater/highwater/internal/log/loss"
)

// File is the name of a ledger in its log directory; see docs/contributors/format/losses.md.
const File = "highwater-losses"

// maxFileSize leaves each entry 16 KiB, which is more than three of Linux's longest paths.
const maxFileSize = (loss.MaxEntries + 1) << 14

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// line returns the line for an entry's JSON. Each has its own checksum, so damage costs only one.
func line(entry []byte) []byte {
	return fmt.Appendf(nil, "%08x %s\n", crc32.Checksum(entry, castagnoli), entry)
}

func encode(entries []loss.Loss) (text []byte) {
	for _, e := range entries {
		entry, _ := json.Marshal(e) // never fails for this type
		text = append(text, line(entry)...)
	}
	return text
}

// decode returns an Unlisted entry in place of damaged lines, and for an empty file.
func decode(text []byte) (entries []loss.Loss) {
	damaged := len(text) == 0
	for l := range bytes.Lines(text) {
		var e loss.Loss
		_, entry, _ := bytes.Cut(bytes.TrimSuffix(l, []byte("\n")), []byte(" "))
		if len(entries) <= loss.MaxEntries && bytes.Equal(l, line(entry)) && json.Unmarshal(entry, &e) == nil {
			entries = append(entries, e)
		} else {
			damaged = true
		}
	}
	if damaged {
		return with(entries, loss.Loss{Cause: loss.Unlisted})
	}
	return entries
}
