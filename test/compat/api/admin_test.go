//go:build integration

package api

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"os"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/test/peer"
)

// TestAdmin sends valid and invalid administrative requests, and compares the responses with
// Kafka's. They concern quotas, SCRAM credentials, features, partitions, and the configs of groups,
// client metrics and loggers.
func TestAdmin(t *testing.T) {
	n := peer.Started(t, peer.Options{Software: software()})
	if !*record {
		var meant map[string]string
		if software() == peer.Highwater {
			meant = fixture.AdminDeviations
		}
		fixture.JudgeAdmin(t, n.Addr(), n.Controller(), meant)
		return
	}
	var out bytes.Buffer
	z, err := gzip.NewWriterLevel(&out, gzip.BestCompression)
	if err != nil {
		t.Fatal(err)
	}
	e := json.NewEncoder(z)
	e.SetEscapeHTML(false)
	var asked fixture.AdminAnswer
	var since time.Time
	fixture.AdminAnswers(t, n.Addr(), n.Controller(), func(a fixture.AdminAnswer, changes bool) bool {
		if a.API != asked.API || a.Name != asked.Name || a.Version != asked.Version {
			asked, since = a, time.Now()
		}
		if !changes && time.Since(since) < 300*time.Millisecond {
			return true // a broker applies metadata shortly after the controller has responded
		}
		if err := e.Encode(a); err != nil {
			t.Fatal(err)
		}
		return false
	})
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(fixture.Path("admin/answers.jsonl.gz"), out.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
}
