package standby

import (
	"bytes"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/schema"
)

// restoreCase begins as a restore between two clusters with authorizers, which has no objection.
type restoreCase struct {
	RestoreOrder
	operator string
	static   map[string]string
	records  []schema.Record
}

func decideRestore(t *testing.T, change func(*restoreCase)) (*View, RestoreDecision) {
	c := &restoreCase{operator: "User:admin", static: map[string]string{describe.AuthorizerKey: config.StandardAuthorizer}}
	c.Verb, c.Point = PrepareRestore, pair.Restore{PointID: "first", SourceClusterID: "east"}
	c.Catalog = *CatalogOf(metadata.Empty(), c.static)
	c.Catalog.Topics = []describe.Topic{{ID: kafka.TopicID{1}, Name: "orders", Leaders: make([]describe.Leader, 1)}}
	change(c)
	delta := metadata.NewDelta(metadata.Empty())
	for i, r := range c.records {
		if err := delta.Replay(metadata.Provenance{Offset: kafka.Offset(i)}, r); err != nil {
			t.Fatal(err)
		}
	}
	img, _ := delta.Apply()
	v := &View{Now: time.Unix(1, 0), ClusterID: "west", Image: img, State: pair.Of(img), StaticConfig: c.static}
	survey := SurveyOf(1, img, c.static)
	survey.Logins = []Login{{Principal: "User:broker"}}
	return v, DecideRestore(&RestoreView{View: v, Operator: Login{Principal: c.operator}, Surveys: []Survey{survey}}, &c.RestoreOrder)
}

func (c *restoreCase) has(r schema.Record) { c.records = append(c.records, r) }

func (c *restoreCase) hasBegun() {
	c.has(pair.State{Version: 1, Role: pair.Restoring, Restore: c.Point}.Record())
}

func (c *restoreCase) hasBrokers(n int32) {
	for id := range n {
		c.has(&schema.RegisterBrokerRecord{BrokerID: id + 1})
	}
}

func (c *restoreCase) letsRead(prefix string) {
	c.has(&schema.AccessControlEntryRecord{
		ID: kafka.UUID{1}, ResourceType: int8(kmsg.ACLResourceTypeTopic), ResourceName: prefix, PatternType: int8(kmsg.ACLResourcePatternTypePrefixed),
		Principal: "User:guest", Host: "*", Operation: int8(kmsg.ACLOperationRead), PermissionType: int8(kmsg.ACLPermissionTypeAllow),
	})
}

func (c *restoreCase) bothLenient() {
	c.static[describe.EveryoneKey], c.Catalog.Defaults[describe.EveryoneKey] = "true", "true"
}

func (c *restoreCase) closesClusterTo(superUsers string) {
	c.bothLenient()
	c.static[describe.SuperUsersKey] = superUsers
	c.Catalog.ACLs = []metadata.ACL{{
		ResourceType: int8(kmsg.ACLResourceTypeCluster), ResourceName: "kafka-cluster", PatternType: int8(kmsg.ACLResourcePatternTypeLiteral),
		Principal: "User:old", Host: "*", Operation: int8(kmsg.ACLOperationAll), Permission: int8(kmsg.ACLPermissionTypeAllow),
	}}
}

