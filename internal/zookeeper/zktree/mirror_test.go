package zktree

import (
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/zookeeper/znode"
	"github.com/highwater/highwater/internal/zookeeper/znode/znodetest"
)

// pair is a ZooKeeper and a metadata log.
type pair struct {
	*testing.T
	zk      *znodetest.Store
	log     *metadata.Delta
	control Control
	mirror  *Mirror
}

// newPair returns both sides right after the copy.
func newPair(t *testing.T) *pair {
	p := &pair{T: t, zk: znodetest.New(znodetest.Recorded(t, "2-dual"))}
	p.log = metadata.NewDelta(parse(t, p.zk.Tree()).Image)
	p.read()
	return p
}

func (p *pair) read(settings ...string) {
	p.Helper()
	var err error
	if p.control, err = ParseControl(p.zk.Read(ControlPatterns...)); err != nil {
		p.Fatal(err)
	}
	p.mirror = NewMirror(parse(p, p.zk.Tree(), settings...), passwords(p, settings...))
}

func (p *pair) commit(ops ...znode.Op) {
	p.Helper()
	if err := p.zk.Commit(ops); err != nil {
		p.Fatal(err)
	}
}

// write applies records to both sides, and returns the notifications for brokers.
func (p *pair) write(records ...schema.Record) (notifications []string) {
	p.Helper()
	metadatatest.Replay(p, p.log, records...)
	image, _ := p.log.Apply()
	for _, w := range p.mirror.Update(image, &p.control) {
		p.commit(append(p.control.Record(0, 0), w...)...)
		if last := w[len(w)-1]; last.Kind == znode.Append {
			notifications = append(notifications, parent(last.Path)+" "+string(last.Data))
		}
	}
	return notifications
}

