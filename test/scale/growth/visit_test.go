//go:build integration

package growth

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

// visit is the short life of an application with its own topic, group, transactional id, client id
// and connections. It also uses a topic that stays, so its state there has to expire. Its number
// chooses among the variants, whose periods have no common factor.
func (c *cluster) visit(number int) error {
	name := fmt.Sprint("visit-", number)
	crashes, shares := number%7 == 0, number%5 == 0
	configs := []string{"cleanup.policy=delete"}
	switch number % 11 {
	case 0:
		configs = []string{"cleanup.policy=compact"}
	case 1:
		configs = []string{"remote.storage.enable=true", "local.retention.ms=1"}
	}
	if err := c.create(peer.NewTopic(name, 1, 3, configs...)); err != nil {
		return fmt.Errorf("create: %w", err)
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), wait.Patience)
	defer cancel()
	life, crash := context.WithCancel(ctx)
	defer crash()
	opts := []kgo.Opt{kgo.WithContext(life), kgo.Dialer(dialDuring(life)), kgo.ClientID(name), kgo.SoftwareNameAndVersion(name, "1"),
		kgo.TransactionalID(name), kgo.TransactionTimeout(time.Minute), kgo.SessionTimeout(45 * time.Second), kgo.FetchMaxWait(time.Second)}
	switch {
	case shares: // a share group begins at the end of a log
		opts = append(opts, kgo.ShareGroup(name), kgo.ConsumeTopics("compacted"))
	case number%2 == 0:
		opts = append(opts, kgo.ServerSideBalancer(), kgo.Balancers(kgo.StickyBalancer()))
		fallthrough
	default:
		opts = append(opts, kgo.ConsumerGroup(name), kgo.ConsumeTopics(name, "quiet"), kgo.DisableAutoCommit())
	}
	cl, err := c.NewClient(opts...)
	if err != nil {
		return err
	}
	err = work(ctx, cl, name, shares)
	if crashes {
		crash()
	} else if err == nil {
		err = c.endTransaction(ctx, cl, name, number%3 != 0)
	}
	cl.Close()
	return errors.Join(err, c.cleanUp(name, shares))
}

// endTransaction accepts one refusal. As in Kafka, a coordinator that has not yet heard of its
// successor answers from its old state, which lacks the transaction. The successor must have it.
func (c *cluster) endTransaction(ctx context.Context, cl *kgo.Client, name string, how kgo.TransactionEndTry) error {
	refusal := cl.EndTransaction(ctx, how)
	if !errors.Is(refusal, kerr.InvalidTxnState) {
		return refusal
	}
	c.t.Logf("%s: %v", name, refusal)
	return wait.Poll(func() error {
		found, err := kadm.NewClient(c.admin).DescribeTransactions(ctx, name)
		if state := found[name].State; err == nil && state != "Ongoing" {
			return fmt.Errorf("the transaction has the state %q after %w", state, refusal)
		}
		return err
	})
}

// dialDuring returns a dialer whose connections end with a context, as if the process had died.
func dialDuring(life context.Context) func(context.Context, string, string) (net.Conn, error) {
	return func(_ context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(life, network, addr)
		if err == nil {
			context.AfterFunc(life, func() { conn.Close() })
		}
		return conn, err
	}
}

// work writes in a transaction, which it leaves open. Then it reads, and saves its position.
func work(ctx context.Context, cl *kgo.Client, name string, shares bool) error {
	if err := cl.BeginTransaction(); err != nil {
		return err
	}
	key := []byte(name)
	if err := cl.ProduceSync(ctx, &kgo.Record{Topic: name, Key: key, Value: key}, &kgo.Record{Topic: "plain", Key: key}).FirstErr(); err != nil {
		return fmt.Errorf("produce: %w", err)
	}
	for found := false; !found; {
		cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) { found = found || shares || string(r.Value) == name })
		if ctx.Err() != nil {
			return errors.New("its record did not arrive")
		}
	}
	if shares {
		return nil // Close acknowledges
	}
	return wait.Poll(func() error { return cl.CommitUncommittedOffsets(ctx) })
}

// cleanUp deletes what never expires by itself.
func (c *cluster) cleanUp(name string, shares bool) error {
	admin := kadm.NewClient(c.admin)
	remove := func(gone error, try func() error) error {
		return wait.Poll(func() error {
			err := try()
			if err == nil || errors.Is(err, gone) {
				return nil
			}
			<-time.After(2 * time.Second) // a crashed member must expire first
			return fmt.Errorf("clean up: %w", err)
		})
	}
	err := remove(kerr.UnknownTopicOrPartition, func() error { _, err := admin.DeleteTopic(c.t.Context(), name); return err })
	if err != nil || !shares {
		return err
	}
	return remove(kerr.GroupIDNotFound, func() error { _, err := admin.DeleteGroup(c.t.Context(), name); return err })
}
