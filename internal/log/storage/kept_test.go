package storage

import (
	"bytes"
	"runtime"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
)

func TestLogKeptDuringRetentionIsIntact(t *testing.T) {
	k, now := newLinkedLog(t), time.UnixMilli(0)
	l, c := k.openWhole(), DefaultConfig()
	c.RetentionBytes = 0
	l.SetConfig(c)
	l.hw.Store(l.EndOffset())

	// These are the steps of DeleteOldSegments. synctest can't await a goroutine at a mutex.
	l.flushing.Lock()
	done := make(chan error)
	go func() { done <- k.dir.Kept().Keep(l, logfile.Kept{Intact: true}, [16]byte{1}) }()
	for b := make([]byte, 1<<20); !bytes.Contains(b[:runtime.Stack(b, true)], []byte("(*Log).Close(")); {
		runtime.Gosched()
	}
	old, _, detachErr := l.detachOldSegments(now, expiredSegments{})
	deleteErr := l.deleteFiles(old, now)
	l.flushing.Unlock()

	k.must(detachErr, deleteErr, <-done)
	if got := k.dir.Kept().Of(kafka.TopicID{1})[0]; !got.Intact || got.Bytes != 0 {
		t.Errorf("kept %+v", got)
	}
}
