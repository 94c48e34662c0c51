package arch

// class describes how much a package may interact with the outside world.
type class string

const (
	pure          class = "P" // no I/O, goroutines, locks, clock or global random source
	deterministic class = "D" // disk access through an injected vfs.FS, mutexes
	live          class = "L" // goroutines, sockets, timers, the OS
	tool          class = "T" // a program or test helper that is not part of the node
)

// row describes one package below the module's root: its class, and which packages it may import. A
// package that may import another may also import everything that the other one may, as far as the
// classes permit (a P never imports a D or an L, and a D never an L). A name ending in /... means a
// package and all packages below it.
type row struct {
	path  string
	class class
	from  string // space-separated
}

// ground lists the packages that every package outside of test may import. The packages in this
// list may only import what their own rows permit.
const ground = "internal/invariant internal/kafka/extension internal/java internal/kafka internal/kerr internal/codec internal/config internal/vfs internal/quota/admission"

// packages describes the whole tree. Every existing package must have a row; planned packages may
// have one.
var packages = []row{
	{"internal/invariant", pure, ""},
	{"internal/java", pure, ""},
	{"internal/kafka", pure, "internal/invariant internal/java"},
	{"internal/kerr", pure, "internal/kafka"},
	{"internal/kafka/extension", pure, "internal/kafka"},
	{"internal/codec", deterministic, "internal/invariant"},
	{"internal/config", pure, "internal/kerr"},
	{"internal/vfs", deterministic, "internal/invariant"},
	{"internal/quota/admission", deterministic, "internal/vfs"},
	{"internal/quota/admission/admissionloop", live, ""},
	{"internal/vfs/osfs", live, ""},
	{"internal/vfs/scratch", live, ""},
	{"internal/vfs/objstore", live, ""},
	{"internal/transport/freeport", live, ""},

	{"internal/schema", pure, ""},
	{"internal/transport/cut", live, ""},
	{"internal/transport/kube", live, ""},
	{"internal/transport/meter", deterministic, ""},
	{"internal/transport/rpc", deterministic, "internal/transport/meter"},
	{"internal/transport/znode", pure, ""},
	{"internal/record", deterministic, "internal/schema"},
	{"internal/security/principal", pure, ""},
	{"internal/security/tlsconf", live, "internal/security/principal"},
	{"internal/security/tlsconf/tlstest", tool, ""},
	{"internal/security/kerberos", live, "internal/security/principal internal/security/sasl"},
	{"internal/security/strimzi", pure, "internal/security/sasl"},
	{"internal/security/saslconf", live, "internal/security/strimzi internal/security/kerberos internal/security/tlsconf"},
	{"internal/client/clientconf", live, "internal/security/saslconf"},
	{"internal/client", live, "internal/client/clientconf internal/record"},
	{"internal/partition/aiven", live, "internal/partition/tiered internal/vfs/objstore"},
	{"internal/partition/storeconf", live, "internal/partition/aiven internal/security/tlsconf"},
	{"internal/transport/zookeeper", live, "internal/transport/znode internal/security/saslconf"},
	{"internal/transport/peer", live, "internal/transport/rpc internal/schema internal/security/tlsconf"},

	{"internal/partition/logfile", deterministic, ""},
	{"internal/partition/producer", deterministic, "internal/record internal/partition/logfile"},
	{"internal/partition/disk", deterministic, "internal/partition/logfile"},
	{"internal/partition/segment", deterministic, "internal/partition/disk internal/partition/producer"},
	{"internal/partition/siphash", pure, ""},
	{"internal/partition/storage", deterministic, "internal/partition/segment internal/partition/siphash"},
	{"internal/partition/compaction", deterministic, "internal/partition/storage"},
	{"internal/partition/logmove", deterministic, "internal/partition/storage"},
	{"internal/partition/replication", pure, "internal/schema"},
	{"internal/record/cut", pure, "internal/schema"},
	{"internal/partition/cutlog", deterministic, "internal/record/cut internal/partition/storage"},
	{"internal/partition/repair", pure, "internal/schema"},
	{"internal/partition/tiered", pure, "internal/schema"},
	{"internal/quorum/raft", pure, "internal/schema"},
	{"internal/quorum/fork", pure, "internal/schema"},
	{"internal/metadata", pure, "internal/schema"},
	{"internal/cluster/lifecycle", pure, "internal/schema"},
	{"internal/metadata/kept", pure, "internal/metadata"},
	{"internal/metadata/safeguard", pure, "internal/metadata/kept"},
	{"internal/metadata/pair", pure, "internal/metadata"},
	{"internal/cluster/standby", pure, "internal/record/cut internal/metadata/kept internal/metadata/pair internal/metadata/safeguard"},
	{"internal/cluster/describe", pure, "internal/cluster/standby"},
	{"internal/cluster/liveness", pure, "internal/metadata"},
	{"internal/cluster/hints", pure, "internal/metadata/safeguard"},
	{"internal/cluster/balance", pure, ""},
	{"internal/maintenance/safety", pure, "internal/cluster/balance"},
	{"internal/security/sasl", pure, "internal/schema"},
	{"internal/partition/candidacy", pure, "internal/metadata/safeguard"},
	{"internal/cluster/unclean", pure, "internal/schema"},
	{"internal/cluster/migration/zktree", pure, "internal/metadata internal/transport/znode"},
	{"internal/cluster/migration/zkbroker", pure, "internal/metadata"},
	{"internal/cluster/migration", pure, "internal/cluster/migration/zktree internal/cluster/migration/zkbroker"},
	{"internal/cluster/replace", pure, "internal/metadata/safeguard internal/cluster/unclean internal/cluster/balance"},
	{"internal/cluster/controller", pure, "internal/cluster/hints internal/cluster/standby internal/metadata/kept internal/cluster/replace internal/metadata/safeguard internal/transport/znode internal/security/auth internal/security/sasl internal/cluster/unclean internal/cluster/liveness"},
	{"internal/security/auth", pure, "internal/metadata"},
	{"internal/transport/telemetry", pure, "internal/metadata"},
	{"internal/quota", pure, "internal/metadata"},
	{"internal/coordinator", pure, "internal/metadata/pair internal/metadata/kept internal/metadata"},
	{"internal/coordinator/assignor", pure, ""},
	{"internal/coordinator/streams", pure, "internal/schema"},
	{"internal/coordinator/group", pure, "internal/coordinator internal/coordinator/assignor internal/coordinator/streams"},
	{"internal/coordinator/txn", pure, "internal/coordinator"},
	{"internal/coordinator/share", pure, "internal/coordinator"},
	{"internal/mirror", pure, ""},
	{"internal/partition/wire", deterministic, "internal/partition/storage internal/transport/rpc"},
	{"internal/partition/replica", deterministic, "internal/partition/tiered internal/partition/cutlog internal/partition/candidacy internal/metadata/pair internal/metadata/kept internal/partition/logmove internal/partition/replication internal/partition/repair internal/metadata/safeguard internal/quota"},
	{"internal/partition/readcache", deterministic, "internal/partition/tiered internal/partition/replica"},
	{"internal/partition/remote", deterministic, "internal/partition/readcache internal/transport/meter"},
	{"internal/partition/restore", deterministic, "internal/partition/storage"},
	{"internal/partition/scrub", deterministic, "internal/partition/replica internal/partition/restore"},
	{"internal/share/delivery", pure, "internal/coordinator/share"},
	{"internal/share/sharing", deterministic, "internal/share/delivery internal/partition/replica"},
	{"internal/api", deterministic, "internal/transport/telemetry internal/partition/replica internal/share/sharing internal/metadata internal/coordinator/group internal/coordinator/txn internal/coordinator/share internal/cluster/controller internal/cluster/migration internal/quota internal/transport/rpc internal/partition/wire"},

	{"internal/partition/readloop", live, "internal/partition/disk"},
	{"internal/partition/storageloop", live, "internal/partition/compaction internal/partition/scrub"},
	{"internal/partition/tieredloop", live, "internal/vfs/scratch internal/partition/remote"},
	{"internal/partition/fetchloop", live, "internal/partition/replica internal/transport/peer internal/partition/wire"},
	{"internal/quorum/raftloop", live, "internal/quorum/fork internal/quorum/raft internal/partition/storage internal/transport/peer"},
	{"internal/cluster/controllerloop", live, "internal/cluster/controller internal/cluster/migration internal/transport/meter"},
	{"internal/cluster/migrationloop", live, "internal/cluster/migration internal/transport/meter"},
	{"internal/cluster/uplink", live, "internal/cluster/lifecycle internal/cluster/liveness internal/transport/peer"},
	{"internal/cluster/livenessloop", live, "internal/cluster/liveness internal/transport/peer"},
	{"internal/coordinator/coordloop", live, "internal/coordinator/group internal/coordinator/txn internal/coordinator/share internal/partition/replica internal/transport/meter"},
	{"internal/coordinator/txnloop", live, "internal/coordinator/txn internal/transport/peer internal/metadata"},
	{"internal/share/shareloop", live, "internal/transport/peer internal/share/sharing"},
	{"internal/mirror/mirrorloop", live, "internal/mirror internal/client"},
	{"internal/transport/server", live, "internal/quota internal/quota/admission/admissionloop internal/transport/rpc internal/security/sasl internal/security/auth"},
	{"internal/security/audit", live, "internal/security/auth"},
	{"internal/observe/jolokia", live, ""},
	{"internal/observe", live, "internal/observe/jolokia internal/transport/meter internal/security/tlsconf"},
	{"internal/observe/rulefile", live, "internal/observe/jolokia"},
	{"internal/observe/agents", live, "internal/observe internal/observe/rulefile"},
	{"internal/maintenance/clusterview", live, "internal/partition/tiered internal/cluster/standby internal/metadata/kept internal/metadata/safeguard internal/client internal/maintenance/safety internal/partition/repair internal/cluster/liveness"},
	{"internal/observe/console", live, "internal/observe internal/maintenance/clusterview internal/security/audit internal/mirror"},
	{"internal/observe/logging", live, ""},
	{"internal/observe/cruisecontrol", live, "internal/client/clientconf internal/partition/replica internal/transport/meter"},
	{"internal/observe/otlp", live, ""},
	{"internal/node/container", live, "internal/config"},
	{"internal/observe/monitor", live, "internal/partition/remote internal/api internal/observe/cruisecontrol internal/observe/agents internal/observe/logging internal/observe/otlp internal/maintenance/safety internal/transport/server internal/transport/peer " +
		"internal/partition/fetchloop internal/partition/storageloop internal/coordinator/coordloop internal/quorum/raftloop internal/cluster/controllerloop internal/cluster/lifecycle"},

	{"internal/node/format", live, "internal/metadata internal/record internal/partition/logfile"},
	{"internal/node/standbyagent", deterministic, "internal/cluster/describe internal/partition/replica internal/partition/wire"},
	{"internal/node/standbyloop", live, "internal/node/standbyagent internal/transport/peer internal/client/clientconf"},
	{"internal/node/assembly", deterministic, "internal/api internal/partition/remote internal/quorum/raft internal/partition/scrub"},
	{"internal/node/logdirs", deterministic, "internal/partition/replica"},
	{"internal/node/metalog", deterministic, "internal/partition/storage internal/quorum/raft internal/maintenance/safety"},
	{"internal/node/addressee", pure, "internal/coordinator/share"},
	{"internal/node", live, "internal/node/addressee internal/node/assembly internal/node/standbyloop internal/partition/readloop internal/partition/tieredloop internal/partition/storeconf internal/node/logdirs internal/node/metalog internal/api internal/security/audit internal/partition/storageloop internal/partition/fetchloop internal/quorum/raftloop internal/quorum/salvage internal/cluster/controllerloop internal/cluster/migrationloop internal/transport/zookeeper internal/cluster/livenessloop internal/cluster/uplink " +
		"internal/coordinator/coordloop internal/coordinator/txnloop internal/share/shareloop internal/transport/server internal/observe internal/observe/console internal/observe/monitor internal/vfs/osfs internal/security/saslconf"},
	{"internal/maintenance/backup/backuploop", live, "internal/maintenance/backup internal/vfs/objstore internal/transport/peer internal/client/clientconf"},
	{"internal/maintenance/backup", pure, "internal/cluster/standby"},
	{"internal/maintenance/backup/settings", pure, "internal/maintenance/backup internal/cluster/describe"},
	{"internal/maintenance/backup/replay", live, "internal/maintenance/backup/archive internal/maintenance/backup/settings internal/security/auth"},
	{"internal/maintenance/backup/archive", live, "internal/maintenance/backup internal/vfs/objstore internal/partition/cutlog"},
	{"internal/maintenance/backup/capture", live, "internal/maintenance/backup/archive internal/maintenance/backup/settings"},
	{"internal/maintenance/rewind", pure, "internal/schema"},
	{"internal/maintenance/saved", deterministic, "internal/partition/storage"},
	{"internal/maintenance/fsck", live, "internal/partition/remote internal/partition/aiven internal/quorum/raftloop internal/partition/replica internal/metadata"},
	{"internal/quorum/salvage", live, "internal/quorum/raftloop internal/metadata"},
	{"internal/node/strimzi", live, "internal/observe/monitor"},
	{"internal/cli/tool", live, "internal/client internal/metadata internal/transport/kube"},
	{"internal/cli/admin", live, "internal/cli/tool internal/cluster/controller internal/partition/repair internal/partition/storage internal/vfs/osfs"},
	{"internal/cli/groups", live, "internal/cli/tool"},
	{"internal/cli/traffic", live, "internal/cli/tool"},
	{"internal/cli/inspect", live, "internal/partition/storeconf internal/cli/tool internal/maintenance/fsck internal/observe/jolokia internal/vfs/osfs"},
	{"internal/cli/maintain", live, "internal/cli/admin internal/maintenance/clusterview internal/maintenance/rewind internal/maintenance/saved internal/partition/storeconf internal/partition/remote"},
	{"internal/cli/serve", live, "internal/partition/storeconf internal/cli/tool internal/node internal/node/format internal/node/strimzi internal/node/container internal/quorum/salvage internal/transport/cut internal/transport/freeport internal/mirror/mirrorloop"},
	{"internal/cli/dev", live, "internal/cli/serve"},
	{"internal/cli/mirroring", live, "internal/cli/tool internal/mirror/mirrorloop internal/observe internal/observe/logging"},
	{"internal/cli/migrate", live, "internal/cli/tool internal/quorum/raftloop internal/vfs/osfs internal/cluster/migration internal/transport/zookeeper"},
	{"internal/cli/kubernetes", live, "internal/cli/tool internal/maintenance/safety"},
	{"internal/cli/bundle", live, "internal/partition/logfile internal/cli/tool"},
	{"internal/cli/backups", live, "internal/maintenance/backup/replay internal/cli/tool internal/maintenance/backup/backuploop internal/maintenance/backup/capture internal/maintenance/clusterview internal/observe internal/observe/logging"},
	{"internal/cli", live, "internal/cli/backups internal/cli/bundle internal/cli/kubernetes internal/cli/migrate internal/cli/mirroring internal/cli/groups internal/cli/traffic internal/cli/inspect internal/cli/maintain internal/cli/dev"},
	{"cmd/highwater", live, "internal/cli"},
	// The simulator runs the P and D packages, and the types that make the decisions in multiple
	// loops. It never imports package node.
	{"internal/sim", tool, "internal/node/standbyagent internal/node/assembly internal/node/logdirs internal/node/metalog internal/api internal/cluster/controller internal/quorum/raft internal/cluster/lifecycle internal/coordinator/group internal/coordinator/txn internal/coordinator/share " +
		"internal/partition/storageloop internal/partition/fetchloop internal/quorum/raftloop internal/quorum/raftloop/raftlooptest internal/cluster/controllerloop internal/cluster/uplink internal/coordinator/coordloop internal/coordinator/txnloop internal/testkit/history internal/quorum/salvage internal/maintenance/safety internal/testkit/clocktest internal/sim/shrink"},
	{"internal/sim/shrink", tool, ""},
	{"internal/sim/zksim", tool, "internal/sim internal/cluster/controllerloop internal/transport/znode/znodetest"},

	{"internal/testkit/clocktest", tool, ""},
	{"internal/testkit/effort", tool, ""},
	{"internal/testkit/tree", tool, ""},
	{"internal/testkit/wait", tool, ""},
	{"internal/testkit/probe", tool, "internal/testkit/wait"},
	{"internal/testkit/fixture", tool, "internal/testkit/tree internal/testkit/wait"},
	{"internal/testkit/mutant", tool, "internal/testkit/tree"},
	{"internal/arch", tool, ""},
	{"internal/vfs/vfstest", tool, ""},
	{"internal/vfs/objstore/objstoretest", tool, "internal/vfs/objstore"},
	{"internal/partition/tiered/tieredtest", tool, "internal/partition/tiered internal/vfs/objstore"},
	{"internal/transport/znode/znodetest", tool, "internal/transport/znode internal/testkit/fixture"},
	{"internal/record/recordtest", tool, "internal/record"},
	{"internal/partition/replica/replicatest", tool, "internal/partition/replica internal/metadata/metadatatest"},
	{"internal/coordinator/coordinatortest", tool, "internal/coordinator internal/testkit/clocktest"},
	{"internal/quorum/raftloop/raftlooptest", tool, "internal/quorum/raft internal/record internal/partition/storage"},
	{"internal/metadata/metadatatest", tool, "internal/metadata"},
	{"internal/schema/gen", tool, ""},
	{"internal/config/gen", tool, ""},
	{"internal/cli/gentables", tool, ""},
	{"internal/cli/tool/tooltest", tool, "internal/cli/tool"},
	{"internal/cli/clitest", tool, "internal/testkit/probe internal/cli/tool/tooltest internal/cli/serve"},
	{"internal/metadata/gen", tool, ""},
	{"highwatertest", tool, "internal/node internal/node/format internal/transport/cut internal/transport/freeport"},
	{"packaging", tool, "internal/cli/tool"},
	// Black-box tests only access the node from outside.
	{"test/peer", tool, "internal/transport/freeport internal/testkit/tree internal/testkit/probe"},
	{"test/golden", tool, "test/peer internal/testkit/fixture"},
	{"test/compat", tool, "test/peer internal/testkit/fixture"},
	{"test/security", tool, "test/peer internal/security/tlsconf/tlstest"},
	{"test/guides", tool, "test/manual test/peer"},
	{"test/dashboards", tool, "test/peer"},
	{"test/drills", tool, "test/peer"},
	{"test/lesson", tool, "test/peer"},
	{"test/manual", tool, "test/peer internal/testkit/tree internal/testkit/wait"},
	{"test/manual/operations", tool, "test/manual test/rig internal/vfs/objstore/objstoretest"},
	{"test/extremes", tool, "test/peer internal/schema"},
	{"test/replay", tool, "test/peer"},
	{"test/chaos", tool, "test/peer internal/testkit/fixture internal/testkit/history"},
	{"internal/testkit/history", pure, ""},
	{"test/takeover", tool, "test/peer internal/testkit/fixture"},
	{"test/mirror", tool, "test/peer internal/testkit/fixture internal/transport/freeport internal/security/tlsconf/tlstest"},
	{"test/growth", tool, "test/peer internal/transport/freeport"},
	{"test/migration", tool, "test/manual test/peer"},
	{"test/tiered", tool, "test/manual test/peer internal/vfs/objstore/objstoretest internal/partition/tiered internal/testkit/fixture"},
	{"test/standby", tool, "test/manual test/peer internal/security/tlsconf/tlstest"},
	{"test/backup", tool, "test/peer internal/vfs/objstore/objstoretest"},
	{"test/upgrade", tool, "internal/cluster/controller internal/mirror internal/partition/replica test/peer internal/testkit/fixture internal/transport/freeport"},
	{"test/kubernetes", tool, "test/manual internal/testkit/tree internal/testkit/wait internal/security/tlsconf/tlstest"},
	{"test/packages", tool, "test/manual"},
	{"test/containers", tool, "test/manual internal/testkit/tree internal/testkit/wait"},
	{"test/rig", tool, "internal/testkit/wait"},
	{"test/scale", tool, "test/peer test/rig"},
	{"test/perf", tool, "test/peer test/scale internal/vfs/objstore/objstoretest"},
	{"test/perf/null", tool, ""},
	{"test/peer/vectors/kmsgcheck", tool, ""},
}

