package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/api"
	"github.com/highwater/highwater/internal/cluster/livenessloop"
	"github.com/highwater/highwater/internal/codec"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/observe/lagloop"
	"github.com/highwater/highwater/internal/observe/logging"
	"github.com/highwater/highwater/internal/observe/monitor"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/quota/budget"
	"github.com/highwater/highwater/internal/tiered"
	"github.com/highwater/highwater/internal/transport/peer"
	"github.com/highwater/highwater/internal/transport/server"
	"github.com/highwater/highwater/internal/vfs"
)

// Options configures a node.
type Options struct {
	Config *config.Broker
	FS     vfs.FS
	Log    *slog.Logger
	// Loggers holds the log levels that Log obeys and that tools can change. If it is nil, tools
	// can still read and set levels, but this has no effect.
	Loggers *logging.Loggers
	// Following, if not nil, is called during the start, once the node follows the metadata log and
	// a controller answers requests. Its argument may be called at any later time.
	Following func(progress func() monitor.Progress)
	// OpenFiles limits how many file descriptors the logs keep open. 0 means 1024. See FilesOf.
	OpenFiles int
	// Dial, if not nil, makes the connections to other nodes.
	Dial peer.Dial
	// Getenv, if not nil, looks up the variables that name agents, such as KAFKA_OPTS.
	Getenv func(string) string
	// RemoteStore, if not nil, takes the place of the store that Config names.
	RemoteStore tiered.Store
	// Machine decides the budgets. The zero value means ThisMachine.
	Machine budget.Machine

	rewind *raftloop.Rewind // see PrepareRestart
}

// PrepareRestart reports whether a node that has failed with err must be started again, and changes
// the options for that start. This happens after a restore, if the node's metadata log is ahead of
// the quorum's by records that don't matter.
func (o *Options) PrepareRestart(err error) bool {
	o.rewind = raftloop.HarmlessRewind(err)
	if o.rewind == nil {
		return false
	}
	o.Log.Warn("the quorum lacks this node's newest metadata records, probably after a restore; none of them is needed, so the node starts again without them",
		"firstOffset", o.rewind.To, "lastOffset", o.rewind.From-1)
	return true
}

// FilesOf returns how many file descriptors the logs should keep open in a process limited to limit
// descriptors. This is a third, or up to half of a small limit. The rest is for connections, and
// for files that are briefly open. A client without a descriptor has to wait, but reopening a file
// for an append only takes a few microseconds. So more than 16384 would gain nothing.
func FilesOf(limit int) int { return min(max(limit/2, 1), max(limit/3, 4096), 16384) }

// Node is a running broker, controller or both. Each start step fills in more of its fields.
type Node struct {
	*shared
	opts Options
	// incarnation identifies this process. Both roles register with it, so that the controller
	// recognizes the broker in its own process.
	incarnation kafka.UUID

	dirs       *logDirs
	offline    *offlineDirs // nil without the broker role
	quorum     *raftloop.Loop
	ownEnd     kafka.Offset // the end of the metadata snapshot that the node had at its start
	peers      *peers
	security   *security
	authorizer *authorizer
	quotas     *api.Quotas
	loader     *loader
	backup     backup
	watch      controllerWatch
	liveness   *livenessloop.Loop
	monitor    *monitor.Monitor
	telemetry  clientMetrics
	server     *server.Server
	served     server.Progress
	control    *controllerSide // nil without the controller role
	migration  *migrationSide  // nil unless this controller migrates from ZooKeeper
	broker     *brokerSide     // nil without the broker role

	applyMu sync.Mutex // held while an image is applied
	// appliers holds the stages whose parts exist. Once the loader runs, it is guarded by applyMu.
	appliers        [numStages]func(*update)
	loggedNotices   map[string]bool    // guarded by applyMu
	shortfalls      []budget.Shortfall // that were last found; guarded by applyMu
	shortfallsAmong int                // the number of brokers at that time

	failed   chan error
	abort    context.CancelCauseFunc // cancels life
	running  []step                  // the steps for Stop to undo, in the order in which they were started
	stopOnce sync.Once
	stopErr  error
}

// step is one entry of the list that Start runs forwards, and Stop backwards.
type step struct {
	name  string
	start func(context.Context) error
	stop  func(context.Context) error // nil if there is nothing to undo
}

// steps returns the startup steps and is the only place that defines their order. It is Kafka's
// order: a broker does not serve clients before it is unfenced.
func (n *Node) steps() []step {
	var s []step
	add := func(name string, start, stop func(context.Context) error) { s = append(s, step{name, start, stop}) }
	add("lock log directories", n.openDirs, n.dirs.close)
	add("load credentials", n.security.start, n.security.stop)
	if n.static.IsBroker && n.static.HighwaterTelemetryOtlpEndpoint() != "" {
		add("export client metrics", n.telemetry.start, n.telemetry.stop)
	}
	// Bind before writing anything to leave the disk unchanged in case of a port conflict.
	add("bind listeners", n.bind, n.unbind)
	add("serve health and metrics", n.startMonitor, n.stopMonitor)
	s = append(s, n.stallsStep(), n.quotaExpiryStep())
	if n.static.IsBroker {
		add("read known topics", n.readKnownTopics, nil)
	}
	add("open metadata log", n.openQuorum, n.closeQuorum)
	if n.static.Migrates() {
		add("start migration", n.startMigration, n.stopMigration)
	}
	if n.static.IsController {
		add("start controller", n.startController, n.stopController)
	}
	if n.static.IsBroker {
		add("prepare registration", n.createUplink, nil)
	}
	if n.static.HighwaterFailureDetectionEnable() {
		add("watch other nodes", n.startLiveness, n.stopLiveness)
	}
	add("follow metadata", n.startMetadata, n.stopMetadata)
	add("back up metadata", n.startBackup, n.backup.stop)
	if n.static.IsBroker {
		add("register broker", n.registerBroker, n.unregisterBroker)
		add("recover logs", n.recoverLogs, n.stopLogs)
		if keepsHistory(n.static) {
			s = append(s, n.broker.historyStep(n))
		}
		add("serve brokers' listeners", n.serveClients, n.shutDown)
	} else {
		c := &metadataCheckpoints{dirs: n.dirs, fail: n.fail}
		add("write recovery points", c.start, c.stop)
	}
	if n.static.IsBroker && n.static.ReportsToCruiseControl() {
		start, stop := n.monitor.CruiseControl(n.log)
		add("report to Cruise Control", start, stop)
	}
	// This comes last, so that a start that is refused leaves no reserve file.
	add("watch free space", n.dirs.startSpaceMonitor, n.dirs.stopSpaceMonitor)
	return s
}