func TestRestoreRefusals(t *testing.T) {
	f := func(want string, change func(*restoreCase)) {
		t.Helper()
		_, d := decideRestore(t, change)
		if got := fmt.Sprint(d.Obstacles, d.Risks); (d.Command != nil) != (want == "") || !strings.Contains(got, want) {
			t.Errorf("got %s and the command %v, want %q", got, d.Command, want)
		}
	}
	f("", func(*restoreCase) {})
	f("has topics: own", func(c *restoreCase) { c.has(&schema.TopicRecord{Name: "own", TopicID: kafka.TopicID{2}}) })
	f("the original's cluster id", func(c *restoreCase) { c.Point.SourceClusterID = "west" })
	f("--feature share.version=1", func(c *restoreCase) { c.Catalog.Features["share.version"] = 1 })
	f("--replication-factor is 2", func(c *restoreCase) { c.ReplicationFactor = 2 })
	f("part of a pair", func(c *restoreCase) { c.has(pair.State{Role: pair.Primary}.Record()) })
	f("role has changed", func(c *restoreCase) { c.has(pair.State{Version: 7}.Record()) })
	f("format them again", func(c *restoreCase) { c.hasBegun(); c.Point.PointID = "second" })
	f("is not valid", func(c *restoreCase) { c.Catalog.Topics = append(c.Catalog.Topics, c.Catalog.Topics...) })

	f("have no authorizer", func(c *restoreCase) { clear(c.static) })
	f("have no authorizer", func(c *restoreCase) { clear(c.static); c.hasBegun() })
	f("", func(c *restoreCase) { clear(c.static); c.HadNoAuthorizer = true })
	f("", func(c *restoreCase) { clear(c.static); c.AllowWiderAccess = true })
	f("topics without ACLs", func(c *restoreCase) { c.static[describe.EveryoneKey] = "true" })
	f("topics without ACLs", func(c *restoreCase) { c.bothLenient(); c.Catalog.NoACLs = true })
	f("", (*restoreCase).bothLenient)
	f("READ on ord for User:guest", func(c *restoreCase) { c.letsRead("ord") })
	f("", func(c *restoreCase) { c.letsRead("other") })
	f("the authorizer com.example.Rules", func(c *restoreCase) { c.Catalog.Defaults[describe.AuthorizerKey] = "com.example.Rules" })

	f("super.users: User:eve.", func(c *restoreCase) { c.static[describe.SuperUsersKey] = "User:admin;User:broker;User:eve" })
	f("super.users: User:ANONYMOUS.", func(c *restoreCase) {
		c.static[describe.SuperUsersKey], c.operator = "User:ANONYMOUS", "User:ANONYMOUS"
	})
	f("", func(c *restoreCase) {
		c.static[describe.SuperUsersKey], c.Catalog.Settings[describe.SuperUsersKey] = "User:eve", "User:eve"
	})
	f("", func(c *restoreCase) { c.static[describe.SuperUsersKey], c.Catalog.Settings = "User:eve", nil })
	f("", func(c *restoreCase) { c.static[describe.SuperUsersKey] = "User:fenced"; c.hasBegun(); c.hasBrokers(2) })

	f("log in as: User:admin.", func(c *restoreCase) { c.closesClusterTo("User:broker") })
	f("log in as: User:broker.", func(c *restoreCase) { c.closesClusterTo("User:admin") })
	f("", func(c *restoreCase) { c.closesClusterTo("User:admin;User:broker") })
}

// TestRestoreMetadata expects the hold and the original's defaults. Tiering stays off, the quotas
// wait for the end, and the cluster keeps its own ACL.
func TestRestoreMetadata(t *testing.T) {
	v, d := decideRestore(t, func(c *restoreCase) {
		c.hasBegun()
		c.letsRead("other")
		c.static[policyKey], c.static["log.retention.minutes"] = "compact", "1"
		c.Catalog.Topics[0].Tiered = true
		c.Catalog.AddConfig(topicResource("orders"), describe.TieredKey, "true")
		c.Catalog.Quotas = []metadata.ClientQuota{{Values: []metadata.QuotaValue{{Key: "request_percentage", Value: 1}}}}
	})
	changes, got := Diff(v.Image, v.State, d.Command.Catalog), ""
	for _, r := range changes.Records {
		config := r.(*schema.ConfigRecord)
		got += fmt.Sprintf("%s=%s ", config.Name, *config.Value)
	}
	if want := holdKey + "=true log.cleanup.policy=delete log.retention.ms=604800000 "; got != want || len(changes.GrowTopics) != 1 {
		t.Errorf("got %q and the topics %v, want %q", got, changes.GrowTopics, want)
	}
}