// differences compares a new read with the log.
func (p *pair) differences(want ...string) {
	p.Helper()
	image, _ := p.log.Apply()
	if got := NewMirror(parse(p, p.zk.Tree()), passwords(p)).Differences(image); !slices.Equal(got, want) {
		p.Errorf("the differences are\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// comparable returns the nodes of a tree without what two controllers may write differently.
func comparable(tree znode.Tree) map[string]any {
	out := map[string]any{}
	for path, node := range znodetest.New(tree).Read(Patterns[len(ControlPatterns):]...) {
		var v map[string]any
		_ = json.Unmarshal(node.Data, &v)
		delete(v, "controller_epoch")
		config, isConfig := v["config"].(map[string]any)
		maps.DeleteFunc(config, func(key string, _ any) bool { return isPassword(key) })
		if acls, ok := v["acls"].([]any); ok {
			slices.SortFunc(acls, func(a, b any) int { return strings.Compare(encode(a), encode(b)) })
		}
		if path != producerPath && (!isConfig || len(config) > 0 || owner(path) != path) {
			out[path] = v
		}
	}
	return out
}

// TestMirrorOfKafka follows Kafka's log, record by record or all at once, and compares the result
// with the trees that Kafka's controllers wrote.
func TestMirrorOfKafka(t *testing.T) {
	for _, name := range []string{"3-dual-changes", "4-failover", "7-before-final"} {
		for _, stepwise := range []bool{true, false} {
			want := znodetest.Recorded(t, name)
			p, last := newPair(t), parseMigration(want).Offset
			p.log = metadata.NewDelta(metadata.Empty())
			first := p.control.Migration.Offset
			recordedLog(t, func(at metadata.Provenance, r schema.Record) {
				if at.Offset > last {
					return
				}
				if err := p.log.Replay(at, r); err != nil {
					t.Fatal(err)
				}
				if at.Offset == first {
					if writes := p.write(); len(writes) > 0 {
						t.Errorf("the same metadata caused %q", writes)
					}
				}
				if stepwise && at.Offset > first {
					p.write()
				}
			})
			p.write()
			p.differences()
			got, kafkas := comparable(p.zk.Tree()), comparable(want)
			for path := range maps.Keys(kafkas) {
				if ours, ok := got[path]; !ok || !reflect.DeepEqual(ours, kafkas[path]) {
					t.Errorf("%s: %s is %v, and Kafka's %v", name, path, ours, kafkas[path])
				}
				delete(got, path)
			}
			if len(got) > 0 {
				t.Errorf("%s: Kafka has no %v", name, got)
			}
		}
	}
}

func quota(kind, name, key string, value float64) *schema.ClientQuotaRecord {
	return &schema.ClientQuotaRecord{Entity: []schema.ClientQuotaRecordEntityData{{EntityType: kind, EntityName: &name}}, Key: key, Value: value, Remove: value < 0}
}

func setting(kind metadata.ResourceType, name, key, value string) schema.Record {
	return &schema.ConfigRecord{ResourceType: int8(kind), ResourceName: name, Name: key, Value: &value}
}

func TestNotifications(t *testing.T) {
	p := newPair(t)
	f := func(r schema.Record, want ...string) {
		t.Helper()
		if got := p.write(r); !slices.Equal(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
		p.differences()
	}
	config := func(path string) string { return `/config/changes {"version":2,"entity_path":"` + path + `"}` }
	f(setting(metadata.ResourceTopic, "single", "retention.ms", "1"), config("topics/single"))
	f(setting(metadata.ResourceBroker, "", "ssl.key.password", "hidden"), config("brokers/<default>"))
	if data := string(p.zk.Tree()["/config/brokers/<default>"].Data); strings.Contains(data, "hidden") {
		t.Errorf("ZooKeeper has %s", data)
	}
	f(quota("user", "a b~*", "request_percentage", 1), config("users/a%20b%7E%2A"))
	// Kafka's controller fails at these three.
	f(quota("client-id", "app1", "producer_byte_rate", -1), config("clients/app1"))
	f(setting(metadata.ResourceClientMetrics, "all", "interval.ms", "1000"))
	f(setting(metadata.ResourceGroup, "g", "consumer.session.timeout.ms", "50000"))

	acl := &schema.AccessControlEntryRecord{ID: kafka.UUID{1}, ResourceType: 5, ResourceName: "x", PatternType: 3, Principal: "User:a", Host: "*", Operation: 3, PermissionType: 3}
	f(acl, "/kafka-acl-changes TRANSACTIONAL_ID:x")
	f(&schema.RemoveAccessControlEntryRecord{ID: acl.ID}, "/kafka-acl-changes TRANSACTIONAL_ID:x")
	acl.PatternType = 4
	f(acl, `/kafka-acl-extended-changes {"version":1,"resourceType":"TRANSACTIONAL_ID","name":"x","patternType":"PREFIXED"}`)
	f(&schema.DelegationTokenRecord{TokenID: "t", Owner: "User:a", Requester: "User:b"}, "/delegation_token/token_changes t")
	f(&schema.RemoveDelegationTokenRecord{TokenID: "t"}, "/delegation_token/token_changes t")
}

func TestStatesCarryTheirEpochs(t *testing.T) {
	p := newPair(t)
	const path = "/brokers/topics/orders/partitions/0/state"
	f := func(version int32, records ...schema.Record) {
		t.Helper()
		p.write(records...)
		p.differences()
		if node := p.zk.Tree()[path]; node.Version != version || !strings.HasPrefix(string(node.Data), `{"controller_epoch":3,`) {
			t.Errorf("version %d, want %d: %s", node.Version, version, node.Data)
		}
	}
	id, before := p.log.Image().Topic("orders").ID, p.zk.Tree()[path].Version
	change := schema.NewPartitionChangeRecord()
	change.TopicID, change.PartitionID, change.Leader = id, 0, 1
	f(before+3, change, change, change)
	// The same name again, with fewer partitions.
	f(0, &schema.RemoveTopicRecord{TopicID: id}, metadatatest.Topic(1, "orders"), metadatatest.Partition(1, 0, 2))
	// A new controller finds a partition without its nodes, at which Kafka's fails.
	metadatatest.Replay(t, p.log, metadatatest.Partition(1, 1, 2))
	p.read()
	f(0)
}

func TestNothingIsRemovedOnAGuess(t *testing.T) {
	p := newPair(t)
	create := func(path, data string) { p.commit(znode.Op{Kind: znode.Create, Path: path, Data: []byte(data)}) }
	create("/brokers/topics/damaged", "{")
	create("/admin/delete_topics/single", "")
	create("/admin/delete_topics/orders", "")
	p.commit(p.control.Record(0, 0)...)
	create("/brokers/topics/newer", `{"topic_id":"AAAAAAAAAAAAAAAAAAAAAg","partitions":{"0":[1]}}`)
	create("/config/clients/newer", `{"config":{"producer_byte_rate":"1"}}`)
	p.read()
	p.write(&schema.RemoveTopicRecord{TopicID: p.log.Image().Topic("single").ID})
	p.differences("/brokers/topics/damaged is only in ZooKeeper", "/brokers/topics/newer is only in ZooKeeper",
		`/config/clients/newer differs: ZooKeeper has {"version":1,"config":{"producer_byte_rate":"1"}}, and the log has {"version":1,"config":{}}`)
	if got := slices.Sorted(maps.Keys(p.mirror.Skipped)); !slices.Equal(got, []string{"/brokers/topics/damaged", "/brokers/topics/newer", "/config/clients/newer"}) {
		t.Errorf("skipped %q", got)
	}
}

func TestWhatCannotBeWritten(t *testing.T) {
	p := newPair(t)
	before := p.zk.Tree()["/config/brokers/1"]
	p.read("secret", "wrong")
	p.write(setting(metadata.ResourceBroker, "1", "num.io.threads", "9"), quota("client-id", "..", "producer_byte_rate", 1))
	if after := p.zk.Tree()["/config/brokers/1"]; after.Version != before.Version || len(p.mirror.Skipped) != 2 {
		t.Errorf("version %d after %d, and skipped %v", after.Version, before.Version, p.mirror.Skipped)
	}
	p.differences("/config/brokers/1 differs", "/config/clients/.. is missing in ZooKeeper")
	p.write(quota("client-id", "..", "producer_byte_rate", -1))
	if len(p.mirror.Skipped) != 1 {
		t.Errorf("skipped %v", p.mirror.Skipped)
	}
}

// TestHalfWrittenRecreation stops after each write that replaces a topic. The old topic's higher
// leader epoch must never look like a change of the new one.
func TestHalfWrittenRecreation(t *testing.T) {
	p := newPair(t)
	old := p.log.Image().Topic("single").ID
	election := schema.NewPartitionChangeRecord()
	election.TopicID, election.PartitionID, election.Leader = old, 0, -1
	p.write(election)
	metadatatest.Replay(p, p.log, &schema.RemoveTopicRecord{TopicID: old}, metadatatest.Topic(9, "single"), metadatatest.Partition(9, 0, 1))
	image, _ := p.log.Apply()
	for _, w := range p.mirror.Update(image, &p.control) {
		p.commit(append(p.control.Record(-1, -1), w...)...)
		p.read()
		if p.mirror.Ahead(image, &p.control) != "" {
			t.Errorf("after %s %s: %s", w[0].Kind, w[0].Path, p.mirror.Ahead(image, &p.control))
		}
	}
	p.differences()
}

func TestNodeTooLargeForZooKeeper(t *testing.T) {
	for _, raised := range []bool{false, true} {
		p := newPair(t)
		if raised {
			p.commit(znode.Op{Kind: znode.Create, Path: "/config/clients/large", Data: []byte("{}" + strings.Repeat(" ", 1<<20))})
			p.read()
		}
		var records []schema.Record
		for i := range byte(40) {
			records = append(records, &schema.AccessControlEntryRecord{ID: kafka.UUID{1, i}, ResourceType: 2, ResourceName: "t", PatternType: 3,
				Principal: "User:" + strings.Repeat("a", 30000+int(i)), Host: "*", Operation: 3, PermissionType: 3})
		}
		p.write(records...)
		if _, written := p.zk.Tree()["/kafka-acl/Topic/t"]; written != raised || (p.mirror.Skipped["/kafka-acl/Topic/t"] == nil) != raised {
			t.Errorf("with a raised limit %v: written %v, skipped %v", raised, written, p.mirror.Skipped)
		}
	}
}

// Kafka's controller sets /migration neither with its claim, nor before the end of a batch.
func TestHalfWrittenTopicOfKafka(t *testing.T) {
	p := newPair(t)
	p.commit(znode.Op{Kind: znode.Set, Path: ControllerPath, Data: p.zk.Tree()[ControllerPath].Data, Version: znode.AnyVersion})
	metadatatest.Replay(p, p.log, metadatatest.Topic(9, "new"), metadatatest.Partition(9, 0, 1))
	image, _ := p.log.Apply()
	for _, w := range p.mirror.Update(image, &p.control) {
		p.commit(w...)
		p.read()
		p.control.Migration.Offset, p.control.Migration.Epoch = -1, -1
		if evidence := p.mirror.Ahead(image, &p.control); evidence != "" || !p.control.Interrupted() {
			t.Errorf("after %s %s: %q", w[0].Kind, w[0].Path, evidence)
		}
	}
}
