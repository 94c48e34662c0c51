package standby

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/schema"
)

// imageOf returns a cluster without brokers.
func imageOf(t *testing.T, records ...schema.Record) *metadata.Image {
	d := metadata.NewDelta(metadata.Empty())
	metadatatest.Replay(t, d, records...)
	img, _ := d.Apply()
	return img
}

func orders(key, value string) []schema.Record {
	return []schema.Record{metadatatest.Topic(1, "orders"), metadatatest.Partition(1, 0, 1),
		&schema.ConfigRecord{ResourceType: int8(metadata.ResourceTopic), ResourceName: "orders", Name: key, Value: &value}}
}

func logins(password byte) []schema.Record {
	return []schema.Record{
		&schema.AccessControlEntryRecord{ID: kafka.UUID{password}, ResourceType: 2, ResourceName: "t", PatternType: 3, Principal: fmt.Sprint("User:", password), Host: "*", Operation: 3, PermissionType: 3},
		&schema.UserScramCredentialRecord{Name: "node", Mechanism: 1, StoredKey: []byte{password}, Iterations: 4096},
	}
}

func follow(own, source *metadata.Image) (*Plan, *Command) {
	peer := &Answer{Catalog: CatalogOf(source, nil), State: pair.Of(source), Brokers: []describe.Broker{{ID: 1}}}
	return Decide(&View{Image: own, Peer: peer}, Order{Verb: Follow, Force: true}, kafka.UUID{1})
}

func TestFollowRefuses(t *testing.T) {
	f := func(own, source *metadata.Image, want string) {
		t.Helper()
		if p, c := follow(own, source); c != nil || !strings.Contains(fmt.Sprint(p.Obstacles), want) {
			t.Errorf("the obstacles are %q; want %q", p.Obstacles, want)
		}
	}
	empty := metadata.Empty()
	kafkas, _ := metadatatest.NewDelta(t).Apply()
	f(imageOf(t, orders("a", "b")...), empty, "has topics: orders")
	f(empty, imageOf(t, orders("remote.storage.enable", " TRUE")...), "can't be copied: orders")
	f(empty, imageOf(t, &schema.FeatureLevelRecord{Name: "group.version", FeatureLevel: 1}), "group.version=1")
	f(empty, imageOf(t, pair.State{Role: pair.Primary}.Record()), "is in a pair")
	f(kafkas, empty, "the ids 1")
	f(kafkas, empty, "In this cluster, nodes [1 2 3]")
	f(empty, kafkas, "In the source, nodes [1 2 3]")

	var deleted []schema.Record
	for _, r := range (undelete.Topic{ID: metadatatest.TopicID(1), Name: "orders", Epoch: 5}).Write(undelete.Layout{Partitions: make([]undelete.Partition, 1)}) {
		deleted = append(deleted, r)
	}
	f(imageOf(t, deleted...), imageOf(t, orders("a", "b")...), "keeps deleted topics that the source may have too: orders")
	for _, r := range (&pair.State{FirstLeaderEpoch: 1}).WriteValues(metadata.Empty(), nil) { // after a detach
		deleted = append(deleted, r)
	}
	f(imageOf(t, deleted...), empty, "keeps deleted topics that the source may have too: orders")
}

func TestTopicBecomesTiered(t *testing.T) {
	s, c := pair.State{Role: pair.Standby}, CatalogOf(imageOf(t, orders("remote.storage.enable", "true")...), nil)
	for _, own := range []*metadata.Image{metadata.Empty(), imageOf(t, orders("a", "b")...)} {
		p, command := Decide(&View{Image: own, State: pair.State{Version: 1, Role: s.Role}, Peer: &Answer{Catalog: c, State: pair.State{Role: pair.Primary}}}, Order{Verb: Switch, Force: true}, kafka.UUID{})
		if d := Diff(own, s, c); !d.Empty() || command != nil || !strings.Contains(fmt.Sprint(p.Obstacles), "can't be copied: orders") {
			t.Errorf("changes %+v, plan %+v", d, p)
		}
	}
}

func TestMissingPermissionDeletesNothing(t *testing.T) {
	quota := &schema.ClientQuotaRecord{Entity: []schema.ClientQuotaRecordEntityData{{EntityType: "user"}}, Key: "producer_byte_rate", Value: 1}
	own := imageOf(t, append(slices.Concat(orders("retention.ms", "1"), logins(1)), quota)...)
	for _, topics := range [][]describe.Topic{nil, {{ID: metadatatest.TopicID(1), Name: "orders"}}} {
		if d := Diff(own, pair.State{}, &describe.Catalog{Kafka: true, NoACLs: true, NoQuotas: true, Topics: topics}); !d.Empty() {
			t.Errorf("changes %+v", d)
		}
	}
	if d := Diff(own, pair.State{}, &describe.Catalog{Kafka: true, Gone: []kafka.TopicID{metadatatest.TopicID(1)}}); len(d.RemoveTopics) != 1 {
		t.Error("a deleted topic stays")
	}
}

