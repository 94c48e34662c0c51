package group

import (
	"errors"
	"testing"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/metadata/pair"
)

// TestPromotionRemovesMembers checks that each promotion does so once, and that no other load does.
func TestPromotionRemovesMembers(t *testing.T) {
	f := func(w *classicWorld, join func(), heartbeat func() error) {
		t.Helper()
		delta := w.withTopicT()
		for range 3 {
			join()
			w.Restart()
			if err := heartbeat(); err != nil {
				t.Fatalf("without a new promotion, the member gets %v", err)
			}
			w.LeaderEpoch += 100
			metadatatest.Replay(t, delta, pair.State{Promotion: pair.Promotion{FirstLeaderEpoch: w.LeaderEpoch}}.Record())
			w.SetImage(delta.Apply())
			w.Restart()
			if err := heartbeat(); !errors.Is(err, kerr.UnknownMemberID) || !w.Rebuild().groups["g"].empty() {
				t.Fatalf("after a promotion, the member gets %v, and the group is %s", err, w.Rebuild().groups["g"].state())
			}
		}
	}

	w := newClassicWorld(t)
	classic := w.member("g", "a")
	f(w, func() { classic.id = ""; steady(classic) }, func() error { return kerr.ForCode(classic.heartbeat()) })

	w = newClassicWorld(t)
	f(w, func() { _ = w.consumerBeats(0) }, func() error { return w.consumerBeats(w.Shard.consumerGroup("g").epoch) })

	topics := newTopicWorld(t)
	a, b := &thread{w: topics, id: "a"}, &thread{w: topics, id: "b"}
	f(topics.classicWorld, func() { _, _ = a.send(0, false), b.send(0, false) }, a.beat)
}
