package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/api"
	"github.com/highwater/highwater/internal/cluster/lifecycle"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/ops/logging"
	"github.com/highwater/highwater/internal/ops/monitor"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/quorum/raftloop"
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
	// OpenFiles limits how many file descriptors the logs keep open. 0 means 1024. See FilesOf.
	OpenFiles int
}

// FilesOf returns how many file descriptors the logs should keep open in a process limited to limit
// descriptors. This is half of the limit: the rest is for connections, and for files that are
// briefly open during startup, checkpoints and deletions. More than 16384 would gain nothing,
// because reopening a file for an append only takes a few microseconds.
func FilesOf(limit int) int { return min(max(limit/2, 1), 16384) }

// Node is a running broker, controller or both. Each start step fills in more of its fields.
type Node struct {
	*shared
	opts     Options
	identity identity

	dirs       []*replica.Dir
	quorum     *raftloop.Loop
	ownEnd     kafka.Offset // the end of the metadata snapshot that the node had at its start
	peers      *peers
	security   *security
	authorizer *authorizer
	quotas     *api.Quotas
	loader     *loader
	watch      controllerWatch
	monitor    *monitor.Monitor
	server     *server.Server
	control    *controllerSide // nil without the controller role
	broker     *brokerSide     // nil without the broker role

	outOfFiles func() bool // see api.Broker.OutOfFiles

	applyMu       sync.Mutex      // held while an image is applied
	loggedNotices map[string]bool // guarded by applyMu
	failed        chan error
	abort         context.CancelCauseFunc // cancels life
	running       []step                  // the steps for Stop to undo, in the order in which they were started
	stopOnce      sync.Once
	stopErr       error
}

// step is one entry of the list that Start runs forwards, and Stop backwards.
type step struct {
	name  string
	start func(context.Context) error
	stop  func(context.Context) error
}

// steps returns the startup steps and is the only place that defines their order. It is Kafka's
// order: a broker does not serve clients before it is unfenced.
func (n *Node) steps() []step {
	var s []step
	add := func(name string, start, stop func(context.Context) error) { s = append(s, step{name, start, stop}) }
	add("lock log directories", n.openDirs, n.closeDirs)
	add("load credentials", n.security.start, n.security.stop)
	// Bind before writing anything to leave the disk unchanged in case of a port conflict.
	add("bind listeners", n.bind, n.unbind)
	add("serve health and metrics", n.startMonitor, n.stopMonitor)
	add("open metadata log", n.openQuorum, n.closeQuorum)
	if n.static.IsController {
		add("start controller", n.startController, n.stopController)
	}
	add("follow metadata", n.startMetadata, n.stopMetadata)
	if n.static.IsBroker {
		b := n.broker
		add("register broker", b.register, b.unregister)
		add("recover logs", b.recoverLogs, b.stopLogs)
		add("serve brokers' listeners", b.serve, n.shutDown)
	}
	return s
}

