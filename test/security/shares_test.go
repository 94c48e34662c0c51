//go:build integration

package security

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

func (v *vault) client(user string, opts ...kgo.Opt) *kgo.Client {
	roots := x509.NewCertPool()
	roots.AddCert(v.ca.Cert)
	c, err := kgo.NewClient(append(opts, kgo.SeedBrokers(v.addr), kgo.DialTLSConfig(&tls.Config{RootCAs: roots}),
		kgo.SASL(scram.Auth{User: user, Pass: user + "-secret"}.AsSha256Mechanism()), kgo.UnknownTopicRetries(1000), kgo.MetadataMinAge(50*time.Millisecond))...)
	must.Succeed(v.T, err)
	v.Cleanup(c.Close)
	return c
}

// TestSecuredShareGroup runs a member that may only read its group and its topic. The broker must
// log in to its own listener to write the dead letter queue, and to find the group's lag.
func TestSecuredShareGroup(t *testing.T) {
	v := newVault(t)
	config := filepath.Join(v.Home, "server.properties")
	text, err := os.ReadFile(config)
	must.Succeed(t, err)
	must.Succeed(t, os.Rename(file(t, string(text), "offsets.topic.replication.factor=1", "offsets.topic.num.partitions=1",
		"share.coordinator.state.topic.replication.factor=1", "share.coordinator.state.topic.min.isr=1", "share.coordinator.state.topic.num.partitions=1",
		"group.share.min.heartbeat.interval.ms=200", "group.share.heartbeat.interval.ms=200"), config))
	n := v.start(peer.Highwater)
	t.Cleanup(func() {
		out := n.Output()
		if t.Failed() {
			t.Logf("the node printed:\n%s", out[max(len(out)-5000, 0):])
		}
	})
	v.admin("topics", "--create", "--topic", "jobs")
	v.admin("topics", "--create", "--topic", "dlq.jobs", "--config", "errors.deadletterqueue.group.enable=true")
	v.admin("configs", "--alter", "--group", "workers", "--add-config",
		"share.auto.offset.reset=earliest,errors.deadletterqueue.topic.name=dlq.jobs,errors.deadletterqueue.copy.record.enable=true")
	v.admin("configs", "--alter", "--user", "alice", "--add-config", "SCRAM-SHA-256=[password=alice-secret]")
	v.admin("acls", "--add", "--allow-principal", "User:alice", "--operation", "Read", "--topic", "jobs", "--group", "workers")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	admin := v.client("admin", kgo.ConsumeTopics("dlq.jobs"))
	must.Succeed(t, admin.ProduceSync(ctx, &kgo.Record{Topic: "jobs", Value: []byte("bad")}).FirstErr())

	next := func(c *kgo.Client) *kgo.Record {
		for {
			fetches := c.PollFetches(ctx)
			if records := fetches.Records(); len(records) > 0 {
				return records[0]
			}
			must.Succeed(t, ctx.Err())
		}
	}
	member := v.client("alice", kgo.ShareGroup("workers"), kgo.ConsumeTopics("jobs"))
	next(member).Ack(kgo.AckReject)
	must.Succeed(t, member.FlushAcks(ctx))
	if letter := next(admin); string(letter.Value) != "bad" {
		t.Errorf("the dead letter is %q", letter.Value)
	}
	noLag := regexp.MustCompile(`(?m)^workers\s+jobs\s.*\s0\s*$`)
	wait.Until(t, "a lag of 0", func() bool {
		out, _ := v.try(password("alice"), "share-groups", "--describe", "--group", "workers")
		return noLag.MatchString(out)
	})
}
