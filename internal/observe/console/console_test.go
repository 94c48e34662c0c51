package console

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"net"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/insight/lag"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/record"
)

func TestScriptsAreSmall(t *testing.T) {
	r, w := httptest.NewRequest("GET", "/console/main.js", nil), httptest.NewRecorder()
	r.Header.Set("Accept-Encoding", "gzip")
	if err := serveFile(w, r); err != nil {
		t.Fatal(err)
	}
	if size := w.Body.Len(); size > 100_000 {
		t.Errorf("the script has %d bytes compressed", size)
	}
	if _, err := gzip.NewReader(w.Body); err != nil {
		t.Error(err)
	}
}

func TestPagesFindTheirRoot(t *testing.T) {
	for path, base := range map[string]string{"/": "./", "/topics": "./", "/topics/a%2Fb/messages": "./../../"} {
		w := httptest.NewRecorder()
		if err := serveFile(w, httptest.NewRequest("GET", path, nil)); err != nil || !strings.Contains(w.Body.String(), `<base href="`+base+`"`) {
			t.Errorf("%s: %v, %s", path, err, w.Body)
		}
	}
}

// The console connects from 10.0.0.1, for a browser that may be anywhere.
func TestACLHosts(t *testing.T) {
	f := func(principal, host string, permission kmsg.ACLPermissionType, refused bool) {
		t.Helper()
		target := &Target{acls: slices.Values([]*metadata.ACL{{Principal: principal, Host: host, Permission: int8(permission)}})}
		own := func() []netip.Addr { return []netip.Addr{netip.MustParseAddr("10.0.0.1")} }
		if err := target.checkACLHosts("User:reader", own); (err != nil) != refused {
			t.Errorf("%s %s from %s: %v", permission, principal, host, err)
		}
	}
	const allow, deny = kmsg.ACLPermissionTypeAllow, kmsg.ACLPermissionTypeDeny
	f("User:reader", "*", allow, false)
	f("User:reader", "10.0.0.1", allow, true)
	f("User:*", "10.0.0.0/24", allow, true)
	f("User:other", "10.0.0.1", allow, false)
	f("User:reader", "10.0.0.0/16", allow, true)
	f("User:reader", "a.name", deny, false) // it matches nobody
	f("User:reader", "10.0.9.9", allow, false)
	f("User:reader", "10.0.9.9", deny, true)
	f("User:reader", "10.0.0.1", deny, false)
}

func TestACLHostsDoNotBindSuperUsers(t *testing.T) {
	c, err := config.NewBroker(config.NewProperties(map[string]string{
		"process.roles": "controller", "node.id": "9", "listeners": "C://:9093", "controller.listener.names": "C", "controller.quorum.voters": "9@localhost:9093",
		"super.users": "User:admin",
	}))
	if err != nil {
		t.Fatal(err)
	}
	target := describeListener(c, metadata.Endpoint{Name: "CLIENT"})
	target.acls = slices.Values([]*metadata.ACL{{Principal: "User:*", Host: "192.0.2.1", Permission: int8(kmsg.ACLPermissionTypeDeny)}})
	for principal, refused := range map[string]bool{"User:admin": false, "User:reader": true, "": true} {
		if err := target.checkACLHosts(principal, ownAddresses); (err != nil) != refused {
			t.Errorf("%q: %v", principal, err)
		}
	}
}

// A proxy on the node's machine must not lend its address to its users. The node's user has it.
func TestACLHostsBehindAProxy(t *testing.T) {
	acl := &metadata.ACL{Principal: "User:*", Host: "127.0.0.1", Permission: int8(kmsg.ACLPermissionTypeAllow)}
	c, r := New(Options{}), httptest.NewRequest("GET", "/", nil)
	r.RemoteAddr = "127.0.0.1:1"
	for _, refused := range []bool{true, false} {
		if _, err := c.visitor(r, &Target{acls: slices.Values([]*metadata.ACL{acl})}); (err != nil) != refused {
			t.Error(r.Header, err)
		}
		r.Header.Set(sessionHeader, c.sessions.add(identity{byToken: true}))
	}
}

func TestMirrorsIgnoreForeignKeys(t *testing.T) {
	m := &mirrors{saved: map[string]map[kafka.TopicPartition]savedRow{}}
	for _, key := range [][2]string{{"east", "t"}, {"west", "t"}, {"east", strings.Repeat("t", 2000)}} {
		m.note("mm2-offsets.east.internal", &record.Record{Value: []byte(`{"offset":1}`),
			Key: fmt.Appendf(nil, `["MirrorSourceConnector",{"cluster":%q,"partition":0,"topic":%q}]`, key[0], key[1])})
	}
	if len(m.saved) != 1 || len(m.saved["east"]) != 1 {
		t.Errorf("%.200v", m.saved)
	}
}

// A listener can gain or lose its logins while the node runs.
func TestTokenAndLoginDontReplaceEachOther(t *testing.T) {
	c, r := New(Options{}), httptest.NewRequest("GET", "/", nil)
	r.Header.Set(sessionHeader, c.sessions.add(identity{name: "user", listener: "A", protocol: "SSL"}))
	if v, err := c.visitor(r, &Target{Listener: "A", protocol: "SSL"}); err != nil || v.limited == "" {
		t.Error(v, err)
	}
	r.Header.Set(sessionHeader, c.sessions.add(identity{byToken: true, listener: "A", protocol: "SSL"}))
	if v, err := c.visitor(r, &Target{Listener: "A", protocol: "SSL", certificate: true}); err != errNoSession {
		t.Error(v, err)
	}
}

