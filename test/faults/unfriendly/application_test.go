//go:build integration

package unfriendly

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/testkit/wait"
)

// application is a topic with the clients that write and read it.
type application struct {
	name    string // also of its topic
	groups  []string
	clients []client
	idles   bool // it writes so rarely that nobody waits for its progress

	stop func() // ends the clients, and waits for them
}

// client is a part of an application.
type client interface {
	// run works until the context ends.
	run(ctx context.Context)
	// faults returns the bad things that can happen to the client, by name. They return at once.
	faults() map[string]func()
}

// newApplication creates the topic.
func (w *world) newApplication(name string, kind topicKind, groups ...string) *application {
	create := fmt.Sprintf("topics --create --if-not-exists --topic %s --partitions %d --config segment.ms=%d",
		name, partitions, max(*duration/60, 10*time.Second).Milliseconds())
	if kind.compacted {
		create += " --config cleanup.policy=compact --config min.cleanable.dirty.ratio=0.01"
	} else if w.s3 != nil {
		create += " --config remote.storage.enable=true --config local.retention.ms=1000"
	}
	w.primary().await(create)
	w.ledger.addTopic(name, kind, groups...)
	return &application{name: name, groups: groups}
}

// start runs the clients of applications, and waits until they work.
func (w *world) start(apps ...*application) {
	for _, a := range apps {
		ctx, cancel := context.WithCancel(w.t.Context())
		var running sync.WaitGroup
		for _, c := range a.clients {
			running.Go(func() { c.run(ctx) })
		}
		a.stop = func() { cancel(); running.Wait() }
		w.t.Cleanup(a.stop)
		w.apps = append(w.apps, a)
	}
	w.awaitProgress()
}

// retire ends applications when they have read and committed everything.
func (w *world) retire(apps ...*application) {
	defer w.silence()()
	for _, a := range apps {
		w.primary().checkTopic(a.name, a.groups)
		a.stop()
	}
	w.apps = slices.DeleteFunc(w.apps, func(a *application) bool { return slices.Contains(apps, a) })
}

// write runs one step of a writer, unless the test has silenced the writers.
func (w *world) write(step func()) {
	if w.quiet.TryRLock() {
		defer w.quiet.RUnlock()
		step()
	}
}

// silence waits until each writer has finished its step. They begin no other until resume.
func (w *world) silence() (resume func()) {
	silent := make(chan struct{}, 1)
	go func() {
		w.quiet.Lock()
		silent <- struct{}{}
	}()
	wait.Until(w.t, "the answers to all writers", func() bool { return len(silent) > 0 })
	return w.quiet.Unlock
}

// awaitProgress waits until each group has read a new record from each of its partitions.
func (w *world) awaitProgress() time.Duration {
	w.t.Helper()
	sent := map[string][partitions]int{}
	for _, a := range w.apps {
		if !a.idles {
			sent[a.name] = w.ledger.sent(a.name)
		}
	}
	return wait.For(w.t, "the progress of all clients", func() error {
		if err := w.checkHealth(); err != nil {
			return wait.Final(err)
		}
		for name, before := range sent {
			if err := w.ledger.checkProgress(name, before); err != nil {
				return err
			}
		}
		return nil
	})
}

// pass lets some time pass. It returns false if the context has ended.
func pass(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
