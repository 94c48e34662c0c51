package zktree

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/zookeeper/znode"
	"github.com/highwater/highwater/internal/zookeeper/znode/znodetest"
)

const recordedSecret = "abcdefghijklmnop"

// passwords takes pairs of a key without its prefix and a value.
func passwords(t testing.TB, settings ...string) *Passwords {
	t.Helper()
	properties := map[string]string{"password.encoder.secret": recordedSecret}
	for pair := range slices.Chunk(settings, 2) {
		properties["password.encoder."+pair[0]] = pair[1]
	}
	p, err := PasswordsOf(properties)
	if err != nil {
		t.Fatal(err)
	}
	p.Random = func(b []byte) { b[0]++ }
	return p
}

// recordedLog calls each for the records that Kafka's controllers wrote.
func recordedLog(t testing.TB, each func(metadata.Provenance, schema.Record)) {
	t.Helper()
	for rest := fixture.Read(t, "zk/metadata.log.gz"); len(rest) > 0; {
		batch, after, err := record.Next(rest)
		rest = after
		if err != nil {
			t.Fatal(err)
		}
		if batch.Control() {
			continue
		}
		for r, err := range batch.All() {
			if err != nil {
				t.Fatal(err)
			}
			message, _, err := schema.ReadFramed(schema.LogMetadata, r.Value)
			if err != nil {
				t.Fatal(err)
			}
			each(metadata.Provenance{Offset: r.Offset, Epoch: batch.PartitionLeaderEpoch()}, message)
		}
	}
}

func parse(t testing.TB, tree znode.Tree, settings ...string) *Contents {
	t.Helper()
	return Parse(znodetest.New(tree).Read(Patterns...), passwords(t, settings...))
}

