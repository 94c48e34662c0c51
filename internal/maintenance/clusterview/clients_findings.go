package clusterview

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/insight/activity"
	"github.com/highwater/highwater/internal/kafka"
)

// probeClients returns the three busiest clients of a broker, if that is short of something.
func (s Reader) probeClients(r *Report) []activity.Client {
	if len(r.overloads) == 0 && r.memory.Waiting == 0 {
		return nil
	}
	report, _ := s.askClients(r.Link, activity.Query{Limit: 3}) // the finding stands without them
	return report.Clients
}

func busiestClients(id kafka.BrokerID, clients []activity.Client) (lines []string) {
	for _, c := range clients {
		if rate := c.PerSecond; rate.Requests > 0 {
			lines = append(lines, fmt.Sprintf("  %s: %s/s in, %s/s out, %.1f requests/s",
				clientText(c.Key), SizeText(int64(rate.BytesIn)), SizeText(int64(rate.BytesOut)), rate.Requests))
		}
	}
	if lines == nil {
		return nil
	}
	return append([]string{fmt.Sprintf("The busiest clients of broker %d (highwater clients --broker %[1]d lists all):", id)}, lines...)
}

// OldClients names the clients whose versions are refused, or would be by Kafka 4. They are no
// fault of the cluster, so the notices fail no health check.
func (s Reader) OldClients(v *View) (notices []Notice) {
	var calls []*clientsCall
	for _, b := range v.Brokers {
		if r := v.Reports[b.ID]; r.Answered {
			calls = append(calls, &clientsCall{id: b.ID, link: r.Link})
		}
	}
	var old, refused []string
	q := activity.Query{Old: true}
	for _, c := range q.Rank(activity.Merge(s.askAllClients(calls, q))) {
		if len(c.RefusedVersions) > 0 {
			refused = append(refused, clientText(c.Key))
		} else {
			old = append(old, clientText(c.Key))
		}
	}
	const details = " highwater clients --old shows what they use."
	if old != nil {
		notices = append(notices, Notice{Title: "Old clients, which Kafka 4 would refuse", Names: old, Suspicion: true,
			Advice: "Highwater serves them." + details})
	}
	if refused != nil {
		notices = append(notices, Notice{Title: "Clients that were refused for their protocol version", Names: refused, Suspicion: true,
			Advice: "The server log has the remedy." + details})
	}
	return notices
}

func clientText(k activity.Key) string {
	return fmt.Sprintf("%s (%s at %s)", Escaped(k.ClientID), Escaped(k.User), k.Address)
}

// Escaped makes a text that a client has chosen safe for a terminal. It quotes the text unless that
// is one printable word.
func Escaped(s string) string {
	if quoted := strconv.Quote(s); s == "" || len(quoted) != len(s)+2 || strings.Contains(s, " ") {
		return quoted
	}
	return s
}
