package node_test

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// withACLs enables the authorizer. The broker may register because the cluster has no ACLs.
var withACLs = []string{"authorizer.class.name=" + config.StandardAuthorizer, "allow.everyone.if.no.acl.found=true"}

// TestACLsSurviveRestart runs a node whose own principal is not a super user.
func TestACLsSurviveRestart(t *testing.T) {
	t.Parallel()
	c := format(t, withACLs...)
	for round := range 2 {
		n := start(t, c)
		adm := kadm.NewClient(client(t, n))
		if round == 0 {
			acl := kadm.NewACLs().Topics("secret").ResourcePatternType(kadm.ACLPatternPrefixed).Allow("User:a").Operations(kadm.OpAll)
			if _, err := adm.CreateACLs(t.Context(), acl); err != nil {
				t.Error(err)
			}
		} else if got, err := adm.ListTopics(t.Context(), "secret-1"); !errors.Is(errors.Join(err, got.Error()), fkerr.TopicAuthorizationFailed) {
			t.Errorf("a topic with an ACL for somebody else: %v, %v", got, err)
		}
		if _, err := adm.CreateTopic(t.Context(), 1, 1, nil, fmt.Sprint("open-", round)); err != nil {
			t.Error(err)
		}
		stop(t, n)
	}
}

// BenchmarkProduceWithACLs sends 1 KB requests to a node without an authorizer and to a node with
// 10,000 ACLs. It alternates between them and compares the medians, which cancels most noise.
func BenchmarkProduceWithACLs(b *testing.B) {
	var acls []schema.Record
	for i := range 10_000 { // 1,000 names and 1,000 prefixes, each with five principals
		principal := fmt.Sprint("User:service-", i)
		if i%5 == 0 {
			principal = rpc.Anonymous
		}
		acls = append(acls, &schema.AccessControlEntryRecord{
			ID: kafka.UUID{1, byte(i >> 8), byte(i)}, ResourceType: 2, ResourceName: fmt.Sprintf("team-%04d", i/5), PatternType: int8(3 + i/5%2),
			Principal: principal, Host: "*", Operation: 2, PermissionType: 3,
		})
	}
	for _, topic := range []string{"team-0500", "team-0501.orders"} {
		b.Run(topic, func(b *testing.B) {
			send := [2]func(){producerTo(b, format(b), topic), producerTo(b, formatWith(b, acls, withACLs...), topic)}
			var took [2][]time.Duration
			for b.Loop() {
				for i := range send {
					begin := time.Now()
					send[i]()
					took[i] = append(took[i], time.Since(begin))
				}
			}
			median := func(d []time.Duration) float64 { slices.Sort(d); return float64(d[len(d)/2]) }
			without, with := median(took[0]), median(took[1])
			b.ReportMetric(without, "ns/without")
			b.ReportMetric(with, "ns/with")
			b.ReportMetric(100*(with/without-1), "%more")
		})
	}
}

// producerTo starts a node and returns a function that sends one request and awaits the response.
func producerTo(b *testing.B, c *config.Broker, topic string) func() {
	check := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	n, err := node.Start(b.Context(), node.Options{Config: c, FS: osfs.New(""), Log: slog.New(slog.DiscardHandler)})
	check(err)
	b.Cleanup(func() { stop(b, n) })
	check(client(b, n, kgo.AllowAutoTopicCreation()).ProduceSync(b.Context(), &kgo.Record{Topic: topic}).FirstErr())
	conn, err := net.Dial("tcp", n.Addr("PLAINTEXT"))
	check(err)
	b.Cleanup(func() { conn.Close() })
	batch := recordtest.Batch(b, recordtest.Plain(), time.Now().UnixMilli(), strings.Repeat("x", 1000))
	frame := new(kmsg.RequestFormatter).AppendRequest(nil, &kmsg.ProduceRequest{Version: 13, Acks: 1, Topics: []kmsg.ProduceRequestTopic{
		{TopicID: n.Image().Topic(topic).ID, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}},
	}}, 1)
	resp := kmsg.ProduceResponse{Version: 13}
	return func() {
		_, err := conn.Write(frame)
		check(err)
		_, body, err := read(conn)
		check(err)
		check(resp.ReadFrom(body[1:])) // after the header's tagged fields
		check(fkerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
	}
}