func TestOwnLoginsStay(t *testing.T) {
	own, source := imageOf(t, logins(1)...), imageOf(t, append(logins(2), pair.State{Version: 3}.Record())...)
	_, c := follow(own, source)
	if d := Diff(own, *c.State, CatalogOf(source, nil)); len(d.Records) != 1 || d.Records[0].(*schema.AccessControlEntryRecord).Principal != "User:2" {
		t.Errorf("changes %+v; want only the source's ACL", d.Records)
	}
}

func TestOwnCatalogueOfTiers(t *testing.T) {
	own := imageOf(t, metadatatest.Topic(1, kafka.RemoteLogMetadata), metadatatest.Partition(1, 0, 1))
	source := imageOf(t, metadatatest.Topic(2, kafka.RemoteLogMetadata), metadatatest.Partition(2, 0, 1))
	if p, c := follow(own, source); c == nil {
		t.Errorf("refused: %q", p.Obstacles)
	}
	for _, c := range []*describe.Catalog{CatalogOf(source, nil), {Kafka: true}, {Kafka: true, Gone: []kafka.TopicID{metadatatest.TopicID(1)}}} {
		if d := Diff(own, pair.State{}, c); !d.Empty() || mismatches(own, c) != nil {
			t.Errorf("changes %+v, problems %q", d, mismatches(own, c))
		}
	}
}

func TestInternalTopicsComeAlone(t *testing.T) {
	source := imageOf(t, append(orders("a", "b"), metadatatest.Topic(2, kafka.ConsumerOffsetsTopic), metadatatest.Partition(2, 0, 1))...)
	if d := Diff(metadata.Empty(), pair.State{}, CatalogOf(source, nil)).Internal(); len(d.GrowTopics) != 1 || len(d.Records) != 0 {
		t.Errorf("changes %+v", d)
	}
}

func TestHarmfulDefaults(t *testing.T) {
	f := func(own, source defaults, refused bool) {
		t.Helper()
		peer := &Answer{Catalog: CatalogOf(metadata.Empty(), source), State: pair.State{Role: pair.Primary}}
		v := &View{Image: metadata.Empty(), StaticConfig: own, State: pair.State{Version: 1, Role: pair.Standby}, Peer: peer}
		if p, c := Decide(v, Order{Verb: Switch}, kafka.UUID{}); (c == nil) != refused {
			t.Errorf("plan %+v", p)
		}
		v.Peer, v.State.SourceDefaults = nil, peer.Catalog.Defaults
		if p, c := Decide(v, Order{Verb: Promote}, kafka.UUID{}); (c == nil) != refused {
			t.Errorf("plan %+v", p)
		}
	}
	f(nil, nil, false)
	f(nil, defaults{"log.retention.ms": "604800000"}, false)
	f(nil, defaults{"log.retention.minutes": "1"}, false)
	f(nil, defaults{"log.retention.hours": "-1"}, true)
	f(defaults{"log.retention.bytes": "1000"}, nil, true)
	f(nil, defaults{policyKey: "compact"}, true)
	f(nil, defaults{describe.AuthorizerKey: "any"}, true)
}

func TestPromoteRefusesASourceThatAnswers(t *testing.T) {
	lost := errors.New("no response")
	for _, err := range []error{lost, AliveError{lost}, describe.ErrDenied, extension.ErrUnsupported} {
		v := &View{Image: metadata.Empty(), State: pair.State{Version: 1, Role: pair.Standby}, PeerError: err, LastCatalog: &describe.Catalog{Problems: []string{"not copied"}}}
		if p, c := Decide(v, Order{Verb: Promote}, kafka.UUID{}); (c != nil) != (err == lost) || !slices.Contains(p.Notes, "not copied") {
			t.Errorf("%v: plan %+v", err, p)
		}
	}
}

func TestFollowAgainRefusesAFormattedSource(t *testing.T) {
	for synced := range kafka.Offset(2) {
		v := &View{Image: metadata.Empty(), State: pair.State{Role: pair.Standby, Term: 1, CopiedMetadataOffset: synced}, Peer: &Answer{Catalog: new(describe.Catalog)}}
		if p, c := Decide(v, Order{Verb: Follow, Force: true}, kafka.UUID{}); (c == nil) != (synced > 0) {
			t.Errorf("plan %+v", p)
		}
	}
}

