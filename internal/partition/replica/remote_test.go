package replica

import (
	"testing"

	"github.com/highwater/highwater/internal/log/storage"
)

// A broker starts without the settings for tiered storage, before its replica has copied its remote
// records back. Other replicas may have those records, so its log start must not pass them.
func TestRemoteRecordsWithoutStore(t *testing.T) {
	f := func(wantStart int64, others ...int32) {
		t.Helper()
		w := newWorld(t)
		w.config.Log.Tier.Mode = storage.TierOn
		if err := w.led(others...).Log().Tier().StartAfter(&storage.Prefix{End: 10}, t0); err != nil {
			t.Fatal(err)
		}
		image := w.set.Image()
		w.config.Log.Tier.Mode = storage.TierDeleted
		w.restart()
		w.set.Start(t0, image)
		log := w.get("a", 0).Log()
		if log.LogStartOffset() != wantStart || log.Tier().On() || log.Incomplete() != (wantStart == 0) {
			t.Errorf("the log starts at %d, is tiered: %t, and lacks %v", log.LogStartOffset(), log.Tier().On(), log.Damage())
		}
	}
	f(0, 2, 3)
	f(10)
}
