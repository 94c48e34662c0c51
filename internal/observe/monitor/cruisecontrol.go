package monitor

import (
	"context"
	"log/slog"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/observe/cruisecontrol"
	"github.com/highwater/highwater/internal/partition/replica"
)

const noReports = "Cruise Control gets no metrics from this broker"

// CruiseControl returns the functions that start and stop the reports to Cruise Control. start
// needs SetBroker. A mistake in the settings doesn't keep the broker from serving.
func (m *Monitor) CruiseControl(log *slog.Logger) (start, stop func(context.Context) error) {
	r := &cruisecontrol.Reporter{Broker: m.id, Requests: m.requests, Log: log,
		Replicas: func() *replica.Stats { return m.replicaStats(m.broker.Load().Replicas) }}
	start = func(context.Context) error {
		if settings, err := cruisecontrol.SettingsOf(m.static); err != nil {
			log.Warn(noReports, "error", err)
		} else if settings != nil {
			r.Start(settings)
		}
		return nil
	}
	return start, func(context.Context) error { r.Stop(); return nil }
}

// CheckCruiseControl returns the mistake that a broker with this configuration would log.
func CheckCruiseControl(c *config.Broker) []config.Finding {
	if _, err := cruisecontrol.SettingsOf(c); err != nil {
		return []config.Finding{{Level: config.LevelMistake, Text: noReports + ": " + err.Error() + ".",
			Fix: "Correct the key. If it names a file or a variable, repeat this check on the node's machine."}}
	}
	return nil
}
