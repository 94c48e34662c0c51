package logging

import (
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
)

// Levels that slog has no name for.
const (
	levelTrace = slog.LevelDebug - 4
	levelFatal = slog.LevelError + 4
)

var levels = map[string]slog.Level{
	"TRACE": levelTrace, "DEBUG": slog.LevelDebug, "INFO": slog.LevelInfo, "WARN": slog.LevelWarn, "ERROR": slog.LevelError, "FATAL": levelFatal,
}

// rootLogger is the logger whose level applies wherever no other level is set.
const rootLogger = "root"

// Loggers holds the levels of a node's loggers, which can be changed at runtime (KIP-412).
//
// Each Component has a logger whose name starts with highwater. Kafka's logger names exist as well
// because scripts use them, and each controls the components that do the same work here. A logger
// without a level of its own inherits the level of its nearest ancestor. The dots in the names
// define the hierarchy: kafka.network is the parent of kafka.network.Processor. root is the
// ancestor of all others.
//
// A component obeys its own logger and the Kafka loggers that map to it. If several of these have
// levels, the most verbose one applies; if none do, root's level applies.
//
// The loggers of Requests inherit no level below INFO. Otherwise DEBUG for root
// would log every request.
type Loggers struct {
	mu  sync.Mutex
	own map[string]slog.Level // guarded by mu; always contains root

	effective [numComponents]slog.LevelVar
}

// NewLoggers returns loggers with the given root level.
func NewLoggers(root slog.Level) *Loggers {
	l := &Loggers{own: map[string]slog.Level{rootLogger: root}}
	l.settle()
	return l
}

// Levels returns the effective levels by logger name.
func (l *Loggers) Levels() map[string]string {
	l.mu.Lock()
	own := maps.Clone(l.own)
	l.mu.Unlock()
	out := map[string]string{rootLogger: levelName(own[rootLogger])}
	for name := range controls {
		level, ok := inherited(own, name)
		if !ok {
			level = own[rootLogger]
		}
		out[name] = levelName(level)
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

// Level returns the effective level of a component. It follows all later changes.
func (l *Loggers) Level(c Component) *slog.LevelVar { return &l.effective[c] }

// settle computes the effective levels. The caller holds mu, unless l is not shared yet.
func (l *Loggers) settle() {
	lowest := map[Component]slog.Level{}
	for name, controlled := range controls {
		level, ok := inherited(l.own, name)
		if !ok {
			continue
		}
		for _, c := range controlled {
			if old, ok := lowest[c]; !ok || level < old {
				lowest[c] = level
			}
		}
	}
	for c := range numComponents {
		level, ok := lowest[c]
		if !ok {
			level = l.own[rootLogger]
		}
		l.effective[c].Set(level)
	}
}

// inherited returns the level of a logger or its nearest ancestor, not including root.
func inherited(own map[string]slog.Level, name string) (slog.Level, bool) {
	if _, set := own[name]; !set && slices.Contains(controls[name], Requests) {
		return max(own[rootLogger], slog.LevelInfo), true
	}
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
