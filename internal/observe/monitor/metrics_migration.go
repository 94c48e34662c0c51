package monitor

import (
	"strconv"

	"github.com/highwater/highwater/internal/insight/meter"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/observe"
	"github.com/highwater/highwater/internal/zookeeper/migration"
)

// Migration holds the sources of a controller's migration from ZooKeeper.
type Migration struct {
	Status func() migration.Status
	// The times of writes to ZooKeeper. They are nil if this controller makes none.
	SyncTimes, WriteTimes *meter.Histogram
}

// writeMigration writes Kafka 3.9's metrics, unless the cluster has never used ZooKeeper.
func writeMigration(w *observe.Writer, image *metadata.Image, m Migration) {
	state := image.ZkMigration()
	if state == metadata.NoMigration {
		return
	}
	b := w.Beans("kafka.controller", "KafkaController")
	b.Gauge("ZkMigrationState").Int(int64(state))
	b.Gauge("MigratingZkBrokerCount").Int(int64(image.NumZkBrokers()))
	if !state.Running() {
		return
	}
	s := m.Status()
	f := w.Gauge("highwater_migration_waiting", "1 for each thing that the migration from ZooKeeper waits for. The node is -1 if it concerns none.")
	for i, wait := range s.Waiting {
		if i == 0 || wait.Reason != s.Waiting[i-1].Reason || wait.Node != s.Waiting[i-1].Node {
			f.Int(1, w.Label("reason", string(wait.Reason)), w.Label("node", strconv.Itoa(int(wait.Node))))
		}
	}
	if m.SyncTimes == nil {
		return
	}
	b.Gauge("ZkWriteBehindLag").Int(s.Lag)
	b.Histogram("ZkWriteSnapshotTimeMs").Times(m.SyncTimes)
	b.Histogram("ZkWriteDeltaTimeMs").Times(m.WriteTimes)
}
