package storage

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/vfs"
)

// savedTail returns the offsets in a log's .diverged files. It fails if one is unfinished.
func savedTail(t *testing.T, fsys *vfs.Mem, l *Log) (offsets []kafka.Offset) {
	t.Helper()
	entries, err := fsys.List(l.path)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if !strings.Contains(e.Name(), DivergedSuffix) {
			continue
		}
		rest, err := fsys.ReadFile(l.path+"/"+e.Name(), 1<<20)
		if err != nil || !strings.HasSuffix(e.Name(), DivergedSuffix) {
			t.Fatalf("%s: %v", e.Name(), err)
		}
		for len(rest) > 0 {
			var b record.Batch
			if b, rest, err = record.Next(rest); b == nil {
				t.Fatalf("%s: %v", e.Name(), err)
			}
			offsets = append(offsets, span(b.BaseOffset(), b.NextOffset())...)
		}
	}
	return offsets
}

func TestSaveTailOnFullDisk(t *testing.T) {
	fsys := vfs.NewMem()
	killedLog(DefaultConfig())(t, fsys)
	l, _ := restarted(t, fsys, DefaultConfig())
	fsys.SetFault(vfs.FailNth(1, vfs.ErrNoSpace, func(op vfs.Op) bool { return op.Kind == vfs.OpWrite }))
	if _, err := l.SaveTail(20); !errors.Is(err, vfs.ErrNoSpace) || savedTail(t, fsys, l) != nil {
		t.Fatalf("error %v, saved %v", err, savedTail(t, fsys, l))
	}
	if err := l.TruncateTo(20, time.UnixMilli(0)); err != nil {
		t.Error(err)
	}
}
