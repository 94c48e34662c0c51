package standby

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/metadata/pair"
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
	peer := &Answer{Catalog: CatalogOf(source, nil), State: pair.Of(source), Brokers: []Broker{{ID: 1}}}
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
	for _, topics := range [][]Topic{nil, {{ID: metadatatest.TopicID(1), Name: "orders"}}} {
		if d := Diff(own, pair.State{}, &Catalog{Kafka: true, NoACLs: true, NoQuotas: true, Topics: topics}); !d.Empty() {
			t.Errorf("changes %+v", d)
		}
	}
	if d := Diff(own, pair.State{}, &Catalog{Kafka: true, Gone: []kafka.TopicID{metadatatest.TopicID(1)}}); len(d.Remove) != 1 {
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
