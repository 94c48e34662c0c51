package monitor

import (
	"net/url"
	"strings"
	"unicode/utf8"

	"github.com/highwater/highwater/internal/api"
	"github.com/highwater/highwater/internal/observe"
	"github.com/highwater/highwater/internal/quota"
)

func (m *Monitor) writeQuotas(w *observe.Writer) {
	usage := m.node.Quotas.Usage()
	label := func(user string) string { return user } // queries of our own /metrics rely on that
	if w.OnlyBeans() {
		label = sanitize
	}
	for kind, names := range [...][2]string{
		quota.Produce: {"Produce", "byte-rate"}, quota.Fetch: {"Fetch", "byte-rate"},
		quota.Request: {"Request", "request-time"}, quota.Mutation: {"ControllerMutation", "mutation-rate"},
	} {
		each := func(name string, value func(api.QuotaUsage) float64) {
			f := w.Beans("kafka.server", names[0]).Gauge(name)
			for _, u := range usage {
				// Different invalid names could get the same label.
				if u.Kind == quota.Kind(kind) && utf8.ValidString(u.User) && utf8.ValidString(u.ClientID) {
					f.Float(value(u), w.Label("user", label(u.User)), w.Label("client_id", u.ClientID))
				}
			}
		}
		each(names[1], func(u api.QuotaUsage) float64 { return u.PerSecond })
		each("throttle-time", func(u api.QuotaUsage) float64 { return float64(u.Throttle.Milliseconds()) })
		if quota.Kind(kind) == quota.Mutation {
			each("tokens", func(u api.QuotaUsage) float64 { return u.Tokens })
		}
	}
}

// javaEscapes has the differences between Go's encoding of a query and Kafka's Sanitizer.
var javaEscapes = strings.NewReplacer("+", "%20", "~", "%7E")

// sanitize encodes a user's name for a label. Kafka doesn't encode client ids there.
func sanitize(user string) string { return javaEscapes.Replace(url.QueryEscape(user)) }