// seesWorld lists the packages that may import os, net, syscall and golang.org/x/sys. T packages
// may import them too.
var seesWorld = []string{"internal/vfs/osfs", "internal/transport/freeport", "internal/transport/cut", "internal/transport/server", "internal/transport/peer", "internal/transport/zookeeper", "internal/observe", "internal/observe/jolokia", "internal/observe/agents", "internal/observe/console", "internal/maintenance/clusterview", "internal/node/container", "internal/observe/logging", "internal/observe/otlp", "internal/security/tlsconf", "internal/security/saslconf", "internal/security/kerberos", "internal/client/clientconf", "internal/client",
	"internal/quota/admission/admissionloop", "internal/vfs/objstore", "internal/partition/storeconf", "internal/maintenance/backup/backuploop", "internal/transport/kube", "internal/node/strimzi", "internal/observe/cruisecontrol",
	"internal/cli", "internal/cli/tool", "internal/cli/admin", "internal/cli/backups", "internal/cli/bundle", "internal/cli/groups", "internal/cli/traffic", "internal/cli/inspect", "internal/cli/maintain", "internal/cli/serve", "internal/cli/dev", "internal/node/format", "internal/cli/kubernetes", "internal/cli/migrate", "internal/cli/mirroring", "internal/mirror/mirrorloop", "cmd/highwater"}

