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
const ground = "internal/invariant internal/kafka internal/kerr internal/codec internal/config internal/vfs"

// packages describes the whole tree. Every existing package must have a row; planned packages may
// have one.
var packages = []row{
	{"internal/invariant", pure, ""},
	{"internal/kafka", pure, "internal/invariant"},
	{"internal/kerr", pure, "internal/kafka"},
	{"internal/codec", deterministic, "internal/invariant"},
	{"internal/config", pure, "internal/kerr"},
	{"internal/vfs", deterministic, "internal/invariant"},
	{"internal/vfs/osfs", live, ""},
	{"internal/freeport", live, ""},

	{"internal/schema", pure, ""},
	{"internal/meter", deterministic, ""},
	{"internal/rpc", deterministic, "internal/meter"},
	{"internal/record", deterministic, "internal/schema"},
	{"internal/principal", pure, ""},
	{"internal/tlsconf", live, "internal/principal"},
	{"internal/tlsconf/tlstest", tool, ""},
	{"internal/kerberos", live, "internal/principal internal/sasl"},
	{"internal/saslconf", live, "internal/kerberos internal/tlsconf"},
	{"internal/clientconf", live, "internal/saslconf"},
	{"internal/peer", live, "internal/rpc internal/schema internal/tlsconf"},

	{"internal/storage", deterministic, "internal/record"},
	{"internal/replication", pure, "internal/schema"},
	{"internal/raft", pure, "internal/schema"},
	{"internal/metadata", pure, "internal/schema"},
	{"internal/lifecycle", pure, "internal/schema"},
	{"internal/balance", pure, ""},
	{"internal/safety", pure, "internal/balance"},
	{"internal/sasl", pure, "internal/schema"},
	{"internal/unclean", pure, "internal/schema"},
	{"internal/controller", pure, "internal/auth internal/sasl internal/unclean"},
	{"internal/auth", pure, "internal/metadata"},
	{"internal/quota", pure, "internal/metadata"},
	{"internal/coordinator", pure, "internal/metadata"},
	{"internal/coordinator/assignor", pure, ""},
	{"internal/coordinator/streams", pure, "internal/schema"},
	{"internal/coordinator/group", pure, "internal/coordinator internal/coordinator/assignor internal/coordinator/streams"},
	{"internal/coordinator/txn", pure, "internal/coordinator"},
	{"internal/coordinator/share", pure, "internal/coordinator"},
	{"internal/mirror", pure, "internal/metadata"},
	{"internal/wire", deterministic, "internal/storage internal/rpc"},
	{"internal/replica", deterministic, "internal/storage internal/replication internal/metadata internal/quota"},
	{"internal/delivery", pure, "internal/coordinator/share"},
	{"internal/sharing", deterministic, "internal/delivery internal/replica"},
	{"internal/api", deterministic, "internal/replica internal/sharing internal/metadata internal/coordinator/... internal/controller internal/quota internal/rpc internal/wire"},

	{"internal/storageloop", live, "internal/replica internal/storage"},
	{"internal/fetchloop", live, "internal/replica internal/peer internal/wire"},
	{"internal/raftloop", live, "internal/raft internal/storage internal/peer"},
	{"internal/controllerloop", live, "internal/controller"},
	{"internal/uplink", live, "internal/lifecycle internal/peer"},
	{"internal/coordloop", live, "internal/coordinator/... internal/replica"},
	{"internal/txnloop", live, "internal/coordinator/txn internal/peer internal/metadata"},
	{"internal/shareloop", live, "internal/sharing"},
	{"internal/mirrorloop", live, "internal/mirror internal/clientconf"},
	{"internal/server", live, "internal/quota internal/rpc internal/sasl internal/auth"},
	{"internal/audit", live, "internal/auth"},
	{"internal/ops", live, "internal/tlsconf"},
	{"internal/ops/console", live, ""},

	{"internal/node", live, "internal/api internal/audit internal/storageloop internal/fetchloop internal/raftloop internal/controllerloop internal/uplink " +
		"internal/coordloop internal/txnloop internal/shareloop internal/mirrorloop internal/server internal/ops/... internal/safety internal/vfs/osfs internal/saslconf"},
	{"internal/fsck", live, "internal/raftloop internal/replica internal/metadata"},
	{"internal/salvage", live, "internal/raftloop internal/metadata"},
	{"internal/cli", live, "internal/node internal/fsck internal/salvage internal/clientconf internal/freeport internal/safety"},
	{"cmd/highwater", live, "internal/cli"},
	// The simulator runs the P and D packages, and the types that make the decisions in multiple
	// loops. It never imports package node.
	{"internal/sim", tool, "internal/api internal/controller internal/raft internal/lifecycle internal/coordinator/... internal/mirror " +
		"internal/storageloop internal/fetchloop internal/raftloop internal/controllerloop internal/uplink internal/coordloop internal/txnloop internal/mirrorloop internal/history internal/salvage internal/safety internal/clocktest"},

	{"internal/clocktest", tool, ""},
	{"internal/fixture", tool, ""},
	{"internal/mutant", tool, ""},
	{"internal/arch", tool, ""},
	{"internal/vfs/vfstest", tool, ""},
	{"internal/record/recordtest", tool, "internal/record"},
	{"internal/replica/replicatest", tool, "internal/replica internal/metadata/metadatatest"},
	{"internal/coordinator/coordinatortest", tool, "internal/coordinator internal/clocktest"},
	{"internal/metadata/metadatatest", tool, "internal/metadata"},
	{"internal/schema/gen", tool, ""},
	{"internal/config/gen", tool, ""},
	{"internal/cli/gentables", tool, ""},
	{"internal/metadata/gen", tool, ""},
	{"packaging", tool, ""},
	// Black-box tests only access the node from outside.
	{"test/peer", tool, "internal/freeport"},
	{"test/golden", tool, "test/peer internal/fixture"},
	{"test/compat", tool, "test/peer internal/fixture"},
	{"test/security", tool, "test/peer internal/tlsconf/tlstest"},
	{"test/guides", tool, "test/peer"},
	{"test/extremes", tool, "test/peer internal/schema"},
	{"test/replay", tool, "test/peer"},
	{"test/chaos", tool, "test/peer internal/fixture internal/history"},
	{"internal/history", pure, ""},
	{"test/takeover", tool, "test/peer internal/fixture"},
	{"test/upgrade", tool, "test/peer internal/fixture internal/freeport"},
	{"test/packages", tool, ""},
	{"test/perf", tool, "test/peer"},
	{"test/perf/null", tool, ""},
}

