package timeline

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
)

var alice = Author{Principal: "alice"}

func at(second int) time.Time { return time.Unix(int64(second), 0) }

func expect(t *testing.T, events []Event, want string) {
	t.Helper()
	var lines []string
	for _, e := range events {
		line := fmt.Sprintln(e.Action, e.Name, e.Key, e.Old, e.New, e.Author.Principal)
		if e.Count > 0 {
			line += fmt.Sprintln(e.Count, e.Partitions[:min(len(e.Partitions), 2)])
		}
		lines = append(lines, strings.Join(strings.Fields(line), " "))
	}
	if got := strings.Join(lines, "; "); got != want {
		t.Errorf("\n got %s\nwant %s", got, want)
	}
}

func TestDescribe(t *testing.T) {
	delta, id := metadata.NewDelta(metadata.Empty()), kafka.TopicID{1}
	f := func(want string, records ...schema.Record) {
		t.Helper()
		var d Describer
		delta.Watch(func(before *metadata.Image, _ metadata.Provenance, r schema.Record) { d.Add(before, r, Author{}) })
		for _, r := range records {
			if err := delta.Replay(metadata.Provenance{}, r); err != nil {
				t.Fatal(err)
			}
		}
		expect(t, d.Events, want)
	}
	type change = schema.PartitionChangeRecord
	changed := func(partition int32, edit func(*change)) schema.Record {
		r := schema.NewPartitionChangeRecord()
		r.TopicID, r.PartitionID = id, partition
		edit(r)
		return r
	}
	var partitions, elections []schema.Record
	for p := range int32(10_000) {
		partitions = append(partitions, &schema.PartitionRecord{TopicID: id, PartitionID: p, Leader: 1, Replicas: []int32{1, 2}, ISR: []int32{1, 2}})
		elections = append(elections, changed(p, func(r *change) { r.Leader, r.ISR = 2, []int32{2} }))
	}
	f("create-topic t partitions (none) 2", &schema.TopicRecord{Name: "t", TopicID: id}, partitions[0], partitions[1])
	f("add-partitions t partitions 2 10000", partitions[2:]...)
	f("elect-leader 10000 [{t 0 1 2} {t 1 1 2}]", elections...)
	f("", changed(0, func(r *change) { r.ISR = []int32{1, 2} }))
	f("lose-leader 1 [{t 1 2 (none)}]", changed(1, func(r *change) { r.Leader = -1 }))
	f("elect-unclean-leader 1 [{t 1 (none) 1}]", changed(1, func(r *change) { r.Leader, r.ISR, r.LeaderRecoveryState = 1, []int32{1}, 1 }))

	move := func(replicas, adding, removing []int32) schema.Record {
		return changed(0, func(r *change) { r.Replicas, r.AddingReplicas, r.RemovingReplicas = replicas, adding, removing })
	}
	start := move([]int32{2, 3, 1}, []int32{3}, []int32{1})
	f("reassign 1 [{t 0 1,2 2,3}]", start)
	f("cancel-reassignment 1 [{t 0 2,3 2,1}]", move([]int32{2, 1}, []int32{}, []int32{}))
	f("reassign 1 [{t 0 2,1 2,3}]; finish-reassignment 1 [{t 0 2,3}]", start, move([]int32{2, 3}, []int32{}, []int32{}))

	set := func(key, value string) schema.Record {
		return &schema.ConfigRecord{ResourceType: int8(metadata.ResourceBroker), ResourceName: "1", Name: key, Value: &value}
	}
	f("alter-config 1 log.retention.ms (none) 5", set("log.retention.ms", "5"), set("log.retention.ms", "5"))
	f("alter-config 1 log.retention.ms 5 6", set("log.retention.ms", "6"))
	f("alter-config 1 listener.name.a.max.connections (none) 6", set("listener.name.a.max.connections", "6"))
	for _, key := range []string{"ssl.key.password", "listener.name.a.ssl.keystore.key", "listener.name.a.plain.sasl.jaas.config", "plugin.licence"} {
		f("alter-config 1 "+key+" (none) [hidden]", set(key, "a"))
		f("alter-config 1 "+key+" [hidden] [hidden]", set(key, "b"))
	}
	const url = "listener.name.a.sasl.oauthbearer.jwks.endpoint.url"
	f("alter-config 1 "+url+" (none) https://[hidden]@idp/keys", set(url, "https://ann:p@ss@idp/keys"))
	f("alter-config 1 "+url+" https://[hidden]@idp/keys https://idp/keys?[hidden]", set(url, "https://idp/keys?token=x"))
	f("alter-config 1 "+url+" https://idp/keys?[hidden] https://[hidden]", set(url, "https://ann:a?b@idp/keys"))
	f("", set("highwater.silent.brokers", "2"))
	f("", &schema.BeginTransactionRecord{}, set("log.retention.ms", "7"), &schema.AbortTransactionRecord{})

	f("alter-token x expiry (none) 1970-01-01T00:00:01Z", &schema.DelegationTokenRecord{TokenID: "x", Owner: "User:a", Requester: "User:a", ExpirationTimestamp: 1000})
	f("alter-token x expiry 1970-01-01T00:00:01Z (none)", &schema.RemoveDelegationTokenRecord{TokenID: "x"})
	f("register 1; unfence 1; fence 1; unregister 1", &schema.RegisterBrokerRecord{BrokerID: 1, Fenced: true},
		&schema.BrokerRegistrationChangeRecord{BrokerID: 1, Fenced: -1}, &schema.BrokerRegistrationChangeRecord{BrokerID: 1, Fenced: 1},
		&schema.UnregisterBrokerRecord{BrokerID: 1})
	f("delete-topic t partitions 10000 (none)", &schema.RemoveTopicRecord{TopicID: id})
}

