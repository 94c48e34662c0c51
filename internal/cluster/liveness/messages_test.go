package liveness

import (
	"encoding/hex"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/schema"
)

func TestReportInHeartbeat(t *testing.T) {
	want := report{7, []accusation{{1, 1 << 40, silent}, {1 << 20, 5, refuses}}}
	for version := range int16(3) {
		sent, got := kmsg.NewPtrBrokerHeartbeatRequest(), kmsg.NewPtrBrokerHeartbeatRequest()
		sent.Version, got.Version, sent.OfflineLogDirs = version, version, [][16]byte{{1}}
		SetReport(sent, want.encode())
		if err := schema.ReadRequest(got, schema.AppendMessage(nil, sent)); err != nil {
			t.Fatal(err)
		}
		if r := decodeReport(ReportOf(got)); !reflect.DeepEqual(r, want) {
			t.Errorf("version %d: %+v", version, r)
		}
	}
}

// Brokers of the last release send these bytes.
func TestReleasedBytes(t *testing.T) {
	f := func(got []byte, want string) {
		t.Helper()
		if hex.EncodeToString(got) != strings.ReplaceAll(want, " ", "") {
			t.Errorf("got %x, want %s", got, want)
		}
	}
	f(report{7, []accusation{{1, 5, silent}, {2, 6, gone}, {3, 7, refuses}}}.encode(),
		"00000007 00000001 0000000000000005 01 00000002 0000000000000006 02 00000003 0000000000000007 03")
	for bit, d := range []Disk{{Logs: true}, {Metadata: true}, {Slow: true}, {Full: true}, {Impaired: true}, {Probed: true}, {HasBetterPeer: true}} {
		d.ID[0], d.Lag = 9, time.Second
		f((&description{Disks: Disks{1, 5, []Disk{d}}, number: 7}).appendTo(nil),
			fmt.Sprintf("00000001 0000000000000005 00000007 0001 09000000000000000000000000000000 %02x 000003e8", 1<<bit))
	}
}

func FuzzReport(f *testing.F) {
	whole := report{7, []accusation{{1, 101, silent}, {2, 102, refuses + 1}}}.encode()
	for n := range len(whole) + 1 {
		f.Add(whole[:n])
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		r := decodeReport(b)
		for _, a := range r.missed {
			if a.finding <= present || a.finding > refuses {
				t.Errorf("unknown finding %d", a.finding)
			}
		}
		if again := decodeReport(r.encode()); !reflect.DeepEqual(again, r) {
			t.Errorf("%+v becomes %+v", r, again)
		}
	})
}
