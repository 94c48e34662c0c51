//go:build integration

package zookeeper

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// A dynamic config that ZooKeeper holds encrypted, and the beginning of its values.
const (
	jaasKey     = "listener.name.scram.scram-sha-256.sasl.jaas.config"
	scramModule = "org.apache.kafka.common.security.scram.ScramLoginModule required"
)

// login is a user with a password, or a delegation token.
type login = scram.Auth

// furnish gives a new cluster one of everything that ZooKeeper holds.
func (b *bed) furnish() {
	b.t.Helper()
	b.until("all brokers", func() error {
		m, err := ask[*kmsg.MetadataResponse](b.brokers[0].main, kmsg.NewPtrMetadataRequest())
		if err != nil {
			return err
		}
		return unless(len(m.Brokers) == len(b.brokers), "there are %d", len(m.Brokers))
	})
	b.createTopic(traffic, partitions)
	b.createTopic("orders", 2, "--config", "retention.ms=86400000")
	b.createTopic("doomed", 1)
	b.admin("configs --alter --entity-type brokers --entity-default --add-config message.max.bytes=1500000")
	b.admin("configs --alter --entity-type users --entity-name we/ird@user --add-config producer_byte_rate=4242")
	b.admin("configs --alter --entity-type clients --entity-name app --add-config consumer_byte_rate=500000")
	b.admin("acls --add --allow-principal User:alice --operation Read --topic orders")
	b.admin("acls --add --deny-principal User:bob --operation Write --topic ord --resource-pattern-type prefixed")
	b.setPassword("first")
	b.addUser("alice")
	b.addToken()
	b.until("a commit", func() error {
		return withClient(b.brokers[0].main, func(ctx context.Context, c *kgo.Client) error {
			return kadm.NewClient(c).CommitAllOffsets(ctx, "readers", kadm.Offsets{"orders": {0: {Topic: "orders", At: 7, LeaderEpoch: -1}}})
		})
	})
	b.learn("topic "+traffic, "topic doomed", "topic __consumer_offsets", "config orders retention.ms=86400000", "config message.max.bytes=1500000",
		"quota user=we/ird@user producer_byte_rate=4242", "quota client-id=app consumer_byte_rate=500000",
		"acl LITERAL orders User:alice READ ALLOW", "acl PREFIXED ord User:bob WRITE DENY", "broker 1 "+jaasKey, "user alice", "offset orders-0 7")
}

// changeEverything adds, changes and removes settings of each kind. It can only be called once.
func (b *bed) changeEverything() {
	b.t.Helper()
	b.createTopic("young", 2, "--config", "retention.ms=3600000")
	b.admin("topics --delete --if-exists --topic doomed")
	b.admin("topics --alter --topic orders --partitions 3")
	b.admin("configs --alter --entity-type topics --entity-name orders --delete-config retention.ms")
	b.admin("configs --alter --entity-type brokers --entity-default --add-config message.max.bytes=1600000")
	b.admin("configs --alter --entity-type users --entity-name dora --entity-type clients --entity-name app --add-config producer_byte_rate=31337")
	// Kafka's controller loses a whole change that removes the last quota of a client.
	b.admin("configs --alter --entity-type clients --entity-name app --delete-config consumer_byte_rate")
	b.admin("acls --add --allow-principal User:erik --operation Read --group erik- --resource-pattern-type prefixed")
	b.admin("acls --remove --force --deny-principal User:bob --operation Write --topic ord --resource-pattern-type prefixed")
	b.setPassword("second")
	b.addUser("erik")
	b.addToken()
	b.learn("config young retention.ms=3600000", "-topic doomed", "partition orders-2", "-config orders", "config message.max.bytes=1600000",
		"quota client-id=app user=dora producer_byte_rate=31337", "-quota client-id=app consumer_byte_rate",
		"acl PREFIXED erik- User:erik READ ALLOW", "-acl PREFIXED ord", "broker 1 "+jaasKey, "user erik")
}

// admin repeats a tool until it succeeds. The controller may be changing.
func (b *bed) admin(line string, more ...string) {
	b.t.Helper()
	words := strings.Fields(line)
	b.until(line, func() error {
		// While a broker is the controller, the others don't forward all requests to it.
		n, err := b.zk.holder(b.brokers)
		if err != nil {
			n = b.brokers[0]
		}
		return b.highwater(words[0], slices.Concat(words[1:], more, []string{"--bootstrap-server", n.main})...).is(0)
	})
}