func TestAuthors(t *testing.T) {
	var a Authors
	f := func(o Origin, want Author, wantOwn bool) {
		t.Helper()
		if got, own := a.Take(o); got != want || own != wantOwn {
			t.Errorf("%v: got %v, %v", o, got, own)
		}
	}
	a.Mark(Origin{2, 10}, alice)
	a.Mark(Origin{2, 12}, Author{})
	a.Mark(Origin{2, 13}, alice)
	f(Origin{1, 9}, Author{}, false)
	f(Origin{2, 11}, alice, true)
	f(Origin{2, 12}, Author{}, true)
	f(Origin{3, 13}, Author{}, false) // the next controller has replaced her record
}

func TestRingMemory(t *testing.T) {
	heap := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	for _, length := range []int{0, 1, 33, 257, 30_000} {
		text, before := strings.Repeat("x", length), heap()
		var r Ring
		for i := range 10_000 {
			e := OfPartition(ResetOffsets, text, 0, text, text).Of(Group, text)
			e.Time, e.Author.ClientID = at(i), text
			r.Add(slices.Repeat([]Event{e}, 1+i%12))
		}
		if used := heap() - before; used > 1<<20 {
			t.Errorf("texts of %d bytes: the ring has %d bytes", length, used)
		}
		all := r.Report(time.Time{})
		if !all.Since.Equal(at(9999-len(all.Events))) || len(r.Report(at(9998)).Events) != 2 {
			t.Errorf("%d events since %v", len(all.Events), all.Since)
		}
	}
}

func TestMerge(t *testing.T) {
	event := func(second int, e Event, author Author) Event {
		e.Time, e.Origin, e.Author = at(second), Origin{1, kafka.Offset(second)}, author
		return e
	}
	elected := func(second int) Event {
		return event(second, OfPartition(ElectLeader, "t", int32(second), "1", "2"), Author{})
	}
	local := Event{Time: at(30), Action: DeleteGroup}
	broker := Report{Source{Node: 1, Since: at(1)}, []Event{event(2, Event{Action: CreateTopic}, Author{}), elected(3), elected(4), elected(20), local}}
	controller := Report{Source{Node: 2, Since: at(2)}, []Event{event(2, Event{Action: CreateTopic}, alice), elected(3), local}}
	got := Merge(slices.Concat(ReportsOf(3, nil, extension.ErrUnsupported), ReportsOf(2, nil, extension.ErrUnsupported), []Report{broker, controller, broker}))
	expect(t, got.Events, "create-topic alice; elect-leader 2 [{t 3 1 2} {t 4 1 2}]; elect-leader 1 [{t 20 1 2}]; delete-group; delete-group")
	if want := []Source{broker.Source, controller.Source, {Node: 3, Error: extension.ErrUnsupported.Error()}}; !slices.Equal(got.Sources, want) || !got.Since.Equal(at(2)) {
		t.Errorf("%v since %v", got.Sources, got.Since)
	}
}

func TestVisible(t *testing.T) {
	events := []Event{
		{Action: AlterConfig, Kind: Topic, Name: "t", Old: "1", New: "2", Author: alice},
		{Action: CreateACL, Kind: User, Name: "bob"},
		{Action: AlterToken, Kind: Token, Name: "x"},
		{Action: ElectLeader, Count: 50, Partitions: []Partition{{"u", 0, "1", "2"}, {"t", 0, "1", "2"}}},
		OfPartition(ResetOffsets, "t", 0, "5", "0").Of(Group, "g"),
	}
	f := func(want string, allowed ...string) {
		t.Helper()
		expect(t, Access(func(op kmsg.ACLOperation, _ kmsg.ACLResourceType, name string) bool {
			return slices.Contains(allowed, op.String()+" "+name)
		}).Visible(events), want)
	}
	f("")
	f("", "DESCRIBE g")
	f("alter-config t [hidden] [hidden]; elect-leader 1 [{t 0 1 2}]", "DESCRIBE t")
	f("create-acl bob; elect-leader 48 []", "DESCRIBE kafka-cluster")
	f("alter-config t 1 2 alice; create-acl bob; elect-leader 49 [{t 0 1 2}]; reset-offsets g 1 [{t 0 5 0}]",
		"DESCRIBE kafka-cluster", "DESCRIBE t", "DESCRIBE_CONFIGS t", "DESCRIBE g")
}

// The metadata loader describes each record, also at every start. So no list may cost its square.
func TestManyListeners(t *testing.T) {
	const listeners = 10_000
	for _, r := range []schema.Record{
		&schema.RegisterBrokerRecord{EndPoints: make([]schema.RegisterBrokerRecordBrokerEndpoint, listeners)},
		&schema.RegisterControllerRecord{EndPoints: make([]schema.RegisterControllerRecordControllerEndpoint, listeners)},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		new(Describer).Add(metadata.Empty(), r, Author{})
		runtime.ReadMemStats(&after)
		if each := (after.TotalAlloc - before.TotalAlloc) / listeners; each > 1000 {
			t.Errorf("%T allocates %d bytes for each listener", r, each)
		}
	}
}
