//go:build integration

package mirror

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var authorizer = []string{"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"}

// TestScenario repeats the steps and uses the files with which testdata/mirror was recorded from
// Java's MirrorMaker. Then it compares both clusters with the recordings.
func TestScenario(t *testing.T) {
	t.Parallel()
	for name, m := range map[string]mode{"default": atLeastOnce, "eos": exactlyOnce, "identity": atLeastOnce} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := "mirror/" + name + "/"
			b := bedOf(newCluster(t, "A", peer.Highwater, 1, authorizer...), newCluster(t, "B", peer.Highwater, 1, authorizer...), m)
			b.lines = slices.Concat([]string{string(fixture.Read(t, dir+"mm2.properties"))}, quick,
				[]string{"A.bootstrap.servers=" + b.a.Addrs()[0], "B.bootstrap.servers=" + b.b.Addrs()[0]})
			if m == exactlyOnce {
				b.lines = append(b.lines, "listeners=http://"+freeAddr(t))
			}
			prefix := "A."
			if name == "identity" {
				prefix = ""
			}
			mirror := playScenario(b, prefix)
			wait.For(t, "clusters like the recorded ones", func() error {
				return errors.Join(compareCluster(b.a, dir), compareCluster(b.b, dir), compareInternal(b.a, dir), compareInternal(b.b, dir))
			})
			must.Succeed(t, mirror.Stop())
			compareData(b.b, dir)
		})
	}
}

// playScenario returns the mirror, which is still running. prefix begins the names of the copies.
func playScenario(b *bed, prefix string) peer.Node {
	t, a := b.t, b.a
	a.createTopic("orders", 3, "retention.ms=86400000", "max.message.bytes=2000000")
	a.createTopic("table", 1, "cleanup.policy=compact", "segment.bytes=1048576")
	a.createTopic("txns", 1)
	a.createTopic("empty", 2)
	a.createTopic("not-mirrored.internal", 1)
	a.createTopic("excluded", 1)
	a.produce("orders", 120, "a")
	a.produce("table", 30, "t")
	a.produce("excluded", 10, "v")
	for _, txn := range []struct {
		id, end string
		n       int
	}{{"tx-1", "commit", 3}, {"tx-1", "abort", 4}, {"tx-1", "commit", 5}, {"tx-2", "commit", 2}} {
		var records []*kgo.Record
		for i := range txn.n {
			records = append(records, &kgo.Record{Topic: "txns", Key: fmt.Append(nil, txn.id, "-", i), Value: fmt.Append(nil, txn.end, " ", i)})
		}
		producer, err := a.NewClient(kgo.TransactionalID(txn.id))
		must.Succeed(t, err)
		err = transact(t.Context(), producer, txn.end == "commit", records...)
		producer.Close()
		must.Succeed(t, err)
	}
	a.mustCommit("group-1", "orders", 31, 19)
	a.mustCommit("group-2", "table", 30)
	a.mustCommit("group-3", "txns", 10)
	a.createACLs("TOPIC orders LITERAL: User:alice from * READ ALLOW", "TOPIC orders LITERAL: User:alice from * WRITE ALLOW",
		"TOPIC tab PREFIXED: User:bob from 10.0.0.1 READ DENY", "TOPIC orders LITERAL: User:carol from * ALL ALLOW",
		"GROUP group-1 LITERAL: User:alice from * READ ALLOW")
	b.b.createTopic("payments", 2)
	b.b.produce("payments", 40, "b")
	b.b.mustCommit("group-b", "payments", 19, 6)
	b.b.createACLs("TOPIC payments LITERAL: User:dora from * READ ALLOW")

	mirror := b.startMirror()
	links := map[string]*link{}
	for _, topic := range []string{"orders", "table", "txns"} {
		links[topic] = b.link(a, topic, b.b, prefix+topic)
	}
	if prefix != "" {
		links["payments"] = b.link(b.b, "payments", a, "B.payments")
	}
	for _, l := range links {
		l.awaitCopy()
	}
	b.b.awaitTopic(prefix+"empty", topicShape{Partitions: 2})
	b.b.awaitTopic(prefix+"orders", topicShape{3, map[string]string{"retention.ms": "86400000", "max.message.bytes": "2000000"}})
	b.b.awaitACL("TOPIC " + prefix + "orders LITERAL: User:carol from * READ ALLOW")
	links["orders"].verifyOffsets("group-1")

	a.produce("orders", 75, "c")
	a.mustCommit("group-1", "orders", 51, 75, 24)
	a.alterTopic("orders", "retention.ms=7200000")
	a.alterTopic("orders", "max.message.bytes")
	a.createACLs("TOPIC orders LITERAL: User:erik from * DESCRIBE ALLOW")
	_, err := a.admin.DeleteACLs(t.Context(), kadm.NewACLs().Topics("orders").ResourcePatternType(kadm.ACLPatternLiteral).
		Allow("User:carol").AllowHosts().Operations(kadm.OpAll))
	must.Succeed(t, err)
	a.growTopic("empty", 4)
	a.createTopic("late", 1)
	a.write(oddRecords("late")...)
	links["late"] = b.link(a, "late", b.b, prefix+"late")
	links["late"].awaitCopy()
	links["orders"].awaitCopy()
	b.b.awaitTopic(prefix+"empty", topicShape{Partitions: 4})
	b.b.awaitTopic(prefix+"orders", topicShape{3, map[string]string{"retention.ms": "7200000"}})

	must.Succeed(t, mirror.Kill())
	a.produce("orders", 33, "d")
	mirror = b.startMirror()
	for _, topic := range slices.Sorted(maps.Keys(links)) {
		links[topic].verify()
	}
	links["orders"].verifyOffsets("group-1")
	links["table"].verifyOffsets("group-2")
	return mirror
}

