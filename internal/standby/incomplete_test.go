package standby

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/metadata/undelete"
)

// commit stores the state and the lists of a command, as the controller would.
func commit(t *testing.T, v *View, c *Command) {
	t.Helper()
	if c == nil {
		t.Fatal("there is no command")
	}
	d := metadata.NewDelta(v.Image)
	for _, r := range c.State.WriteValues(v.Image, c.Lists()) {
		metadatatest.Replay(t, d, r)
	}
	v.Image, _ = d.Apply()
	v.State = pair.Of(v.Image)
}

// hear lets a standby see a source with its own topics, and some more.
func hear(v *View, more ...describe.Topic) {
	v.LastCatalog = CatalogOf(v.Image, nil)
	v.LastCatalog.Topics = append(v.LastCatalog.Topics, more...)
	v.Peer = &Answer{Catalog: v.LastCatalog, State: pair.State{Role: pair.Primary}}
}

// forget is a restart after the loss of the source.
func forget(v *View) { v.Peer, v.LastCatalog = nil, nil }

func planOfPromotion(v *View) (*Plan, *Command) {
	MarkIncomplete(v.Image, v.Reports)
	return Decide(v, Order{Verb: Promote}, kafka.UUID{})
}

func TestCopyThatBeginsAgain(t *testing.T) {
	v := lostSource(t)
	f := func(unfilled bool, complete int64, needsForce bool) {
		t.Helper()
		v.Reports[0].BeganEmpty, v.Reports[0].CatchingUp, v.Reports[0].CaughtUpAt = false, unfilled, complete
		if p, c := planOfPromotion(v); (c == nil) != needsForce || strings.Contains(fmt.Sprint(p.Risks), "orders-0") != needsForce {
			t.Errorf("the plan is %v", p)
		}
	}
	f(true, noon, false) // a new leader
	v.Reports[0].BeganEmpty = true
	MarkIncomplete(v.Image, v.Reports)
	commit(t, v, noteIncomplete(v))
	f(true, noon, true)
	f(true, noon+1, true)
	f(false, noon, true)
	f(false, noon+1, false)
	v.StateAge = time.Second
	commit(t, v, noteIncomplete(v))
	if v.State.Lists[IncompleteList].Count > 0 {
		t.Error("the list stays")
	}
}

func TestAbsentTopicIsNotedUnlessItIsNew(t *testing.T) {
	for epoch, needsForce := range []bool{false, true} {
		v := lostSource(t)
		hear(v, describe.Topic{ID: metadatatest.TopicID(2), Name: "back", Leaders: []describe.Leader{{Epoch: kafka.LeaderEpoch(epoch)}}})
		if c := Next(v); (c.Incomplete != nil) != needsForce {
			t.Fatalf("in epoch %d, the first command is %+v", epoch, c)
		} else if needsForce {
			commit(t, v, c)
		}
		forget(v)
		if p, c := planOfPromotion(v); (c == nil) != needsForce {
			t.Errorf("in epoch %d, the plan is %v", epoch, p)
		}
	}
}

func TestTieredTopicIsNamedAfterRestart(t *testing.T) {
	v := lostSource(t)
	hear(v, describe.Topic{ID: metadatatest.TopicID(2), Name: "clicks", Tiered: true, Leaders: make([]describe.Leader, 1)})
	commit(t, v, Next(v))
	forget(v)
	p, c := planOfPromotion(v)
	if notes := fmt.Sprint(p.Notes); !strings.Contains(notes, "can't be copied: clicks") {
		t.Errorf("the plan has %s", notes)
	}
	commit(t, v, c)
	v.Failures = Failures{}
	if doubts := fmt.Sprint(Next(v).Cut.Doubts); !strings.Contains(doubts, "Tiered topics are not copied: clicks") {
		t.Errorf("the receipt has %s", doubts)
	}
}

func TestEmptiedLogIsNoticedBeforeItsFirstMinute(t *testing.T) {
	v := lostSource(t)
	v.Reports[0].EndOffset, v.Reports[0].SourceHighWatermark, v.StateAge = 200, kafka.NoOffset, time.Second
	commit(t, v, noteFirstRecords(v))
	for end, needsForce := range []bool{true, false} {
		v.Reports[0].EndOffset, v.Reports[0].SourceHighWatermark, v.Reports[0].LostRecords = kafka.Offset(end), kafka.NoOffset, false
		if p, c := planOfPromotion(v); (c == nil) != needsForce {
			t.Errorf("with the end %d, the plan is %v", end, p)
		}
	}
}

func TestRevivalWaitsForTheOnlyCopy(t *testing.T) {
	entry := undelete.Topic{ID: metadatatest.TopicID(1), Name: "orders", Epoch: 5}
	layout := undelete.Layout{Partitions: []undelete.Partition{{Replicas: []kafka.BrokerID{1, 2}, InSync: []kafka.BrokerID{1, 2}}}}
	d := metadatatest.NewDelta(t)
	for _, r := range entry.Write(layout) {
		metadatatest.Replay(t, d, r)
	}
	img, _ := d.Apply()
	f := func(answered []kafka.BrokerID, copies []undelete.Copy, wait string) {
		t.Helper()
		v := &View{Image: img, State: pair.State{Role: pair.Standby, CopiedMetadataOffset: 1}}
		v.Peer = &Answer{Catalog: CatalogOf(imageOf(t, orders("a", "b")...), nil), State: pair.State{Role: pair.Primary}, MinMetadataOffset: 1}
		v.State.SourceDefaults, v.KeptTopics = v.Peer.Catalog.Defaults, []undelete.Found{{Topic: entry, Layout: layout, Answered: answered, Copies: copies}}
		c, problems := followCatalog(v), fmt.Sprint(v.describeRevivals())
		if revives := c != nil && len(c.Revivals) == 1; revives != (wait == "") || !strings.Contains(problems, wait) {
			t.Errorf("the command is %+v, and the problems are %s", c, problems)
		}
	}
	onFirst := []undelete.Copy{{Broker: 1, Deletion: 5, End: 200, Intact: true}}
	f([]kafka.BrokerID{1}, onFirst, "")
	f([]kafka.BrokerID{1, 2}, nil, "")
	f([]kafka.BrokerID{1}, nil, "brokers [2]")
}
