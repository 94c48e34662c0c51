package liveness

import (
	"reflect"
	"testing"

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
