package uplink

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/lifecycle"
	"github.com/highwater/highwater/internal/kerr"
)

func TestRefusals(t *testing.T) {
	var out bytes.Buffer
	log := slog.New(slog.NewTextHandler(&out, nil))
	o := Options{Registration: kmsg.NewPtrBrokerRegistrationRequest(), Lifecycle: lifecycle.Options{SessionTimeout: 9 * time.Second}}
	var r refusals
	begin := time.Now()
	f := func(after time.Duration, err error, want string) {
		t.Helper()
		out.Reset()
		r.log(log, begin.Add(after), err, o)
		if got := out.String(); (want == "" && got != "") || !strings.Contains(got, want) {
			t.Errorf("after %v, %v: logged %q, want %q", after, err, got, want)
		}
	}
	f(0, ErrNoController, "")
	f(0, kerr.NotController, "")
	f(0, kerr.DuplicateBrokerRegistration, "rejected registration")
	f(time.Second, kerr.DuplicateBrokerRegistration, "")
	f(10*time.Second, kerr.DuplicateBrokerRegistration, "same node.id")
	f(20*time.Second, kerr.DuplicateBrokerRegistration, "")
	f(21*time.Second, kerr.InconsistentClusterID, "rejected registration")
	f(22*time.Second, nil, "")
}