// oddRecords returns records with null and empty parts, repeated headers, and times out of order.
func oddRecords(topic string) []*kgo.Record {
	x, now := []byte("x"), time.Now()
	records := []*kgo.Record{
		{Key: x},
		{Value: x},
		{},
		{Key: []byte{}, Value: []byte{}},
		{Value: x, Headers: []kgo.RecordHeader{{Key: "h", Value: x}, {Key: "h"}, {Key: "", Value: []byte{}}, {Key: "highwater", Value: x}}},
		{Value: x, Timestamp: now.Add(-48 * time.Hour)},
		{Value: x, Timestamp: now.Add(10 * time.Minute)},
	}
	for _, r := range records {
		r.Topic = topic
	}
	return records
}

func (c *cluster) awaitTopic(name string, want topicShape) {
	c.t.Helper()
	wait.For(c.t, "the topic "+name, func() error {
		topics, err := c.topics()
		return errors.Join(err, differ(name, want, topics[name]))
	})
}

func (c *cluster) awaitACL(want string) {
	c.t.Helper()
	wait.For(c.t, want, func() error {
		acls, err := c.acls()
		if err == nil && !slices.Contains(acls, want) {
			return fmt.Errorf("the ACLs are %q", acls)
		}
		return err
	})
}

func differ(what string, want, got any) error {
	if diff := cmp.Diff(want, got, cmpopts.EquateEmpty()); diff != "" {
		return fmt.Errorf("%s (-want +got):\n%s", what, diff)
	}
	return nil
}

// compareCluster compares the topics, their configs, the ACLs and the groups with a recording.
func compareCluster(c *cluster, dir string) error {
	var java struct {
		Topics  map[string]struct{ Partitions []struct{} }
		Configs map[string]map[string]string
		ACLs    []string
		Groups  map[string]map[string]int64
	}
	fixture.JSON(c.t, dir+"snapshot-"+c.alias+".json.gz", &java)
	want := map[string]topicShape{}
	for name, topic := range java.Topics {
		if !strings.HasPrefix(name, "__") {
			want[name] = topicShape{len(topic.Partitions), java.Configs["2:"+name]}
		}
	}
	topics, topicsErr := c.topics()
	acls, aclsErr := c.acls()
	errs := []error{topicsErr, aclsErr, differ("topics of "+c.alias, want, topics), differ("ACLs of "+c.alias, slices.Sorted(slices.Values(java.ACLs)), acls)}
	for group, recorded := range java.Groups {
		offsets, err := c.admin.FetchOffsets(c.t.Context(), group)
		errs = append(errs, err)
		missing := maps.Clone(recorded)
		offsets.Each(func(o kadm.OffsetResponse) { delete(missing, fmt.Sprint(o.Topic, "-", o.Partition)) })
		if len(missing) > 0 {
			errs = append(errs, fmt.Errorf("%s on %s has no offsets for %v", group, c.alias, slices.Sorted(maps.Keys(missing))))
		}
	}
	return errors.Join(errs...)
}

// recorded returns the records of a recording, without the markers of transactions.
func recorded(t *testing.T, name string) (out []*kgo.Record) {
	t.Helper()
	type line struct {
		Topic, Kind      string
		Partition        int32
		Headers          map[string]string
		KeyHex, ValueHex string
	}
	for _, l := range fixture.Lines[line](t, name) {
		key, keyErr := hex.DecodeString(l.KeyHex)
		value, valueErr := hex.DecodeString(l.ValueHex)
		must.Succeed(t, errors.Join(keyErr, valueErr))
		r := &kgo.Record{Topic: l.Topic, Partition: l.Partition, Key: key, Value: value}
		for k, v := range l.Headers {
			r.Headers = append(r.Headers, kgo.RecordHeader{Key: k, Value: []byte(v)})
		}
		if l.Kind != "control record" {
			out = append(out, r)
		}
	}
	return out
}