// TestRecordsAreKafkas compares the records for a tree with those of Kafka's own copy. Partitions
// and producer ids had changed again before the tree was recorded, so TestMirrorOfKafka has those.
func TestRecordsAreKafkas(t *testing.T) {
	aclID := regexp.MustCompile(`"id":"[^"]*"`)
	add := func(to *[]string, r schema.Record) {
		switch r.(type) {
		case *schema.TopicRecord, *schema.ConfigRecord, *schema.ClientQuotaRecord, *schema.UserScramCredentialRecord,
			*schema.AccessControlEntryRecord, *schema.DelegationTokenRecord:
			*to = append(*to, aclID.ReplaceAllString(string(schema.AppendTypedJSON(nil, r, 0)), ""))
		}
	}
	var got, want []string
	copied := false
	recordedLog(t, func(_ metadata.Provenance, r schema.Record) {
		if s, ok := r.(*schema.ZkMigrationStateRecord); ok && metadata.ZkMigration(s.ZkMigrationState) == metadata.Migrating {
			copied = true
		} else if !copied {
			add(&want, r)
		}
	})
	c := parse(t, znodetest.Recorded(t, "2-dual"))
	for _, r := range c.Records {
		add(&got, r)
	}
	slices.Sort(got)
	slices.Sort(want)
	if len(c.Problems) > 0 || len(want) < 50 || !slices.Equal(got, want) {
		t.Errorf("problems %v, got\n%s\nwant\n%s", c.Problems, strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestProblems(t *testing.T) {
	f := func(path, data, want string) {
		t.Helper()
		tree := znodetest.Recorded(t, "0-zk")
		tree[path] = znode.Node{Data: []byte(data)}
		if c := parse(t, tree); len(c.Problems) != 1 || !strings.Contains(c.Problems[0].Error(), path) || !strings.Contains(c.Problems[0].Error(), want) {
			t.Errorf("%s: %v, want one that says %q", path, c.Problems, want)
		}
	}
	const id = `"topic_id":"AAAAAAAAAAAAAAAAAAAAAg"`
	f("/brokers/topics/x", `{"partitions":{"0":[1]}}`, "topic_id")
	f("/brokers/topics/x", `{"partitions":{"0":[1]},"topic_id":"aznT-ozmRjWBgEy5_QxDhQ"}`, "orders has the same")
	f("/brokers/topics/x", `{"partitions":{"0":[1],"2":[1]},`+id+`}`, "partition 1")
	f("/brokers/topics/x", `{`+id+`}`, "no partitions")
	f("/brokers/topics/x y", `{"partitions":{"0":[1]},`+id+`}`, "x y")
	f("/brokers/topics/x", ``, "JSON")
	f("/brokers/topics/single/partitions/0/state", `{"leader":9,"isr":[9]}`, "leader 9")
	f("/config/topics/single", `{"config":{"a":1}}`, "damaged")
	f("/config/topics/single", `{"config":{"leader.replication.throttled.replicas":"`+strings.Repeat("0:1,", 9000)+`"}}`, "leader.replication.throttled.replicas")
	f("/kafka-acl/Topic/t", `{"acls":[{"principal":"User:`+strings.Repeat("a", 40000)+`","permissionType":"Deny","operation":"Read","host":"*"}]}`, "too long")
	f("/config/brokers/1", `{"config":{"ssl.key.password":"plain"}}`, "decrypt ssl.key.password")
	f("/config/users/u", `{"config":{"SCRAM-SHA-256":"salt=AA=="}}`, "SCRAM-SHA-256")
	f("/config/clients/c", `{"config":{"producer_byte_rate":"fast"}}`, "not a number")
	f("/config/ips/%zz", `{}`, "escape")
	f("/kafka-acl/Topic/t", `{"acls":[{"principal":"User:a","permissionType":"Deny","operation":"Peek","host":"*"}]}`, "Peek")
	f("/delegation_token/tokens/t", `{"tokenId":"t","owner":"alice"}`, "principal")
	f("/latest_producer_id_block", `{"block_end":"x"}`, "json")
}

func TestACLsHaveUniqueIDs(t *testing.T) {
	var entries []string
	for i := range 11 {
		entries = append(entries, fmt.Sprintf(`{"principal":"User:%d","permissionType":"Allow","operation":"Read","host":"*"}`, i))
	}
	node := znode.Node{Data: []byte(`{"acls":[` + strings.Join(entries, ",") + `]}`)}
	if c := parse(t, znode.Tree{"/kafka-acl/Topic/app-1": node, "/kafka-acl/Topic/app-11": node}); len(c.Records) != 22 {
		t.Errorf("%d records, and the problems %v", len(c.Records), c.Problems)
	}
}

func TestUnfinishedWork(t *testing.T) {
	tree := znodetest.Recorded(t, "0-zk")
	tree["/admin/delete_topics/orders"] = znode.Node{}
	tree["/brokers/topics/x"] = znode.Node{Data: []byte(`{"topic_id":"AAAAAAAAAAAAAAAAAAAAAg","partitions":{"0":[7,1]},"adding_replicas":{"0":[7]}}`)}
	c := parse(t, tree)
	if c.Image.Topic("orders") != nil || !slices.Equal(c.Deleting, []string{"orders"}) || len(c.Problems) > 0 {
		t.Errorf("deleting %v, problems %v", c.Deleting, c.Problems)
	}
	p, _ := c.Image.Topic("x").Partition(0)
	if p.Leader != 7 || len(p.ISR) != 2 || !slices.Equal(p.Adding, []kafka.BrokerID{7}) {
		t.Errorf("a partition without a state: %+v", p)
	}
	if got := c.Replicas()[7]; !slices.Equal(got, []kafka.TopicPartition{{Topic: "x"}}) {
		t.Errorf("broker 7 has %v", got)
	}
}

func FuzzParse(f *testing.F) {
	tree, p := znodetest.New(znodetest.Recorded(f, "3-dual-changes")).Read(Patterns...), passwords(f, "secret", "")
	paths := []string{"/brokers/topics/single", "/brokers/topics/single/partitions/0/state", "/config/brokers/1", "/config/users/alice",
		"/kafka-acl/Topic/orders", "/latest_producer_id_block", "/migration", "/controller", "/brokers/ids/1", tree.Match(tokensDir + "*")[0]}
	for i, path := range paths {
		f.Add(uint8(i), tree[path].Data)
	}
	f.Fuzz(func(t *testing.T, i uint8, data []byte) {
		path := paths[int(i)%len(paths)]
		defer func(old znode.Node) { tree[path] = old }(tree[path])
		tree[path] = znode.Node{Data: data}
		_, _ = ParseControl(tree)
		for _, r := range Parse(tree, p).Records {
			if _, err := schema.AppendFrame(nil, r, 0); err != nil {
				t.Errorf("the controller could not write %v: %v", r, err)
			}
		}
	})
}