// createTopic creates a topic with a replica on each broker.
func (b *bed) createTopic(name string, partitions int, more ...string) {
	b.t.Helper()
	b.admin(fmt.Sprintf("topics --create --if-not-exists --topic %s --partitions %d --replication-factor %d", name, partitions, len(b.brokers)), more...)
}

// setPassword sets a secret config of broker 1, which contains the text password-NAME.
func (b *bed) setPassword(name string) {
	b.t.Helper()
	b.admin("configs --alter --entity-type brokers --entity-name 1 --add-config", fmt.Sprintf(`%s=[%s note="password-%s";]`, jaasKey, scramModule, name))
}

func (b *bed) addUser(name string) {
	b.t.Helper()
	b.admin("configs --alter --entity-type users --entity-name " + name + " --add-config SCRAM-SHA-256=[password=secret]")
	b.logins = append(b.logins, login{User: name, Pass: "secret"})
}

// addToken creates a delegation token for the first user.
func (b *bed) addToken() {
	b.t.Helper()
	b.until("a token", func() error {
		return withClient(b.brokers[0].second, func(ctx context.Context, c *kgo.Client) error {
			token, err := kadm.NewClient(c).CreateDelegationToken(ctx, kadm.CreateDelegationToken{MaxLifetime: 24 * time.Hour})
			if err == nil {
				b.logins = append(b.logins, login{User: token.TokenID, Pass: base64.StdEncoding.EncodeToString(token.HMAC), IsToken: true})
			}
			return err
		}, kgo.SASL(b.logins[0].AsSha256Mechanism()))
	})
}

// learn waits until the brokers agree on settings that begin with the given texts, and remembers
// all settings. No setting may begin with a text that follows a minus sign.
func (b *bed) learn(texts ...string) {
	b.t.Helper()
	b.until("the changes", func() (err error) {
		if b.known, err = b.settings(); err != nil {
			return err
		}
		for _, text := range texts {
			prefix, absent := strings.CutPrefix(text, "-")
			if slices.ContainsFunc(b.known, func(s string) bool { return strings.HasPrefix(s, prefix) }) == absent {
				return fmt.Errorf("want %q in:\n%s", text, strings.Join(b.known, "\n"))
			}
		}
		return nil
	})
}

// works checks a cluster whose brokers all run. It has the known settings, all replicas are in
// sync, the load goes on, the logins work, and no producer ID is handed out twice.
func (b *bed) works() {
	b.t.Helper()
	b.inSync()
	b.until("the known settings", func() error {
		got, err := b.settings()
		if err != nil {
			return err
		}
		return unless(slices.Equal(b.known, got), "(-want +got)\n%s", cmp.Diff(b.known, got))
	})
	for _, n := range b.brokers {
		for _, l := range b.logins {
			b.until(fmt.Sprintf("the login of %s at %s", l.User, n.name), func() error {
				_, err := ask[*kmsg.MetadataResponse](n.second, kmsg.NewPtrMetadataRequest(), kgo.SASL(l.AsSha256Mechanism()))
				return err
			})
		}
		b.newProducerID(n)
	}
	b.logf("the cluster works")
}

func (b *bed) newProducerID(n *node) {
	b.t.Helper()
	var r *kmsg.InitProducerIDResponse
	b.until("a producer ID", func() (err error) {
		if r, err = ask[*kmsg.InitProducerIDResponse](n.main, kmsg.NewPtrInitProducerIDRequest()); err != nil {
			return err
		}
		return kerr.ErrorForCode(r.ErrorCode)
	})
	if other := b.producerIDs[r.ProducerID]; other != nil {
		b.t.Errorf("%s hands out the producer ID %d, as %s did before", n.name, r.ProducerID, other.name)
	}
	b.producerIDs[r.ProducerID] = n
}

// inSync waits until each broker sees all brokers, and a leader and a full ISR in every partition.
// Then it waits for the load.
func (b *bed) inSync() {
	b.t.Helper()
	for _, n := range b.brokers {
		b.until("all replicas in sync according to "+n.name, func() error {
			m, err := ask[*kmsg.MetadataResponse](n.main, kmsg.NewPtrMetadataRequest())
			if err != nil {
				return err
			}
			for _, t := range m.Topics {
				for _, p := range t.Partitions {
					if p.Leader < 0 || len(p.ISR) != len(p.Replicas) {
						return fmt.Errorf("%s-%d has the leader %d and the ISR %v", *t.Topic, p.Partition, p.Leader, p.ISR)
					}
				}
			}
			return unless(len(m.Brokers) == len(b.brokers) && len(m.Topics) > 0, "it knows %d brokers and %d topics", len(m.Brokers), len(m.Topics))
		})
	}
	b.progress()
}

