package observe

import (
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/insight/meter"
)

func TestProfiles(t *testing.T) {
	f := func(p Profile, want ...string) {
		t.Helper()
		var out strings.Builder
		var times meter.Histogram
		times.Add(2*time.Microsecond, 3)
		w := NewWriter(&out, p)
		w.Beans("k", "T").Counter("InPerSec").Int(1)
		w.Beans("k", "T").Histogram("TimeMs").Times(&times)
		w.Beans("k", "raft-channel-metrics").Counter("request-total").Int(1)
		w.Beans("kafka.server", "raft-metrics").Text("current-state", "leader")
		w.Beans("kafka.server", "socket-server-metrics").Gauge("connections").Int(1, w.Label("clientSoftwareName", "a"))
		w.Idle(new(Idle))
		if err := w.Flush(); err != nil {
			t.Fatal(err)
		}
		for _, part := range append(want, "\nk_t_timems_count 3\n") {
			if !strings.Contains(out.String(), part) {
				t.Errorf("profile %d lacks %q:\n%s", p, part, &out)
			}
		}
	}
	f(Strimzi, "k_t_in_total 1", `k_t_timems{quantile="0.50"} 0.002`, "k_raftchannelmetrics_request_total 1",
		`_raftmetrics_current_state{current_state="leader"} 1`, `_connections_software{clientSoftwareName="a"}`, "_requesthandleravgidle_percent gauge")
	f(Confluent, "k_t_inpersec 1", `_socketservermetrics_connections{client_software_name="a"}`, "_requesthandleravgidlepercent_oneminuterate gauge")
	f(Reporter, "k_t_inpersec_total 1", `k_t_timems{quantile="0.5"}`, "k_raft_channel_metrics_request 1",
		`_raft_metrics_current_state_info{current_state="leader"} 1`, "_requesthandleravgidlepercent_total counter")
}
