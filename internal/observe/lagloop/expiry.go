package lagloop

import (
	"slices"

	"github.com/highwater/highwater/internal/insight/lag"
)

// Expiring implements group.Options.Expiring. With the default settings, the commits of a dead
// group expire before the records that it hasn't read, so no log start offset ever passes them.
func (l *Loop) Expiring(groups []*lag.Facts) {
	l.enqueue(l.forClients, func() any {
		l.complete(l.ctx, groups)
		return nil
	}, func(any, error) { // if the queue is full, the warnings say that the facts are not known
		l.warn(expiryWarnings(groups), "the commits of more groups have expired")
	})
}

func expiryWarnings(groups []*lag.Facts) (warnings []warning) {
	unread := func(p lag.Position) bool { return p.Log != nil && (p.Log.Unread || p.Log.Deleted) }
	for _, f := range groups {
		left := slices.DeleteFunc(f.Positions, func(p lag.Position) bool {
			return p.Log != nil && !unread(p) && !p.Log.Unexamined && p.Log.Doubtful == 0
		})
		if len(left) == 0 {
			continue
		}
		message, p := "commits have expired, and it is not known whether the group had read everything", left[0]
		if i := slices.IndexFunc(left, unread); i >= 0 {
			message, p = "commits have expired while the group had unread records", left[i]
		}
		warnings = append(warnings, warning{message, []any{"group", f.Name, "partition", p.TopicPartition.String(), "offset", p.Offset, "otherPartitions", len(left) - 1}})
	}
	return warnings
}