// outside maps dependencies to the only packages that may import them. All other dependencies may
// be imported anywhere.
var outside = map[string][]string{
	"github.com/twmb/franz-go/pkg/kgo":        {"internal/client/clientconf", "internal/client", "internal/cli/admin", "internal/cli/traffic", "internal/cli/maintain", "internal/cli/dev", "internal/mirror/mirrorloop", "internal/maintenance/clusterview", "internal/observe/console", "internal/observe/cruisecontrol"},
	"github.com/twmb/franz-go/pkg/kadm":       {},
	"github.com/dlclark/regexp2/v2":           {"internal/mirror", "internal/observe/rulefile"},
	"go.yaml.in/yaml/v3":                      {"internal/observe/rulefile"},
	"github.com/prometheus/client_golang":     {"internal/observe"},
	"github.com/tidwall/btree":                {"internal/metadata"},
	"github.com/HdrHistogram/hdrhistogram-go": {"internal/cli/traffic", "internal/observe"},
	"github.com/twmb/franz-go/pkg/kerr":       {"internal/kerr", "internal/client", "internal/cli/traffic", "internal/cli/dev", "internal/mirror/mirrorloop"},
	"github.com/anishathalye/porcupine":       {"internal/sim"},
	"github.com/jcmturner/gokrb5/v8":          {"internal/security/kerberos"},
	"github.com/go-zookeeper/zk":              {"internal/transport/zookeeper"},
	"github.com/klauspost/compress":           {"internal/codec", "internal/observe", "internal/partition/aiven"},
	"github.com/minio/minio-go/v7":            {"internal/vfs/objstore"},
	"github.com/pierrec/lz4/v4":               {"internal/codec"},
}

// platformFiles lists the packages that may contain platform-specific files, such as those ending
// in _linux.go.
var platformFiles = []string{"internal/vfs/osfs", "internal/transport/server", "internal/observe", "internal/cli/serve", "test/packages", "test/peer", "test/perf", "test/perf/null"}