// settings returns a sorted line for each setting, or an error if the brokers disagree.
func (b *bed) settings() ([]string, error) {
	var first, own []string
	for _, n := range b.brokers {
		var lines []string
		err := withClient(n.main, func(ctx context.Context, c *kgo.Client) (err error) {
			lines, err = describe(ctx, c, n.id)
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("%s: %w", n.name, err)
		}
		var shared []string
		for _, line := range slices.Sorted(slices.Values(lines)) {
			if strings.HasPrefix(line, "broker ") {
				own = append(own, line)
			} else {
				shared = append(shared, line)
			}
		}
		if first == nil {
			first = shared
		}
		if diff := cmp.Diff(first, shared); diff != "" {
			return nil, fmt.Errorf("the brokers disagree (-broker 1 +%s):\n%s", n.name, diff)
		}
	}
	return append(first, own...), nil
}

// describe returns the settings that the client's first broker knows.
func describe(ctx context.Context, c *kgo.Client, id int) (lines []string, err error) {
	broker := c.SeedBrokers()[0]
	add := func(format string, args ...any) { lines = append(lines, fmt.Sprintf(format, args...)) }
	var codes []error

	m, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}
	configs := kmsg.NewPtrDescribeConfigsRequest()
	configs.Resources = []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeBroker}, {ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: fmt.Sprint(id)},
	}
	for _, t := range m.Topics {
		add("topic %s %x", *t.Topic, t.TopicID)
		for _, p := range t.Partitions {
			add("partition %s-%d %v", *t.Topic, p.Partition, p.Replicas)
		}
		configs.Resources = append(configs.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: *t.Topic})
	}

	described, err := configs.RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}
	for _, r := range described.Resources {
		codes = append(codes, kerr.ErrorForCode(r.ErrorCode))
		for _, e := range r.Configs {
			setting := e.Name
			if e.Value != nil {
				setting += "=" + *e.Value
			}
			switch {
			case e.Source == kmsg.ConfigSourceDynamicTopicConfig:
				add("config %s %s", r.ResourceName, setting)
			case e.Source == kmsg.ConfigSourceDynamicDefaultBrokerConfig && r.ResourceName == "":
				add("config %s", setting)
			case e.Source == kmsg.ConfigSourceDynamicBrokerConfig && r.ResourceType == kmsg.ConfigResourceTypeBroker:
				add("broker %s %s", r.ResourceName, setting)
			}
		}
	}

	quotas, err := kmsg.NewPtrDescribeClientQuotasRequest().RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}
	for _, e := range quotas.Entries {
		var names []string
		for _, part := range e.Entity {
			names = append(names, part.Type+"="+*part.Name)
		}
		slices.Sort(names)
		for _, v := range e.Values {
			add("quota %s %s=%.0f", strings.Join(names, " "), v.Key, v.Value)
		}
	}

	users, err := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest().RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}
	for _, u := range users.Results {
		for _, info := range u.CredentialInfos {
			add("user %s %d %d", u.User, info.Mechanism, info.Iterations)
		}
	}

	acls, err := (&kmsg.DescribeACLsRequest{
		ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
	}).RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}
	for _, r := range acls.Resources {
		for _, a := range r.ACLs {
			add("acl %v %s %s %v %v %v %s", r.ResourcePatternType, r.ResourceName, a.Principal, a.Operation, a.PermissionType, r.ResourceType, a.Host)
		}
	}

	offsets, err := kadm.NewClient(c).FetchOffsets(ctx, "readers")
	offsets.Each(func(o kadm.OffsetResponse) { add("offset %s-%d %d", o.Topic, o.Partition, o.At) })
	codes = append(codes, err, kerr.ErrorForCode(quotas.ErrorCode), kerr.ErrorForCode(users.ErrorCode), kerr.ErrorForCode(acls.ErrorCode))
	return lines, errors.Join(codes...)
}

// withClient calls f with a new client, which remembers nothing about a node's earlier software.
func withClient(addr string, f func(context.Context, *kgo.Client) error, options ...kgo.Opt) error {
	c, err := kgo.NewClient(append(options, kgo.SeedBrokers(addr))...)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	return f(ctx, c)
}

// ask sends one request to one listener.
func ask[R kmsg.Response](addr string, q kmsg.Request, options ...kgo.Opt) (r R, err error) {
	err = withClient(addr, func(ctx context.Context, c *kgo.Client) error {
		answer, err := c.SeedBrokers()[0].Request(ctx, q)
		if err == nil {
			r = answer.(R)
		}
		return err
	}, options...)
	return r, err
}