// Start starts a node and returns once it is serving. If a step fails, Start undoes the earlier
// steps and returns the error.
func Start(ctx context.Context, o Options) (*Node, error) {
	if found := validate(o.Config, o.FS, o.RemoteStore); len(found) > 0 {
		return nil, found[0].err
	}
	if o.Loggers == nil {
		o.Loggers = logging.NewLoggers(slog.LevelInfo)
	}
	n := &Node{shared: newShared(o.Config, logging.Named(o.Log, logging.Node)), opts: o, incarnation: randomUUID(), failed: make(chan error, 1)}
	n.machine = cmp.Or(o.Machine, ThisMachine())
	codec.SetLimits(codec.Limits(budget.UnpackingOf(n.machine)))
	n.watch.shared, n.telemetry.shared, n.security = n.shared, n.shared, newSecurity(n.shared)
	warnOfLateFiles(o.Config, o.FS, n.log)
	n.security.warnOfStores(storeWarnings(o.Config, o.FS))
	n.dirs = &logDirs{shared: n.shared, fs: n.gates.FS(o.FS), openFiles: o.OpenFiles}
	var err error
	if n.monitor, err = monitor.New(o.Config, o.Getenv); err != nil {
		return nil, err
	}
	n.authorizer = newAuthorizer(n.shared, func() kafka.Offset { return n.quorum.Status().Current })
	if o.Config.IsBroker {
		n.broker = &brokerSide{lags: lagloop.New(), coordinators: newCoordinators(n), redirect: redirect{shared: n.shared, authorize: n.authorizer.forHandlers()}}
		n.offline = &offlineDirs{shared: n.shared, dirs: n.dirs, broker: n.broker, fail: n.fail, betweenImages: n.betweenImages}
	}
	n.quotas, n.liveness = newQuotas(o.Config), n.newLiveness()
	// A failure aborts the start, even while a later step waits for the controller or for metadata.
	n.life, n.abort = context.WithCancelCause(context.WithoutCancel(ctx))
	ctx, cancel := context.WithCancelCause(ctx)
	defer context.AfterFunc(n.life, func() { cancel(context.Cause(n.life)) })()
	for _, s := range n.steps() {
		begin := time.Now()
		err := s.start(ctx)
		if lost := context.Cause(n.life); lost != nil && !errors.Is(err, lost) {
			if err == nil {
				n.running = append(n.running, s)
			}
			err = lost
		}
		if err != nil {
			stop, cancel := context.WithTimeout(context.Background(), 10*time.Second)
			defer cancel()
			return nil, errors.Join(err, n.Stop(stop))
		}
		n.running = append(n.running, s)
		n.log.Debug("started", "step", s.name, "took", time.Since(begin))
	}
	n.phase.set(running)
	return n, nil
}

// Stop stops the node's components in the reverse order of their start and returns the errors of
// all steps. A second call does nothing and returns the same result.
func (n *Node) Stop(ctx context.Context) error {
	n.stopOnce.Do(func() {
		n.phase.set(stopping)
		var errs []error
		for _, s := range slices.Backward(n.running) {
			if s.stop == nil {
				continue
			}
			begin := time.Now()
			if err := s.stop(ctx); err != nil {
				errs = append(errs, fmt.Errorf("undo %q: %w", s.name, err))
			}
			n.log.Debug("stopped", "step", s.name, "took", time.Since(begin))
		}
		n.stopErr = errors.Join(errs...)
	})
	return n.stopErr
}

var errKilled = errors.New("the node was killed")

// Kill stops the node as the end of its process would: it closes its connections without a word,
// and its next start doesn't claim a clean shutdown.
func (n *Node) Kill() {
	n.abort(errKilled)
	n.peers.close()
	// With the context of its life, no step waits for others. Their errors say only that.
	_ = n.unbind(n.life)
	_ = n.Stop(n.life)
}

// Failed returns a channel that receives an error when the metadata log or the registration has
// failed. The process must then exit.
func (n *Node) Failed() <-chan error { return n.failed }

func (n *Node) fail(err error) {
	n.abort(err)
	select {
	case n.failed <- err:
	default:
	}
}

// Addr returns the address that a listener is bound to, or "" if it is not bound.
func (n *Node) Addr(listener string) string {
	a, ok := n.server.Addr(listener)
	if !ok {
		return ""
	}
	return a.String()
}