// Start starts a node and returns once it is serving. If a step fails, Start undoes the earlier
// steps and returns the error.
func Start(ctx context.Context, o Options) (*Node, error) {
	if err := refuse(o.Config); err != nil {
		return nil, err
	}
	if o.Loggers == nil {
		o.Loggers = logging.NewLoggers(slog.LevelInfo)
	}
	n := &Node{shared: newShared(o.Config, logging.Named(o.Log, logging.Node)), opts: o, failed: make(chan error, 1)}
	n.watch.shared, n.security = n.shared, newSecurity(n.shared)
	var err error
	if n.monitor, err = monitor.New(o.Config); err != nil {
		return nil, err
	}
	n.authorizer = newAuthorizer(n.shared, func() kafka.Offset { return n.quorum.Status().Current })
	if o.Config.IsBroker {
		n.broker = &brokerSide{n: n, coordinators: newCoordinators(n), redirect: redirect{shared: n.shared, authorize: n.authorizer.forHandlers()}}
	}
	n.quotas = newQuotas(o.Config)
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
		for i := len(n.running) - 1; i >= 0; i-- {
			s := n.running[i]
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

// State returns the broker's state, or NotRunning on a node without the broker role.
func (n *Node) State() lifecycle.State {
	if n.broker == nil || n.broker.talks.Load() == nil {
		return lifecycle.NotRunning
	}
	s, _ := n.broker.talks.Load().State()
	return s
}

// Addr returns the address that a listener is bound to, or "" if it is not bound.
func (n *Node) Addr(listener string) string {
	a, ok := n.server.Addr(listener)
	if !ok {
		return ""
	}
	return a.String()
}

// openDirs checks and locks every log directory.
func (n *Node) openDirs(context.Context) error {
	var err error
	if n.identity, err = checkDirs(n.opts.FS, n.static); err != nil {
		return err
	}
	if err := n.refuseStoredTiered(); err != nil {
		return err
	}
	open := n.opts.OpenFiles
	if open <= 0 {
		open = 1024
	}
	files := storage.NewFiles(n.opts.FS, open)
	files.SetWait((&descriptorWait{shared: n.shared}).wait)
	n.opts.FS = files.FS() // for the quorum's state and snapshots too
	for _, path := range allDirs(n.static) {
		if n.identity.lost[path] != nil {
			continue
		}
		d, err := storage.OpenDir(path, storage.Options{
			FS: n.opts.FS, Files: files, Rand: newRand(), ProducerExpiration: n.static.Millis("producer.id.expiration.ms"),
			Verification: n.static.Bool("transaction.partition.verification.enable"),
		})
		if unreadable(err) && path != n.static.MetadataLogDir {
			n.identity.lost[path] = err
			continue
		}
		if err != nil {
			return errors.Join(dirError(path, err), n.abandonDirs())
		}
		for _, note := range d.TakeNotes() {
			n.log.Warn(note.Text, append([]any{"dir", path}, note.Args...)...)
		}
		n.dirs = append(n.dirs, &replica.Dir{Dir: d, ID: n.identity.dirs[path], Name: absolute(path)})
	}
	n.outOfFiles = func() bool { return files.Open() > open } // idle files are closed at the limit
	if n.static.IsBroker && len(n.brokerDirs()) == 0 {
		return errors.Join(noDirError(n.identity.lost), n.abandonDirs())
	}
	for _, d := range n.brokerDirs() {
		// A foreign directory among the partitions aborts the start, so look for one before
		// anything is written.
		if _, err := d.Partitions(); err != nil && n.static.IsBroker {
			return errors.Join(loadError(err), n.abandonDirs())
		}
	}
	for path, err := range n.identity.lost {
		n.log.Error("could not read log directory; it remains offline", "dir", path, "error", err)
	}
	return nil
}

// abandonDirs releases the log directories as they are, without marking a clean shutdown.
func (n *Node) abandonDirs() error {
	var errs []error
	for _, d := range n.dirs {
		errs = append(errs, d.Abandon())
	}
	n.dirs = nil
	return errors.Join(errs...)
}

// closeDirs marks a clean shutdown, provided that the logs were opened, and releases the locks.
func (n *Node) closeDirs(context.Context) error {
	if n.broker == nil || n.broker.uplink == nil {
		return n.abandonDirs()
	}
	_, epoch := n.broker.uplink.State()
	if !n.broker.started {
		var errs []error
		for _, d := range n.dirs {
			errs = append(errs, d.Leave(epoch))
		}
		n.dirs = nil
		return errors.Join(errs...)
	}
	if n.broker.replicas.MayHaveLostUnreported() {
		epoch = -1 // the logs are clean, but the next registration doesn't claim a clean shutdown
	}
	err := n.broker.disks.Close(epoch)
	for _, d := range n.dirs {
		// This is the separate metadata log directory. Its log is already closed.
		if !slices.Contains(n.brokerDirs(), d) {
			err = errors.Join(err, d.Abandon())
		}
	}
	n.dirs = nil
	return err
}