// seesWorld lists the packages that may import os, net, syscall and golang.org/x/sys. T packages
// may import them too.
var seesWorld = []string{"internal/vfs/osfs", "internal/freeport", "internal/server", "internal/peer", "internal/ops", "internal/ops/console", "internal/tlsconf", "internal/saslconf", "internal/kerberos", "internal/clientconf", "internal/cli", "cmd/highwater"}

// outside maps dependencies to the only packages that may import them. All other dependencies may
// be imported anywhere.
var outside = map[string][]string{
	"github.com/twmb/franz-go/pkg/kgo":        {"internal/clientconf", "internal/cli", "internal/mirrorloop"},
	"github.com/twmb/franz-go/pkg/kadm":       {"internal/cli", "internal/mirrorloop"},
	"github.com/prometheus/client_golang":     {"internal/ops"},
	"github.com/tidwall/btree":                {"internal/metadata", "internal/auth", "internal/controller", "internal/coordinator"},
	"github.com/HdrHistogram/hdrhistogram-go": {"internal/cli", "internal/ops"},
	"github.com/twmb/franz-go/pkg/kerr":       {"internal/kerr", "internal/cli", "internal/mirrorloop"},
	"github.com/anishathalye/porcupine":       {"internal/sim"},
	"github.com/jcmturner/gokrb5/v8":          {"internal/kerberos"},
	"github.com/klauspost/compress":           {"internal/codec"},
	"github.com/pierrec/lz4/v4":               {"internal/codec"},
}

// platformFiles lists the packages that may contain platform-specific files, such as those ending
// in _linux.go.
var platformFiles = []string{"internal/vfs/osfs", "internal/server", "internal/ops", "internal/cli", "test/packages", "test/peer", "test/perf", "test/perf/null"}