func TestCompactionFollowsTheSource(t *testing.T) {
	plain, compacted, s := imageOf(t, orders("a", "b")...), imageOf(t, orders("cleanup.policy", "compact")...), pair.State{Role: pair.Standby}
	if MayCompact(plain, s, "orders") || !MayCompact(compacted, s, "orders") || !MayCompact(plain, pair.State{}, "orders") {
		t.Error("a standby compacts by its own default")
	}
	var r Report
	r.TopicID = metadatatest.TopicID(1)
	for source, again := range map[*metadata.Image]bool{plain: true, compacted: false} {
		peer := &Answer{Catalog: CatalogOf(source, nil), State: pair.State{Role: pair.Primary}}
		_, c := Decide(&View{Image: compacted, State: pair.State{Version: 1, Role: pair.Fenced}, Peer: peer, Reports: []Report{r}}, Order{Verb: Rejoin}, kafka.UUID{})
		if (c.Rewinds[0] == restart(r)) != again {
			t.Errorf("rewinds %+v", c.Rewinds)
		}
	}
}

func TestCompactedRewindWaitsForAllReplicas(t *testing.T) {
	fork := pair.Fork{TopicIDPartition: kafka.TopicIDPartition{TopicID: metadatatest.TopicID(1)}, EndOffset: 5}
	var records []schema.Record
	for _, r := range new(pair.State).Write(metadata.Empty(), map[pair.List][]pair.Fork{pair.Rewinds: {fork}}) {
		records = append(records, r)
	}
	f := func(compacted, whole, ends bool) {
		t.Helper()
		r := Report{Fork: fork, Rewound: true, FullyCommitted: true, Compacted: compacted, FullISR: whole}
		if c := tendCopies(&View{Image: imageOf(t, records...), Reports: []Report{r}}); (c != nil) != ends {
			t.Errorf("got %+v", c)
		}
	}
	f(false, false, true)
	f(true, false, false)
	f(true, true, true)
}

func TestUnsettledForkIsUncertain(t *testing.T) {
	c := finishPromotion(&View{Image: imageOf(t), StateAge: settleLimit, Reports: []Report{{FullyCommitted: true}, {}}}, nil)
	if !c.Receipt[0].EndIsCertain() || c.Receipt[1].EndIsCertain() {
		t.Errorf("got %+v", c.Receipt)
	}
}

// The records may span batches, so the outdated retention must be held after each of them.
func TestHoldComesAndGoesWithTheConfigs(t *testing.T) {
	hold := &schema.ConfigRecord{ResourceType: int8(metadata.ResourceBroker), Name: holdKey, Value: new("true")}
	confirmed, outdated := orders("retention.ms", "-1"), append(orders("retention.ms", "1"), hold)
	own := slices.Clone(confirmed)
	f := func(source []schema.Record, want bool) {
		t.Helper()
		c := CatalogOf(imageOf(t, source...), nil)
		for _, r := range Diff(imageOf(t, own...), pair.State{}, c).Records {
			own = append(own, r)
			img := imageOf(t, own...)
			if ms, _ := img.ConfigValue(topicResource("orders"), "retention.ms"); ms == "1" && !CatalogOf(img, nil).Recovered {
				t.Error("the outdated retention is in force")
			}
		}
		img := imageOf(t, own...)
		if got, rest := CatalogOf(img, nil).Recovered, Diff(img, pair.State{}, c).Records; got != want || rest != nil {
			t.Errorf("the hold is %v, and %d changes remain", got, len(rest))
		}
	}
	f(outdated, true)
	f(confirmed, false)
	own = append(own, hold) // its own quorum was recovered
	f(confirmed, true)
	f(outdated, true) // as after a switch
	f(confirmed, false)
}

// Only the first changes after a rejoin keep topics for good, so they can't wait for the hold.
func TestRejoinDuringHold(t *testing.T) {
	for synced, want := range []int{1, 0} {
		if d := Diff(imageOf(t, orders("a", "b")...), pair.State{CopiedMetadataOffset: kafka.Offset(synced)}, &describe.Catalog{Recovered: true}); len(d.RemoveTopics) != want {
			t.Errorf("at offset %d, %d topics are removed", synced, len(d.RemoveTopics))
		}
	}
}

// BenchmarkDiffGone compares a standby with a Kafka cluster that has deleted 10,000 topics.
func BenchmarkDiffGone(b *testing.B) {
	d, c := metadata.NewDelta(metadata.Empty()), &describe.Catalog{Kafka: true}
	for i := range 10_000 {
		metadatatest.Replay(b, d, metadatatest.Topic(i, fmt.Sprint("t", i)))
		c.Gone = append(c.Gone, metadatatest.TopicID(i))
	}
	img, _ := d.Apply()
	b.ReportAllocs()
	for b.Loop() {
		Diff(img, pair.State{}, c)
	}
}

func TestDetachNamesItsPrice(t *testing.T) {
	for _, role := range []pair.Role{pair.Primary, pair.Standby} {
		p, _ := Decide(&View{Image: metadata.Empty(), State: pair.State{Version: 1, Role: role}}, Order{Verb: Detach}, kafka.UUID{})
		if notes := fmt.Sprint(p.Notes); !strings.Contains(notes, "for good") || !strings.Contains(notes, "tiered") {
			t.Errorf("the plan of a %s has the notes %s", role, notes)
		}
	}
}
