package standby

import (
	"fmt"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/metadata/pair"
)

// weightOf returns what a plan makes of the partition orders-0.
func weightOf(v *View, verb string) weight {
	switch p, _ := Decide(v, Order{Verb: verb}, kafka.UUID{}); {
	case strings.Contains(fmt.Sprint(p.Obstacles), "orders-0"):
		return blocking
	case strings.Contains(fmt.Sprint(p.Risks), "orders-0"):
		return risky
	}
	return harmless
}

func TestCommandsShareTheVerdict(t *testing.T) {
	// The standby has three brokers.
	f := func(r Report, replicas []int32, sourceFactor int, alerts bool, forSwitch, forPromotion weight) {
		t.Helper()
		d := metadatatest.NewDelta(t)
		metadatatest.Replay(t, d, metadatatest.Topic(1, "orders"), metadatatest.Partition(1, 0, replicas...))
		img, _ := d.Apply()
		source := &Answer{Catalog: CatalogOf(img, nil), State: pair.State{Role: pair.Primary}}
		source.Catalog.Topics[0].Factor, r.TopicID = sourceFactor, metadatatest.TopicID(1)
		v := &View{Image: img, State: pair.State{Version: 1, Role: pair.Standby}, Peer: source, Reports: []Report{r}}
		if findings := Describe(v).Findings(); strings.Contains(fmt.Sprint(findings), "orders-0") != alerts {
			t.Errorf("the status has %q", findings)
		}
		if s, p := weightOf(v, Switch), weightOf(v, Promote); s != forSwitch || p != forPromotion {
			t.Errorf("the weights are %d and %d; want %d and %d", s, p, forSwitch, forPromotion)
		}
	}
	three := []int32{1, 2, 3}
	f(Report{}, three, 3, false, harmless, harmless)
	f(Report{LeaderEpoch: kafka.NoLeaderEpoch}, three, 3, true, blocking, risky)
	f(Report{Fork: pair.Fork{Damaged: true}, Problem: "the source is gone"}, three, 3, true, blocking, risky)
	f(Report{LostRecords: true}, three, 3, true, blocking, risky)
	f(Report{Problem: "the disk is full"}, three, 3, true, blocking, harmless)
	f(Report{BelowMinISR: true}, three, 3, true, blocking, harmless)
	f(Report{StartsLater: true}, three, 3, false, risky, harmless)
	f(Report{}, three[:1], 3, true, risky, harmless)
	f(Report{}, three, 5, false, harmless, harmless)
}

func TestFollowRefusesTheSameClusterID(t *testing.T) {
	v := &View{ClusterID: "same", Image: metadata.Empty(), Peer: &Answer{ClusterID: "same", Catalog: new(describe.Catalog)}}
	if p, c := Decide(v, Order{Verb: Follow, Force: true}, kafka.UUID{}); c != nil || !strings.Contains(fmt.Sprint(p.Obstacles), "cluster id same") {
		t.Errorf("plan %+v", p)
	}
}

func TestTakeOver(t *testing.T) {
	d := metadatatest.NewDelta(t)
	metadatatest.Replay(t, d, metadatatest.Topic(1, "orders"), metadatatest.Partition(1, 0, 1))
	img, _ := d.Apply()
	const ownEnd = 10
	f := func(s pair.State, sourceEnd kafka.Offset, want bool) {
		t.Helper()
		id := kafka.TopicIDPartition{TopicID: metadatatest.TopicID(1)}
		own, source := Report{ISRCaughtUp: true}, Report{}
		own.TopicIDPartition, own.EndOffset, source.TopicIDPartition, source.EndOffset = id, ownEnd, id, sourceEnd
		v := &View{Image: img, State: s, Reports: []Report{own}, Peer: &Answer{Reports: []Report{source}}}
		if got := takeOver(v) != nil; got != want {
			t.Errorf("it takes over: %v", got)
		}
	}
	f(pair.State{ReadyEndOffsetSum: ownEnd}, pair.UnknownEnd, true)
	f(pair.State{ReadyEndOffsetSum: ownEnd + 1}, ownEnd+1, false)
	f(pair.State{ReadyEndOffsetSum: ownEnd + 1}, pair.UnknownEnd, false)
	f(pair.State{ReadyEndOffsetSum: ownEnd + 1}, ownEnd, true) // both have lost it
}

func TestDamagedCopyIsNotCalledFilling(t *testing.T) {
	v := &View{Image: metadata.Empty(), State: pair.State{Role: pair.Standby}, Reports: []Report{{Fork: pair.Fork{Damaged: true}}}}
	if loss := Describe(v).Loss(); !strings.Contains(loss, "damaged") {
		t.Error(loss)
	}
}

func TestEmptyCopyEqualsSourceWithOlderRecords(t *testing.T) {
	own := Report{Fork: pair.Fork{EndOffset: 5, LastEpoch: kafka.NoLeaderEpoch}, LogStartOffset: 5, FullyCommitted: true}
	if !equalsFrozen(own, Report{Fork: pair.Fork{EndOffset: 5, LastEpoch: 3}, FullyCommitted: true}) {
		t.Error("a forced switch would never end")
	}
}

func TestDamagedCopyIsEmptiedOnlyWithAllReplicas(t *testing.T) {
	f := func(dir kafka.DirectoryID, want bool) {
		t.Helper()
		d, p := metadatatest.NewDelta(t), metadatatest.Partition(1, 0, 1, 2)
		p.Directories = []kafka.UUID{metadatatest.Directory, dir}
		metadatatest.Replay(t, d, metadatatest.Topic(1, "orders"), p)
		img, _ := d.Apply()
		r := Report{NeedsNewCopy: true}
		r.TopicID = metadatatest.TopicID(1)
		c := tendCopies(&View{Image: img, State: pair.State{Role: pair.Standby}, Reports: []Report{r}})
		if got := c != nil && len(c.Rewinds) > 0; got != want {
			t.Errorf("with directory %v, it rewinds: %t", dir, got)
		}
	}
	f(metadatatest.Directory, true)
	f(extension.IncompleteDir(5), true)
	f(kafka.DirLost, true) // a replica on a new disk can't catch up before the rewind
	f(kafka.DirectoryID{0xfa, 0x11}, false)
}
