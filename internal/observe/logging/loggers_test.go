package logging

import (
	"context"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/highwater/highwater/internal/testkit/fixture"
)

// TestLoggersAreKafkas verifies that the names of all loggers of a Kafka node are also valid here.
func TestLoggersAreKafkas(t *testing.T) {
	have := NewLoggers(slog.LevelInfo).Levels()
	n := 0
	for _, l := range strings.Split(string(fixture.Read(t, "tables/golden/configs-describe-broker-loggers.txt")), "\n") {
		name, _, ok := strings.Cut(strings.TrimSpace(l), "=")
		if !ok || !strings.HasPrefix(l, "  ") {
			continue
		}
		n++
		if have[name] != "INFO" {
			t.Errorf("logger %s is %q", name, have[name])
		}
	}
	if n < 100 {
		t.Errorf("the fixture names %d loggers", n)
	}
	for name, controlled := range controls {
		if len(controlled) == 0 && strings.Contains(strings.TrimPrefix(name, "org.apache."), ".") {
			t.Errorf("%s stands for nothing", name)
		}
	}
}

func enabled(l *Loggers, c Component, level slog.Level) bool {
	return Named(New(io.Discard, func() {}, l), c).Enabled(context.Background(), level)
}

// TestComponents verifies that tools can set the level of each component, and that each prefix in
// the table matches one of Kafka's loggers.
func TestComponents(t *testing.T) {
	for c, row := range components {
		l := NewLoggers(slog.LevelInfo)
		l.SetLevel(row.name, "DEBUG")
		if !strings.HasPrefix(row.name, "highwater.") || l.Levels()[row.name] != "DEBUG" || !enabled(l, Component(c), slog.LevelDebug) {
			t.Errorf("component %d does not obey logger %q", c, row.name)
		}
		for prefix := range strings.FieldsSeq(row.kafka) {
			if !strings.Contains(kafkaLoggerNames, "\n"+prefix) {
				t.Errorf("%s: Kafka has no logger %s", row.name, prefix)
			}
		}
	}
}

func TestKafkasLoggersControl(t *testing.T) {
	f := func(logger string, want ...Component) {
		t.Helper()
		l := NewLoggers(slog.LevelInfo)
		l.SetLevel(logger, "DEBUG")
		for c := range numComponents {
			if got := enabled(l, c, slog.LevelDebug); got != slices.Contains(want, c) {
				t.Errorf("%s=DEBUG: component %d (%s) logs at DEBUG: %v", logger, c, components[c].name, got)
			}
		}
	}
	f("kafka.server.ReplicaFetcherManager", Fetchers)
	f("org.apache.kafka.coordinator.group.GroupCoordinatorService", Groups, GroupShards)
	f("kafka.coordinator.transaction.TransactionCoordinator", Transactions, TransactionShards)
	f("org.apache.kafka.coordinator.share.ShareCoordinatorService", ShareShards)
	f("org.apache.kafka.coordinator.common.runtime.CoordinatorRuntime", GroupShards, TransactionShards, ShareShards)
	f("org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager", DeadLetters)
	f("org.apache.kafka.common.metrics.Metrics", HTTP)
	f("kafka.authorizer.logger", Audit)
	f("state.change.logger", Node, replicas)
	f("kafka.server.BrokerServer", Node)
}

// TestLoggerLevels sets and removes levels, and checks the resulting level of each component.
func TestLoggerLevels(t *testing.T) {
	l := NewLoggers(slog.LevelInfo)
	says := func(want string) {
		t.Helper()
		var got []string
		for _, c := range []Component{Server, Quorum, Node, CLI} {
			for _, level := range []slog.Level{levelTrace, slog.LevelDebug, slog.LevelInfo, slog.LevelWarn, slog.LevelError, levelFatal} {
				if enabled(l, c, level) {
					got = append(got, strings.TrimPrefix(components[c].name, "highwater.")+":"+levelName(level))
					break
				}
			}
		}
		if s := strings.Join(got, " "); s != want {
			t.Errorf("got  %s\nwant %s", s, want)
		}
	}
	is := func(logger, want string) {
		t.Helper()
		if got := l.Levels()[logger]; got != want {
			t.Errorf("%s is %s, want %s", logger, got, want)
		}
	}
	says("server:INFO raftloop:INFO node:INFO cli:INFO")
	l.SetLevel("root", "WARN")
	says("server:WARN raftloop:WARN node:WARN cli:WARN")
	is("kafka.network.Processor", "WARN")
	l.SetLevel("kafka.network.Processor", "DEBUG")
	says("server:DEBUG raftloop:WARN node:WARN cli:WARN")
	is("kafka.network.Processor", "DEBUG")
	is("kafka.network.SocketServer", "WARN")
	l.SetLevel("kafka.network.SocketServer", "ERROR") // a component's most verbose logger applies
	says("server:DEBUG raftloop:WARN node:WARN cli:WARN")
	l.SetLevel("kafka.network.Processor", "")
	says("server:ERROR raftloop:WARN node:WARN cli:WARN")
	l.SetLevel("highwater.server", "TRACE")
	says("server:TRACE raftloop:WARN node:WARN cli:WARN")
	l.SetLevel("org.apache.kafka.raft", "FATAL") // the parent of the loggers of its classes
	says("server:TRACE raftloop:FATAL node:WARN cli:WARN")
	is("org.apache.kafka.raft.KafkaRaftClient", "FATAL")
	l.SetLevel("highwater.server", "")
	l.SetLevel("kafka.network.SocketServer", "")
	l.SetLevel("root", "") // has no effect, because root always has a level
	l.SetLevel("root", "LOUD")
	says("server:WARN raftloop:FATAL node:WARN cli:WARN")
	l.SetLevel("kafka", "DEBUG")
	l.SetLevel("org.apache.kafka.raft", "")
	says("server:DEBUG raftloop:WARN node:DEBUG cli:WARN")
}

// TestLoggersConcurrently changes levels while other goroutines log.
func TestLoggersConcurrently(t *testing.T) {
	l := NewLoggers(slog.LevelInfo)
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for i := range 200 {
				l.SetLevel("highwater.node", []string{"DEBUG", "", "ERROR"}[i%3])
				enabled(l, Node, slog.LevelInfo)
				l.Levels()
			}
		})
	}
	wg.Wait()
}
