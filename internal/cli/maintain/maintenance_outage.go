package maintain

// This file implements --accept-outage, with which one fragile topic doesn't stop all maintenance.

import (
	"slices"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

func (m *maintenance) addOutageOption() {
	m.acceptOutage = m.Value("accept-outage", "topic", "Accept that this topic goes offline or refuses writes meanwhile. All other checks remain. Can be repeated.").Split().Is(tool.Topic)
	m.accepted = map[safety.Reason]bool{}
}

// checkAcceptedTopics refuses a mistyped name.
func (m *maintenance) checkAcceptedTopics(v *clusterView) error {
	if !m.Has(m.acceptOutage) {
		return nil
	}
	return checkTopicsExist("--accept-outage", m.All(m.acceptOutage), v.View)
}

// withoutAcceptedOutages prints and reports each accepted outage once, and returns the rest.
func (m *maintenance) withoutAcceptedOutages(step string, v safety.Verdict) safety.Verdict {
	if !m.Has(m.acceptOutage) {
		return v
	}
	rest, accepted := v.AcceptOutage(m.All(m.acceptOutage))
	var lines []string
	for _, r := range accepted {
		if !m.accepted[r] {
			m.accepted[r] = true
			m.change.Reasons, lines = append(m.change.Reasons, r), append(lines, r.Text)
		}
	}
	m.section("Accepted because of --accept-outage, to "+step+":", lines)
	return rest
}

// outageTopics returns the sorted topics whose outage would have to be accepted too, or nil if
// that wouldn't make all steps safe.
func (m *maintenance) outageTopics(verdicts ...safety.Verdict) (topics []string) {
	if m.acceptOutage == nil {
		return nil
	}
	for _, v := range verdicts {
		rest, _ := v.AcceptOutage(m.All(m.acceptOutage))
		for _, r := range rest.Reasons {
			topics = append(topics, r.OutageOf())
		}
	}
	if slices.Contains(topics, "") {
		return nil
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}

func (m *maintenance) printRefusal(v safety.Verdict) {
	if topics := m.outageTopics(v); topics != nil {
		m.Env.Printf("Refused. Remove the cause, or accept the outage of %s with --accept-outage TOPIC. Unlike --force, that keeps all other checks.\n", m.someOf(topics))
	} else {
		m.Env.Println("Refused. Remove the cause, or accept the consequences with --force.")
	}
}
