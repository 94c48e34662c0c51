package serve

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/config"
)

func TestMistakesOfTieredBrokers(t *testing.T) {
	explain := func(name, lines string) *config.Report {
		p, err := config.ParseProperties([]byte(strings.NewReplacer(" ", "\n", "*", "rsm.config.").Replace(
			"process.roles=broker node.id=1 controller.quorum.voters=2@127.0.0.1:1 controller.listener.names=CONTROLLER " +
				"remote.log.storage.system.enable=true *encryption.key.pairs=old,new " + lines)))
		if err != nil {
			t.Fatal(err)
		}
		r := config.Explain(name, p)
		r.Findings = nil
		checkCatalogRetention(r, p)
		return r
	}
	f := func(lines, want string) {
		t.Helper()
		a, b := explain("a", ""), explain("b", lines)
		if got := fmt.Sprint(append(b.Findings, checkTiersTogether([]*config.Report{a, b})...)); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f("*storage.root=/mnt *encryption.enabled=true *encryption.key.pair.id=new rlmm.config.remote.log.metadata.topic.retention.ms=-1", "[]")
	f("remote.log.storage.system.enable=false", "is false only in b")
	f("*key.prefix=broker-2/", "key.prefix differs between a and b")
	f("*encryption.enabled=true *encryption.key.pair.id=next *encryption.key.pairs=next", "in a lacks the pair with which b encrypts")
	f("rlmm.config.remote.log.metadata.topic.retention.ms=604800000", "forget segments")
}

func TestProbeWithoutRightToDelete(t *testing.T) {
	f := func(denied string, deletes bool, level config.Level, want string) {
		t.Helper()
		s3 := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.Contains(denied, r.Method) {
				w.WriteHeader(http.StatusForbidden)
			} else if r.Method == http.MethodGet {
				http.ServeContent(w, r, "", time.Unix(1, 0), strings.NewReader("Highwater has tested this store."))
			}
		}))
		defer s3.Close()
		p, err := config.ParseProperties([]byte(strings.NewReplacer(" ", "\n", "*", "rsm.config.storage.").Replace(
			"process.roles=broker node.id=1 controller.quorum.voters=2@127.0.0.1:1 controller.listener.names=CONTROLLER " +
				"remote.log.storage.system.enable=true remote.log.metadata.manager.listener.name=PLAINTEXT " +
				"remote.log.storage.manager.class.name=io.aiven.kafka.tieredstorage.RemoteStorageManager rsm.config.chunk.size=4096 " +
				"*backend.class=io.aiven.kafka.tieredstorage.storage.s3.S3Storage *s3.bucket.name=bucket *s3.region=test " +
				"*aws.access.key.id=me *aws.secret.access.key=secret " +
				fmt.Sprintf("*s3.endpoint.url=%s highwater.remote.deletions.enable=%t", s3.URL, deletes))))
		if err != nil {
			t.Fatal(err)
		}
		r := config.Explain("a", p)
		r.Findings = nil
		works := probeStore(t.Context(), r)
		found := len(r.Findings) == 1 && r.Findings[0].Level == level && strings.Contains(r.Findings[0].Text, want)
		if !found || works != (level == config.LevelAdvice) {
			t.Errorf("without %s: works is %t, with %v; want %q", denied, works, r.Findings, want)
		}
	}
	f("DELETE", false, config.LevelAdvice, "object stays")
	f("DELETE", true, config.LevelMistake, "does not work: delete")
	f("GET DELETE", false, config.LevelMistake, "does not work: read")
}