// compareData compares the copied records with Java's, apart from times and doubles. Java also
// copies aborted records by default.
func compareData(c *cluster, dir string) {
	c.t.Helper()
	byTopic := func(records []*kgo.Record) map[string][]string {
		out := map[string][]string{}
		for _, r := range records {
			r.Timestamp = time.Time{}
			if !slices.Contains(out[r.Topic], content(r)) {
				out[r.Topic] = append(out[r.Topic], content(r))
			}
		}
		return out
	}
	wasAborted := func(r *kgo.Record) bool { return strings.HasPrefix(string(r.Value), "abort ") }
	for topic, want := range byTopic(slices.DeleteFunc(recorded(c.t, dir+"data-B.jsonl.gz"), wasAborted)) {
		must.Succeed(c.t, differ("records of "+topic, want, byTopic(c.mustRecords(topic))[topic]))
	}
}

// onlyJava matches the keys that Highwater doesn't write. They belong to Kafka Connect's way of
// handing out tasks, or hold positions that are always 0.
var onlyJava = regexp.MustCompile(`^(session-key|task-.*|tasks-fencing-.*|status-task-.*-[1-9]|\["Mirror(Checkpoint|Heartbeat)Connector".*)$`)

// compareInternal compares the mirror's own topics with a recording. Each of Java's keys must be
// there, in the same partition and with a value of the same format. Which other keys exist depends
// on timing, but each must be of a kind that Java writes too.
func compareInternal(c *cluster, dir string) error {
	place := func(r *kgo.Record) string {
		return fmt.Sprintf("%s-%d has the key %q with %s", r.Topic, r.Partition, r.Key, valueFormat(r))
	}
	kind := func(r *kgo.Record) string {
		return fmt.Sprintf("%s has %s with %s", r.Topic, keyFormat(r), valueFormat(r))
	}
	topics, kinds, problems := map[string]bool{}, map[string]bool{}, map[string]bool{}
	for _, r := range recorded(c.t, dir+"internal-"+c.alias+".jsonl.gz") {
		topics[r.Topic], kinds[kind(r)] = true, true
		// The recordings end after a stop, and here the mirror is still running.
		if !onlyJava.Match(r.Key) && !strings.Contains(string(r.Value), `"UNASSIGNED"`) {
			problems["only Java's "+place(r)] = true
		}
	}
	for topic := range topics {
		records, err := c.records(topic)
		if err != nil {
			return err
		}
		for _, r := range records {
			delete(problems, "only Java's "+place(r))
			ourOwn := strings.HasPrefix(string(r.Key), "highwater-configs-") // Java skips it
			if !kinds[kind(r)] && !onlyJava.Match(r.Key) && !ourOwn {
				problems["only our "+kind(r)] = true
			}
		}
	}
	if len(problems) > 0 {
		return fmt.Errorf("on %s:\n%s", c.alias, strings.Join(slices.Sorted(maps.Keys(problems)), "\n"))
	}
	return nil
}

var keyPrefix = regexp.MustCompile(`^(status-[a-z]+|[a-z]+)-`)

func keyFormat(r *kgo.Record) string {
	if prefix := keyPrefix.Find(r.Key); prefix != nil {
		return "a key " + string(prefix) + "…"
	}
	var key any
	if json.Unmarshal(r.Key, &key) == nil {
		return "a key " + jsonFormat(key)
	}
	return "a binary key"
}

// valueFormat describes a value and the headers, without the parts that differ between runs.
func valueFormat(r *kgo.Record) string {
	var format string
	var value any
	switch _, err := parseCheckpoint(r); {
	case err == nil:
		format = "a checkpoint"
	case json.Unmarshal(r.Value, &value) == nil:
		format = jsonFormat(value)
	case strings.HasSuffix(r.Topic, "heartbeats") && len(r.Value) >= 2:
		format = fmt.Sprintf("%d bytes of version %x", len(r.Value), r.Value[:2])
	default:
		format = fmt.Sprint(len(r.Value), " bytes")
	}
	for _, h := range r.Headers {
		// Highwater adds this header to positions, offset syncs and checkpoints. Java ignores it.
		if h.Key != "highwater" || (!strings.HasPrefix(r.Topic, "mm2-offset") && format != "a checkpoint") {
			format += " and the header " + h.Key
		}
	}
	return format
}

// jsonFormat describes a JSON value by the names and types of its fields. Of a connector's
// properties it keeps those that say what the connector is.
func jsonFormat(value any) string {
	var parts []string
	switch v := value.(type) {
	case []any:
		for _, element := range v {
			parts = append(parts, jsonFormat(element))
		}
		return "[" + strings.Join(parts, ",") + "]"
	case map[string]any:
		if class, ok := v["connector.class"]; ok {
			return fmt.Sprintf("{%v %v->%v}", class, v["source.cluster.alias"], v["target.cluster.alias"])
		}
		for _, name := range slices.Sorted(maps.Keys(v)) {
			parts = append(parts, name+":"+jsonFormat(v[name]))
		}
		return "{" + strings.Join(parts, ",") + "}"
	}
	return fmt.Sprintf("%T", value)
}
