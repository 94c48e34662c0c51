package maintain

import (
	"cmp"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/groups"
)

func TestRewindGroups(t *testing.T) {
	t.Parallel()
	v := recovery{clitest.Start(t)}
	v.Create("orders")
	v.check(v.client().ProduceSync(t.Context(), kgo.StringRecord("a"), kgo.StringRecord("b"), kgo.StringRecord("c")).FirstErr())
	f := func(args string, status int, want string) {
		t.Helper()
		v.expect(RunRewindGroups, args, status, want)
	}
	f("", 2, "--group")
	f("--group g --before 14:05", 2, "with its zone")
	f("--group g", 2, "no receipt")
	f("--group g --before 2001-01-01T00:00:00Z", 2, "no committed offsets")

	member, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(v.Addr), kgo.DisableClientMetrics(), kgo.TransactionalID("t"), kgo.ConsumerGroup("g"), kgo.ConsumeTopics("orders"))
	v.check(err)
	defer member.Close()
	process := func(want string) {
		v.check(cmp.Or(member.PollRecords(t.Context(), 1).Err(), member.Begin(), member.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr()))
		_, err := member.End(t.Context(), kgo.TryCommit)
		v.check(err)
		// A request for all of a group's offsets doesn't list a first commit before its marker.
		v.Await("orders-0", RunRewindGroups, "--group", "g", "--before", "2001-01-01T00:00:00Z")
		f("--group g --before 2001-01-01T00:00:00Z", 1, want+" - These stay where they are") // waits for the marker
	}
	process("1 1")
	before := "--yes --group g --before " + time.Now().Add(time.Millisecond).Format(time.RFC3339Nano)
	f(before, 0, "No offset would move")
	process("2 2")
	f(before, 1, "have members")
	member.Close()
	f(before+" --dry-run", 0, "g orders-0 2 1")
	f(before, 0, "Moved g back in 1 partition")
	f(before, 0, "g orders-0 1 1")
	v.expect(groups.RunConsumerGroups, "--group g --topic orders --reset-offsets --to-offset 0 --execute", 0, "")
	f(before, 0, "g orders-0 0 0")
}
