package node

import (
	"bufio"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/highwater/highwater/internal/insight/timeline"
)

// If the quorum waits for the log, synctest reports a deadlock.
func TestQuorumDoesNotWaitForChangeLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		j := newJournal(slog.New(slog.NewTextHandler(w, nil)))
		const batches = 100
		for i := range batches {
			j.ownBatch, j.batch.Events = true, []timeline.Event{{Kind: timeline.Topic, Name: fmt.Sprint("t", i, ".")}}
			j.endBatch()
		}
		go func() {
			j.lines.flush()
			w.Close()
		}()
		lines := bufio.NewScanner(r)
		for i := range batches {
			lines.Scan()
			if !strings.Contains(lines.Text(), fmt.Sprint("t", i, ".")) {
				t.Errorf("line %d is %s", i, lines.Text())
			}
		}
	})
}