func TestRestoreNotes(t *testing.T) {
	f := func(note, configs string, change func(*restoreCase)) {
		t.Helper()
		v, d := decideRestore(t, func(c *restoreCase) { c.hasBegun(); change(c) })
		got := ""
		for _, r := range Diff(v.Image, v.State, d.Command.Catalog).Records {
			config := r.(*schema.ConfigRecord)
			got += fmt.Sprintf("%s=%s ", config.Name, *config.Value)
		}
		if !strings.Contains(fmt.Sprint(d.Notes), note) || !strings.Contains(got, configs) {
			t.Errorf("got %q and the configs %q, want %q and %q", d.Notes, got, note, configs)
		}
	}
	f("Set their configs after the restore: orders.", "cleanup.policy=delete retention.bytes=-1 retention.ms=-1", func(*restoreCase) {})
	f(defaultCompactionLag+"=5", defaultCompactionLag+"=5", func(c *restoreCase) { c.Catalog.Defaults[defaultCompactionLag] = "5" })
	f("not restored: highwater.leader.racks=[a,b], min.insync.replicas=2.", safeguard.ProtectedTopicsKey+"=orders", func(c *restoreCase) {
		c.Catalog.AddConfig(describe.ClusterDefaults, safeguard.ProtectedTopicsKey, "orders")
		c.Catalog.AddConfig(describe.ClusterDefaults, safeguard.LeaderRacksKey, "a,b")
		c.Catalog.AddConfig(describe.ClusterDefaults, "min.insync.replicas", "2")
	})
	f("not restored: "+safeguard.KeepDeletedKey+"=5.", "", func(c *restoreCase) {
		c.Catalog.AddConfig(describe.ClusterDefaults, safeguard.KeepDeletedKey, "5")
		c.has(&schema.ConfigRecord{ResourceType: int8(metadata.ResourceBroker), Name: safeguard.KeepDeletedKey, Value: new("7")})
	})
	f("get 2 replicas", "", func(c *restoreCase) { c.hasBrokers(2); c.static["default.replication.factor"] = "3" })
	f("--replication-factor 2 doesn't apply", "", func(c *restoreCase) {
		c.has(metadatatest.Topic(1, "orders"))
		c.has(metadatatest.Partition(1, 0, 1))
		c.ReplicationFactor, c.Catalog.Topics[0].ID = 2, metadatatest.TopicID(1)
	})
}

func TestStandbyOfRestoredCluster(t *testing.T) {
	source := imageOf(t, pair.State{Restore: pair.Restore{PointID: "first", SourceClusterID: "east", FinishedAt: 5}}.Record())
	if p, c := follow(metadata.Empty(), source); c == nil || c.State.Restore != (pair.Restore{FinishedAt: 5}) {
		t.Errorf("got %v and the command %v", p, c)
	}
}

func TestAppendFormat(t *testing.T) {
	want := Append{Extent{kafka.TopicIDPartition{TopicID: kafka.TopicID{1}, Partition: 2}, 3, 4}, []byte("batches")}
	encoded := want.AppendTo(nil)
	if got, rest, err := NextAppend(encoded); err != nil || len(rest) > 0 || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, the rest %v, and %v", got, rest, err)
	}
	for n := range encoded {
		if _, _, err := NextAppend(encoded[:n]); err == nil {
			t.Errorf("%d bytes are accepted", n)
		}
	}
}

func FuzzNextAppend(f *testing.F) {
	f.Add(make([]byte, AppendOverhead))
	f.Fuzz(func(t *testing.T, b []byte) {
		if a, rest, err := NextAppend(b); err == nil && !bytes.Equal(append(a.AppendTo(nil), rest...), b) {
			t.Errorf("%v is encoded differently", a)
		}
	})
}
