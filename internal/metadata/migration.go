package metadata

// ZkMigration is the state of the migration from ZooKeeper (KIP-866).
type ZkMigration int8

// The values in ZkMigrationStateRecord.
const (
	NoMigration   ZkMigration = 0
	Migrating     ZkMigration = 1 // the log has the metadata, and ZooKeeper follows it
	PreMigration  ZkMigration = 2 // the log waits for the copy
	PostMigration ZkMigration = 3
)

// Running reports whether the cluster still uses ZooKeeper.
func (m ZkMigration) Running() bool { return m == PreMigration || m == Migrating }

// ZkMigration returns the state from the last ZkMigrationStateRecord.
func (i *Image) ZkMigration() ZkMigration { return ZkMigration(i.zkMigration) }

// NumZkBrokers returns the number of brokers that are registered in ZooKeeper mode.
func (i *Image) NumZkBrokers() (n int) {
	for b := range i.Brokers() {
		if b.MigratingZk {
			n++
		}
	}
	return n
}

// LastZkVersion is 3.9-IV0, the last level of a release that can use ZooKeeper.
const LastZkVersion Version = 21

// Migratable reports whether a migration can begin at a level. It needs metadata transactions.
func (v Version) Migratable() bool {
	return v.Facts().MetadataTransactionSupported && v <= LastZkVersion
}
