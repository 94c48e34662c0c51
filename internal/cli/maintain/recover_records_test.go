package maintain

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/record"
)

// recovery is a node for the tests of recover-records and rewind-groups.
type recovery struct{ *clitest.Node }

func (v recovery) check(err error) {
	v.T.Helper()
	if err != nil {
		v.T.Fatal(err)
	}
}

// expect runs a tool. It ignores the width of blanks.
func (v recovery) expect(run func(*tool.Env) int, args string, status int, want string) {
	v.T.Helper()
	got, out := v.Run(v.T.Context(), run, strings.NewReader(""), strings.Fields(args)...)
	if got != status || !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
		v.T.Fatalf("%s ended with %d and printed\n%s\nwant %d and %s", args, got, out, status, want)
	}
}

func (v recovery) client(options ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(options, kgo.SeedBrokers(v.Addr), kgo.DisableClientMetrics(), kgo.DefaultProduceTopic("orders"))...)
	v.check(err)
	v.T.Cleanup(c.Close)
	return c
}

// save writes a file below a new directory, and returns that.
func (v recovery) save(name string, batches ...record.Batch) string {
	dir := v.T.TempDir()
	v.check(os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
	v.check(os.WriteFile(filepath.Join(dir, name), slices.Concat(batches...), 0o644))
	return dir
}

func (v recovery) read(topic string, count int) (all []*kgo.Record) {
	for c := v.client(kgo.ConsumeTopics(topic)); len(all) < count; {
		fetches := c.PollFetches(v.T.Context())
		v.check(fetches.Err())
		all = append(all, fetches.Records()...)
	}
	return all
}

func TestRecoverRecords(t *testing.T) {
	t.Parallel()
	v := recovery{clitest.Start(t, "num.partitions=2")}
	v.Create("orders")
	v.Create("table", "cleanup.policy=compact")
	v.expect(admin.RunTopics, "--create --topic single --partitions 1 --config retention.ms=-1", 0, "")
	builder := record.NewBuilder(record.DefaultBatchOptions(0))
	builder.Append(1000, []byte("k"), nil, record.Header{Key: "h", Value: []byte("v")})
	builder.Append(2000, nil, make([]byte, 3<<20))
	builder.Append(3000, []byte("k"), []byte{})
	b, err := builder.Build()
	v.check(err)
	files := v.save("orders-1/0.to-2.epoch-0.diverged", b) + " " + v.save("orders-1.a1-stray/0.log.aside", b, b[:70])
	first := files + " --topic orders --partition 1 --offsets 0-0"
	f := func(args string, status int, want string) {
		t.Helper()
		v.expect(RunRecoverRecords, args, status, want)
	}
	f("", 2, "name the files")
	f(v.Dir+"/nothing", 2, "no such file")
	f(v.Dir+"/meta.properties", 2, "is not a .diverged")
	f(v.save("0.log.aside", b), 2, "partition's name")
	f(files+" --include in-log", 2, "--include takes")
	f(files+" --offsets 0-1", 2, "needs --topic")
	f(files+" --to-topic x", 2, "needs --write")
	f(v.Dir, 0, "Found no")
	f(v.save("__consumer_offsets-0/0.log.aside", b), 0, "internal topics are left out")
	f(files, 0, "orders-1 2 3 0 0 0 0 0-2 Damaged batches are left out: 70 bytes")
	f(first+" --print", 0, `orders-1@0 lost 1970-01-01T00:00:01Z key="k" value=null PARTITION`)

	f(files+" --write", 1, "Nothing was changed")
	f(files+" --write --yes --dry-run", 0, "Nothing was changed")
	f(files+" --write --yes", 0, "Wrote 3 records")
	f(files+" --write --yes --force", 1, "may already have these records")
	got := v.read("orders.recovered", 3)
	if r := got[0]; r.Partition != 1 || r.Value != nil || r.Timestamp.UnixMilli() != 1000 || r.Headers[0].Key != "h" || string(r.Headers[1].Value) != "orders-1@0" {
		t.Errorf("the first record is %+v", r)
	}
	if got[1].Key != nil || len(got[1].Value) != 3<<20 || got[2].Value == nil {
		t.Error("the later records have changed")
	}

	f(first+" --write --yes --to-topic table", 1, "would replace newer values")
	f(first+" --write --yes --to-topic table --force", 0, "Wrote 1 record")
	f(first+" --write --yes --to-topic orders", 1, "older than the retention.ms")
	f(first+" --write --yes --to-topic single", 0, "key chooses its partition")
	f(first+" --write --yes --to-topic __consumer_offsets", 1, "is an internal topic")
	f(files+" --write --yes --topic orders --to-topic table --force", 1, "1 record without a key")
	f(files+" --write --yes --topic orders --to-topic single", 1, "Raise its max.message.bytes")

	deleted := v.save("gone-4/0.log.aside", b)
	f(deleted+" --write --yes", 0, "gone-4 1 0 0 0 0 3 - No record is chosen")
	f(deleted+" --write --yes --include unknown,removed", 0, "Wrote 3 records")
}

// TestRecoverAbortedByLog has a file with only the COMMIT marker of a transaction.
func TestRecoverAbortedByLog(t *testing.T) {
	t.Parallel()
	v := recovery{clitest.Start(t)}
	v.Create("orders")
	c := v.client(kgo.TransactionalID("t"), kgo.TransactionTimeout(10*time.Minute))
	v.check(cmp.Or(c.BeginTransaction(), c.ProduceSync(t.Context(), kgo.StringRecord("paid")).FirstErr()))
	id, epoch, err := c.ProducerID(t.Context())
	v.check(err)
	dir := v.save("orders-0/1.to-1.epoch-0.diverged", record.MarkerBatch(1, 0, 1, id, epoch, record.Marker{Type: record.Commit}))
	v.expect(RunRecoverRecords, dir, 0, "has an open transaction")
	v.check(c.EndTransaction(t.Context(), kgo.TryAbort))
	v.Await(`value="paid"`, RunRecoverRecords, dir, "--print")
}
