package coordloop

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/metadata"
)

// A Loop should start a shard when the broker becomes the leader of its partition and end it when
// another broker takes over.
func TestLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		l := New(w.opts, 1, 2)
		w.updated = l.Update
		l.MetadataChanged(metadata.Empty(), new(metadata.Changes))
		try := func(what string, op Operation[*notes], text string) {
			t.Helper()
			a := new(reply)
			l.Do(0, op, a.done)
			synctest.Wait()
			if r, err := w.set.Lookup("__consumer_offsets", 0); err == nil {
				if leads, _ := r.Leads(); leads {
					w.replicate(r)
				}
			}
			synctest.Wait()
			want(t, what, a, text)
		}
		apply := func() {
			synctest.Wait()
			try("before the image", get("a"), "COORDINATOR_LOAD_IN_PROGRESS")
			l.MetadataChanged(metadata.Empty(), new(metadata.Changes))
			synctest.Wait()
		}
		try("no topic", get("a"), "NOT_COORDINATOR")
		w.create()
		apply()
		try("write", set(note("a", 1)), "0")
		try("read", get("a"), "1")
		w.lead(follower)
		synctest.Wait()
		try("another broker leads", get("a"), "NOT_COORDINATOR")
		w.lead(self)
		apply()
		try("leads again", get("a"), "1")
		if got := l.Led(); len(got) != 1 || got[0] != 0 {
			t.Errorf("the broker has the shards %v", got)
		}

		waits := new(reply)
		l.Do(0, set(note("a", 2)), waits.done)
		synctest.Wait()
		want(t, "not committed", waits, "waits")
		l.Stop()
		want(t, "stopped", waits, "NOT_COORDINATOR")
		try("after the stop", get("a"), "NOT_COORDINATOR")
	})
}

// A shard that must be reloaded responds to every pending request exactly once and then continues.
func TestReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.config.Log.MaxMessageBytes = 1000
		l := New(w.opts, 1, 2)
		defer l.Stop()
		w.updated = l.Update
		at := w.create()
		l.MetadataChanged(metadata.Empty(), new(metadata.Changes))
		synctest.Wait()
		waits, bad, after, later := new(reply), new(reply), new(reply), new(reply)
		l.Do(0, set(note("a", 1)), waits.done)
		queued := make(chan struct{}) // keeps the shard from failing before the next request is queued
		l.Do(0, func(*notes, time.Time, coordinator.Call) coordinator.Result {
			<-queued
			return coordinator.Result{Records: []coordinator.Record{note(strings.Repeat("x", 2000), 1)}, Write: coordinator.Applied{}}
		}, bad.done)
		l.Do(0, get("a"), after.done)
		close(queued)
		synctest.Wait()
		for what, a := range map[string]*reply{"before": waits, "the cause": bad, "after": after} {
			want(t, what, a, "NOT_COORDINATOR")
		}
		l.Do(0, get("a"), later.done)
		want(t, "while it loads", later, "COORDINATOR_LOAD_IN_PROGRESS")
		<-time.After(reloadBackoff.First) // uses the bubble's clock
		synctest.Wait()
		again := new(reply)
		l.Do(0, get("b"), again.done)
		synctest.Wait()
		w.replicate(at)
		synctest.Wait()
		want(t, "loaded again", again, "0")
	})
}

// A shard ends while it is waiting to be reloaded. Requests queued at that time should get exactly
// one response, even if more requests have arrived since.
func TestEndDuringReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.config.Log.MaxMessageBytes = 1000
		l := New(w.opts, 1, 2)
		w.updated = l.Update
		w.create()
		l.MetadataChanged(metadata.Empty(), new(metadata.Changes))
		synctest.Wait()
		queued := make(chan struct{}) // keeps the shard from failing before the next request is queued
		bad := func(*notes, time.Time, coordinator.Call) coordinator.Result {
			<-queued
			for range 20 { // more than the initial capacity of the queue
				l.Do(0, get("a"), new(reply).done)
			}
			return coordinator.Result{Records: []coordinator.Record{note(strings.Repeat("x", 2000), 1)}, Write: coordinator.Applied{}}
		}
		l.Do(0, bad, new(reply).done)
		after := new(reply)
		l.Do(0, get("a"), after.done)
		close(queued)
		synctest.Wait()
		l.Stop()
		want(t, "after the cause", after, "NOT_COORDINATOR")
	})
}

// A shard that can't read its log should retry until it succeeds.
func TestUnreadableLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		l := New(w.opts, 1, 2)
		defer l.Stop()
		w.updated = l.Update
		at := w.create()
		ask := func(op Operation[*notes]) *reply {
			a := new(reply)
			l.Do(0, op, a.done)
			synctest.Wait()
			w.replicate(at)
			synctest.Wait()
			return a
		}
		l.MetadataChanged(metadata.Empty(), new(metadata.Changes))
		synctest.Wait()
		want(t, "write", ask(set(note("a", 1))), "0")
		w.lead(follower)
		synctest.Wait()

		// This bit is part of the only record's length.
		file := at.Log().Path() + "/00000000000000000000.log"
		if err := w.fsys.FlipBit(file, 8*61+3); err != nil {
			t.Fatal(err)
		}
		w.lead(self)
		l.MetadataChanged(metadata.Empty(), new(metadata.Changes))
		for range 3 {
			<-time.After(time.Minute) // uses the bubble's clock
			synctest.Wait()
			want(t, "damaged", ask(get("a")), "COORDINATOR_LOAD_IN_PROGRESS")
			if len(l.Led()) > 0 {
				t.Error("the damaged shard would fail the lists of all shards")
			}
		}
		if err := w.fsys.FlipBit(file, 8*61+3); err != nil {
			t.Fatal(err)
		}
		<-time.After(reloadBackoff.Max)
		synctest.Wait()
		want(t, "whole again", ask(get("a")), "1")
		if len(l.Led()) != 1 {
			t.Error("the repaired shard is missing from lists")
		}
	})
}
