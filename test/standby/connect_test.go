//go:build integration

package standby

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// TestConnect runs an exactly-once source and a sink in a distributed worker.
func TestConnect(t *testing.T) {
	onlyInCampaign(t)
	r := newRegions(t, peer.Options{})
	r.primary.Create("numbers", partitions)
	r.awaited = []string{"sink"}
	w := worker{r, "http://" + freeAddr(t)}
	kill := w.start()
	w.await("PUT", "source/config", `{"connector.class": "Worker$Counter"}`, "tasks")
	w.await("PUT", "sink/config", `{"connector.class": "Worker$Printer", "topics": "numbers"}`, "tasks")
	r.awaitProgress()

	r.switchOver()
	r.awaitProgress()
	if n := r.awaitAll("sink", r.primary.Values("numbers")); n > 0 {
		t.Errorf("the switch has repeated %d records for the sink", n)
	}

	// A running worker would remember the source offsets that the promotion takes back.
	r.losePrimary(r.progress)
	kill()
	r.promote()
	w.start()
	before := len(r.primary.Values("numbers"))
	wait.Until(t, "the source", func() bool { return len(r.primary.Values("numbers")) > before+10 })
	w.await("PUT", "source/pause", "", "")
	w.await("GET", "source/status", "", `"id":0,"state":"PAUSED"`)
	var want []string
	wait.For(t, "all numbers", func() error {
		got := r.primary.Values("numbers")
		for len(want) < len(got) {
			want = append(want, strconv.Itoa(len(want)+1))
		}
		return compare(got, want).atLeastOnce() // they are equally long, so none is there twice
	})
	t.Logf("the source wrote %d records; the sink got %d of them again", len(want), r.awaitAll("sink", want))

	// A sink needs no restart.
	r.rejoin()
	stop := r.feed("numbers", func(n int) *kgo.Record { return kgo.KeyStringRecord(strconv.Itoa(n), strconv.Itoa(-n)) })
	r.losePrimary(r.progress)
	r.promote()
	r.awaitProgress()
	stop()
	r.awaitAll("sink", r.primary.Values("numbers"))
}

type worker struct {
	*regions
	url string
}

func (w worker) start() (kill func()) {
	const converter = "org.apache.kafka.connect.storage.StringConverter"
	properties := []string{
		"bootstrap.servers=" + w.servers(), "listeners=" + w.url, "group.id=connect", "plugin.discovery=service_load",
		"key.converter=" + converter, "value.converter=" + converter, "scheduled.rebalance.max.delay.ms=0",
		"exactly.once.source.support=enabled", "consumer.isolation.level=read_committed", "consumer.session.timeout.ms=10000",
		"offset.storage.partitions=2", "offset.flush.interval.ms=500",
	}
	for _, store := range []string{"config", "offset", "status"} {
		properties = append(properties, store+".storage.topic=connect-"+store, store+".storage.replication.factor=2")
	}
	c, err := peer.Java("clients/Worker.java", file(w.t, properties...))
	must.Succeed(w.t, err)
	c.Args[slices.Index(c.Args, "-cp")+1] += ":" + manifests(w.t)
	return w.launch(c, nil)
}

// manifests returns a directory for the class path that names the connectors. That saves a scan.
func manifests(t *testing.T) string {
	dir := t.TempDir()
	services := filepath.Join(dir, "META-INF", "services")
	must.Succeed(t, os.MkdirAll(services, 0o755))
	for kind, class := range map[string]string{"source.SourceConnector": "Worker$Counter", "sink.SinkConnector": "Worker$Printer"} {
		must.Succeed(t, os.WriteFile(filepath.Join(services, "org.apache.kafka.connect."+kind), []byte(class), 0o644))
	}
	return dir
}

// await repeats a request about a connector until it succeeds, and its response has a text.
func (w worker) await(method, path, body, text string) {
	w.t.Helper()
	wait.For(w.t, path, func() error {
		req, err := http.NewRequestWithContext(w.primary.Patient(), method, w.url+"/connectors/"+path, strings.NewReader(body))
		must.Succeed(w.t, err)
		req.Header.Set("Content-Type", "application/json")
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if got, _ := io.ReadAll(resp.Body); resp.StatusCode >= 300 || !strings.Contains(string(got), text) {
			return fmt.Errorf("%s: %s", resp.Status, got)
		}
		return nil
	})
}
