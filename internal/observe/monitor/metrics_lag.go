package monitor

import (
	"context"
	"slices"
	"unicode/utf8"

	"github.com/highwater/highwater/internal/insight/lag"
	"github.com/highwater/highwater/internal/observe"
)

// beginLag starts to judge the groups, and returns the function that writes the result. So a scrape
// waits only once for a broker that hangs.
func beginLag(ctx context.Context, w *observe.Writer, b *Broker) (write func()) {
	if w.OnlyBeans() || b.Lags == nil {
		return func() {}
	}
	report := make(chan lag.Report, 1)
	go func() { report <- b.Lags.Sample(ctx) }()
	return func() { writeLag(w, (<-report).Groups) }
}

func writeLag(w *observe.Writer, groups []lag.Group) {
	// Two names that aren't UTF-8 could get the same label.
	groups = slices.DeleteFunc(groups, func(g lag.Group) bool { return !utf8.ValidString(g.Name) })
	f := w.Gauge("highwater_group_lag_cause", "1 for the cause that highwater lag names.")
	for _, g := range groups {
		f.Int(1, w.Label("consumergroup", g.Name), w.Label("cause", string(g.Cause)))
	}
	each := func(name, help string, value func(*lag.Amount) *int64) {
		f := w.Gauge(name, help)
		for _, g := range groups {
			for i := range g.Topics {
				if v := value(&g.Topics[i].Amount); v != nil {
					f.Int(*v, w.Label("consumergroup", g.Name), w.Label("topic", g.Topics[i].Name))
				}
			}
		}
	}
	each("highwater_group_lag_seconds", "How long the oldest unread record has waited; after a restart, at least.", func(a *lag.Amount) *int64 {
		if a.Partial && a.Records == 0 {
			return nil
		}
		return &a.Seconds
	})
	each("highwater_group_retention_left_seconds", "Time until retention may delete an unread record, or the commit before it.", func(a *lag.Amount) *int64 { return a.ExpiresIn })
	each("highwater_group_missed_offsets", "Offsets that were deleted before the group had committed them.", func(a *lag.Amount) *int64 { return &a.Missed })
	each("highwater_group_uncertain_offsets", "Offsets after the commit that left the disk unexamined, and may be unread records.", func(a *lag.Amount) *int64 { return &a.Uncertain })
}
