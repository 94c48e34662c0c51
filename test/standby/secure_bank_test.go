//go:build integration

package standby

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/test/peer"
)

// TestBankOverTLS promotes ten times under the applications of TestBank. They, and the link, use
// TLS with client certificates. The ledgers must have each transfer once, and everything that a
// reader has got before a cut must stay at its offset.
//
// Each time, the links to the primary's two brokers fail one after the other, the primary is
// killed, the standby is promoted, and the old primary rejoins. The applications are never
// restarted. Each balance must follow from the one before, and the share group must get every
// transfer.
func TestBankOverTLS(t *testing.T) {
	onlyInCampaign(t)
	ca := tlstest.Authority(t, "authority")
	stores := []string{"ssl.keystore.type=PEM", "ssl.keystore.location=" + ca.Issue(t, "bank").File, "ssl.truststore.type=PEM", "ssl.truststore.location=" + ca.File}
	client := append(slices.Clone(stores), "security.protocol=SSL")
	var servers []string
	o := bankOptions()
	o.Properties = slices.Concat(o.Properties, stores, []string{"ssl.client.auth=required", "highwater.standby.client.config=" + file(t, client...)})
	r := newRegionsWith(t, o, func(s *site, n peer.Node, l *link) {
		secure := freeAddr(t)
		servers = append(servers, secure)
		s.Configure(n, "inter.broker.listener.name=PLAINTEXT", "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,LINK:SSL,APPS:SSL",
			fmt.Sprintf("listeners=PLAINTEXT://%s,APPS://%s,LINK://%s,CONTROLLER://%s", n.Addr(), secure, l.to, n.Controller()),
			fmt.Sprintf("advertised.listeners=PLAINTEXT://%s,APPS://%s,LINK://%s", n.Addr(), secure, l.addr))
	})
	_, stop := r.openBank(append(client, "bootstrap.servers="+strings.Join(servers, ","))...)
	// Transactions stay up to the receipt's first time, and other records up to its second.
	witnesses := []*witness{r.witness("debits", "committed by"), r.witness("credits", "committed by"), r.witness("transfers", "go back to")}
	for i := range 10 {
		r.losePrimary(r.progress)
		receipt := r.promote()
		for _, w := range witnesses {
			w.noteCut(t, receipt)
		}
		t.Logf("promotion %d: %s; the applications went on after %s", i+1, abortedText.FindString(receipt), r.awaitProgress())
		r.rejoin()
	}
	stop()
	r.checkBank()
	for _, w := range witnesses {
		w.check(r.primary)
	}
}

var abortedText = regexp.MustCompile(`aborts all later ones \(\d+ known\)`)

// witness notes when it has read each committed record of a topic.
type witness struct {
	topic   string
	cutTime *regexp.Regexp

	mu        sync.Mutex
	sinceCut  map[string]time.Time // since the last promotion
	beforeCut []string
}

func placeOf(r *kgo.Record) string { return fmt.Sprintf("%d@%d: %s", r.Partition, r.Offset, r.Value) }

// witness starts a reader. The words precede the time in a receipt up to which its records stay.
func (r *regions) witness(topic, words string) *witness {
	w := &witness{topic: topic, cutTime: regexp.MustCompile(words + ` (\S+ \S+ UTC)`), sinceCut: map[string]time.Time{}}
	r.repeat(func(c *kgo.Client) {
		records := c.PollFetches(r.t.Context()).Records()
		w.mu.Lock()
		defer w.mu.Unlock()
		for _, x := range records {
			w.sinceCut[placeOf(x)] = time.Now()
		}
	}, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	return w
}

func (w *witness) noteCut(t *testing.T, receipt string) {
	match := w.cutTime.FindStringSubmatch(receipt)
	if match == nil {
		t.Fatalf("the receipt has no cut:\n%s", receipt)
	}
	cut, err := time.Parse("2006-01-02 15:04:05.000 MST", match[1])
	must.Succeed(t, err)
	w.mu.Lock()
	defer w.mu.Unlock()
	for place, read := range w.sinceCut {
		if read.Before(cut) {
			w.beforeCut = append(w.beforeCut, place)
		}
	}
	clear(w.sinceCut)
}

func (w *witness) check(primary *site) {
	var places []string
	for _, r := range primary.Committed(w.topic) {
		places = append(places, placeOf(r))
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := compare(places, w.beforeCut).atLeastOnce(); err != nil || len(w.beforeCut) == 0 {
		primary.t.Errorf("of %d records in %s from before a cut: %v", len(w.beforeCut), w.topic, err)
	}
	primary.t.Logf("%s has %d records; %d were read before a cut", w.topic, len(places), len(w.beforeCut))
}