func TestLoginsDontEvictOthers(t *testing.T) {
	var s sessions
	other, oldest := s.add(identity{name: "other"}), s.add(identity{name: "busy"})
	for range maxSessions {
		s.add(identity{name: "busy"})
	}
	if len(s.all) != maxSessions || s.find(other) == nil || s.find(oldest) != nil {
		t.Errorf("%d sessions, the other user's %v, the oldest %v", len(s.all), s.find(other), s.find(oldest))
	}
}

func TestPayload(t *testing.T) {
	f := func(in, want string) {
		t.Helper()
		if got := fmt.Sprint(*newPayload([]byte(in), 8, []byte("match"))); got != want {
			t.Errorf("%q: got %s, want %s", in, got, want)
		}
	}
	f("a\tb", "{a\tb false 3 false 0}")
	f("1234567ü", "{1234567 false 9 true 0}")
	f("\x00\x01\x02", "{0001 true 3 true 0}")
	f("\xff", "{ff true 1 false 0}")
	f("caf\xe9 \x00ok", "{caf\U0010ffe9 \x00ok false 8 false 0}")
	f("a\U0010ffe9", "{a\U0010fff4\U0010ff8f\U0010ffbf\U0010ffa9 false 5 false 0}")
	f("0123456789 match 0123", "{match 01 false 21 true 11}")
}

func TestPartitionOfKey(t *testing.T) {
	// Java's murmur2 of "foobar" is -790332482, and of "abc" 479470107.
	if a, b := partitionFor([]byte("foobar"), 1000), partitionFor([]byte("abc"), 1000); a != 166 || b != 107 {
		t.Errorf("got %d and %d", a, b)
	}
}

func TestLiveStreamShowsEveryPartition(t *testing.T) {
	found := map[int32][]messageRow{0: make([]messageRow, 50), 1: make([]messageRow, 3)}
	if dropped := keepNewest(found, 10); dropped != 43 || len(found[0]) != 7 || len(found[1]) != 3 {
		t.Errorf("dropped %d, and kept %d and %d", dropped, len(found[0]), len(found[1]))
	}
}

func TestShareResetSkipsUnfinishedRecords(t *testing.T) {
	const end = 1000
	for _, c := range []struct{ from, unread, to, want int64 }{
		{1000, 0, 0, -1000},
		{900, 0, 950, -50}, // Kafka's start offset trails
		{400, 600, 1000, 600},
		{400, 600, 500, 100},
		{0, 1, 0, -999},
		{0, 1, 500, 1}, // only the first record is unfinished
		{0, 700, 500, 500},
	} {
		if got := sharesSkipped(c.from, c.to, end-c.unread, c.unread); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestOutcomeOfChange(t *testing.T) {
	for err, unknown := range map[error]bool{
		inPlainWords("b:1", net.ErrClosed):                     true,
		codeError(kerr.NotEnoughReplicasAfterAppend.Code, nil): true,
		codeError(kerr.NotEnoughReplicas.Code, nil):            false,
	} {
		if text := changeError(err).Error(); strings.Contains(text, "outcome is unknown") != unknown || strings.Contains(text, "closed network") {
			t.Error(text)
		}
	}
}

func TestOfflineCoordinatorHidesNoOtherGap(t *testing.T) {
	page := &groupsPage{Missing: []string{lag.CoordinatorOffline}}
	page.addGaps([]string{lag.CoordinatorOffline, "Broker 2 is busy."}, false)
	if !slices.Equal(page.Notes, []string{"Some causes may be unknown. Broker 2 is busy."}) {
		t.Error(page.Notes)
	}
}

// A small batch may hold a huge record. The console skips it, and goes on in the next reading.
func TestSpanSkipsWhatItCannotRead(t *testing.T) {
	var batches []byte
	for offset, value := range [][]byte{{1}, make([]byte, maxRecordBytes+1), {3}, {4}} {
		o := record.DefaultBatchOptions(int64(offset))
		o.Codec = codec.Zstd
		b := record.NewBuilder(o)
		b.Append(0, nil, value)
		batches, _ = b.AppendTo(batches)
	}
	f := func(s span, want []byte, next int64, note string) {
		t.Helper()
		var got []byte
		err := s.advance(batches, func(_ record.Batch, r *record.Record) bool { got = append(got, r.Value[0]); return true })
		if !bytes.Equal(got, want) || s.next != next || !strings.Contains(fmt.Sprint(err), note) {
			t.Errorf("got %v up to %d, %v", got, s.next, err)
		}
	}
	f(span{0, 3}, []byte{1}, 2, "offsets 1 to 1 are not shown")
	batches[len(batches)-1]++
	f(span{2, 9}, []byte{3}, 3, "offset 3 is damaged")
}

func TestSessionStaysWithItsListener(t *testing.T) {
	c, r := New(Options{}), httptest.NewRequest("GET", "/", nil)
	r.Header.Set(sessionHeader, c.sessions.add(identity{name: "user", listener: "A", protocol: "SASL_SSL"}))
	f := func(listener, protocol string, want error) {
		t.Helper()
		if _, err := c.visitor(r, &Target{Listener: listener, protocol: protocol, certificate: true}); err != want {
			t.Errorf("%s with %s: %v", listener, protocol, err)
		}
	}
	f("A", "SASL_SSL", nil)
	f("B", "SASL_SSL", errNoSession)
	f("A", "SSL", errNoSession)
}
