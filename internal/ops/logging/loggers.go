package logging

import (
	"log/slog"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
)

// Levels that slog has no name for.
const (
	LevelTrace = slog.LevelDebug - 4
	LevelFatal = slog.LevelError + 4
)

var levels = map[string]slog.Level{
	"TRACE": LevelTrace, "DEBUG": slog.LevelDebug, "INFO": slog.LevelInfo, "WARN": slog.LevelWarn, "ERROR": slog.LevelError, "FATAL": LevelFatal,
}

// rootLogger is the logger whose level applies wherever no other level is set.
const rootLogger = "root"

// Loggers holds the levels of a node's loggers, which can be changed at runtime (KIP-412).
//
// Our packages log as highwater.PACKAGE. Kafka's logger names exist as well because scripts use
// them, and each controls the packages that do the same work here. A logger without a level of its
// own inherits the level of its nearest ancestor. The dots in the names define the hierarchy:
// kafka.network is the parent of kafka.network.Processor. root is the ancestor of all others.
//
// A package obeys its own logger and the Kafka loggers that map to it. If several of these have
// levels, the most verbose one applies; if none do, root's level applies.
type Loggers struct {
	mu  sync.Mutex
	own map[string]slog.Level // guarded by mu; always contains root

	now atomic.Pointer[verbosity]
}

// verbosity holds the effective levels.
type verbosity struct {
	lowest slog.Level
	root   slog.Level
	of     map[string]slog.Level // by package; omits packages using root's level
}

// NewLoggers returns loggers with the given root level.
func NewLoggers(root slog.Level) *Loggers {
	l := &Loggers{own: map[string]slog.Level{rootLogger: root}}
	l.settle()
	return l
}

// Enabled reports whether any logger is enabled at this level.
func (l *Loggers) Enabled(level slog.Level) bool { return level >= l.now.Load().lowest }

// Says reports whether a package logs at this level.
func (l *Loggers) Says(pkg string, level slog.Level) bool {
	v := l.now.Load()
	least, ok := v.of[pkg]
	if !ok {
		least = v.root
	}
	return level >= least
}

// Levels returns the effective levels by logger name.
func (l *Loggers) Levels() map[string]string {
	l.mu.Lock()
	own := maps.Clone(l.own)
	l.mu.Unlock()
	out := map[string]string{rootLogger: levelName(own[rootLogger])}
	add := func(name string) {
		level, ok := inherited(own, name)
		if !ok {
			level = own[rootLogger]
		}
		out[name] = levelName(level)
	}
	for name := range kafkaLoggers {
		add(name)
	}
	for _, pkg := range loggingPackages {
		add("highwater." + pkg)
	}
	return out
}

// SetLevel sets a logger's level, or removes it if level is "" (except from the root logger). An
// unknown level has no effect.
func (l *Loggers) SetLevel(logger, level string) {
	n, ok := levels[level]
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case ok:
		l.own[logger] = n
	case level == "" && logger != rootLogger:
		delete(l.own, logger)
	}
	l.settle()
}

// settle computes the effective levels. The caller holds mu, unless l is not shared yet.
func (l *Loggers) settle() {
	v := &verbosity{root: l.own[rootLogger], lowest: l.own[rootLogger], of: make(map[string]slog.Level)}
	talk := func(pkg string, level slog.Level) {
		if old, ok := v.of[pkg]; !ok || level < old {
			v.of[pkg] = level
		}
	}
	for name, packages := range kafkaLoggers {
		if level, ok := inherited(l.own, name); ok {
			for _, pkg := range packages {
				talk(pkg, level)
			}
		}
	}
	for _, pkg := range loggingPackages {
		if level, ok := inherited(l.own, "highwater."+pkg); ok {
			talk(pkg, level)
		}
	}
	for _, level := range v.of {
		v.lowest = min(v.lowest, level)
	}
	l.now.Store(v)
}

// inherited returns the level of a logger or its nearest ancestor, not including root.
func inherited(own map[string]slog.Level, name string) (slog.Level, bool) {
	for {
		if level, ok := own[name]; ok {
			return level, true
		}
		i := strings.LastIndexByte(name, '.')
		if i < 0 {
			return 0, false
		}
		name = name[:i]
	}
}

func levelName(level slog.Level) string {
	for name, l := range levels {
		if l == level {
			return name
		}
	}
	return level.String()
}

// loggingPackages lists our packages that log.
var loggingPackages = []string{"audit", "cli", "controllerloop", "node", "peer", "raftloop", "replica", "server", "storageloop", "uplink"}

// standsFor maps prefixes of Kafka's logger names to our packages that do the same work. The first
// match applies.
var standsFor = []struct{ prefix, packages string }{
	{"kafka.network", "server"}, {"kafka.request", "server"}, {"kafka.authorizer", "audit"},
	{"org.apache.kafka.network", "server"}, {"org.apache.kafka.common.network", "server"},
	{"kafka.controller", "controllerloop"}, {"org.apache.kafka.controller", "controllerloop"},
	{"org.apache.kafka.raft", "raftloop"}, {"org.apache.kafka.snapshot", "raftloop"},
	{"org.apache.kafka.clients", "peer"},
	{"kafka.log", "storageloop"}, {"org.apache.kafka.storage", "storageloop"},
	{"org.apache.kafka.server.BrokerLifecycleManager", "uplink"}, {"org.apache.kafka.server.NodeToController", "uplink"},
	{"org.apache.kafka.server.ForwardingManager", "uplink"}, {"org.apache.kafka.server.partition", "uplink"},
	{"kafka.cluster", "replica node"}, {"kafka.server.ReplicaManager", "replica node"}, {"state.change", "replica node"},
	{"", "node"},
}

// kafkaLoggers maps each of Kafka's loggers to the packages it controls. Loggers that only group
// others map to none.
var kafkaLoggers = func() map[string][]string {
	out := map[string][]string{"kafka": nil, "org.apache.kafka": nil, "highwater": nil}
	for _, name := range strings.Fields(kafkaLoggerNames) {
		for _, s := range standsFor {
			if strings.HasPrefix(name, s.prefix) {
				out[name] = strings.Fields(s.packages)
				break
			}
		}
	}
	return out
}()
