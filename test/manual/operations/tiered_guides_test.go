//go:build integration

package operations

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/objstore/objstoretest"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/manual"
)

const (
	tieredGuide = "docs/operations/tiered-storage/set-up.md"
	bucketGuide = "docs/operations/tiered-storage/bucket.md"
)

// startGuideBucket returns the bucket of the guides, and a broker's properties for it. Besides the
// guide's lines, those have the mock's endpoint and keys.
func startGuideBucket(t *testing.T, opt objstoretest.S3Options) (*objstoretest.S3, []string) {
	opt.Bucket = "example-records"
	s3 := objstoretest.StartS3(opt)
	t.Cleanup(s3.Close)
	guide := manual.Block(t, tieredGuide, "bucket.name")
	more := slices.DeleteFunc(s3.Properties(), func(line string) bool {
		key, _, _ := strings.Cut(line, "=")
		return strings.Contains(guide, key)
	})
	return s3, slices.Concat(strings.Fields(guide), more, []string{
		"rlmm.config.remote.log.metadata.topic.replication.factor=1", "rlmm.config.remote.log.metadata.topic.num.partitions=1",
		"remote.log.manager.task.interval.ms=200", "log.retention.check.interval.ms=200", "log.initial.task.delay.ms=200",
	})
}

// segmentKeys returns the keys of the topic clicks.
func segmentKeys(s3 *objstoretest.S3) []string {
	return slices.DeleteFunc(s3.Contents().Keys, func(key string) bool { return !strings.Contains(key, "clicks-") })
}

func TestTieredBucketGuide(t *testing.T) {
	c := newCluster(t)
	s3, properties := startGuideBucket(t, objstoretest.S3Options{
		Versioned: true, PrivateAuthority: true, KMSKey: "arn:aws:kms:eu-west-1:111122223333:key/KEY-ID"})
	c.configure(1, properties...)
	c.check(os.WriteFile(filepath.Join(c.home(1), "store-ca.pem"), s3.Authority(), 0o644))
	c.sh.Prelude += "\nexport SSL_CERT_FILE=/etc/highwater/store-ca.pem"

	var policy struct{ Statement []json.RawMessage }
	c.check(json.Unmarshal([]byte(manual.Block(t, bucketGuide, "Statement")), &policy))
	objects, bucket, kms := string(policy.Statement[0]), string(policy.Statement[1]), manual.Block(t, bucketGuide, "kms:Decrypt")
	allow := func(statements ...string) {
		c.check(s3.SetPolicy(`{"Statement": [` + strings.Join(statements, ",") + `]}`))
	}
	page := c.page("operations/tiered-storage/bucket")
	allow(objects, kms)
	page.Once("config check", fails, shows("s3:ListBucket,"), shows("s3:ListBucketMultipartUploads,"))
	allow(objects, bucket, kms)
	output := c.run("highwater config check --remote /etc/highwater/server.properties")
	if strings.Contains(output, "AccessDenied") || !strings.Contains(output, "An object was written, read and deleted.") {
		t.Errorf("the guide's policy is incomplete:\n%s", output)
	}
	c.check(json.Unmarshal([]byte(manual.Block(t, bucketGuide, "Rules")), new(any)))
}

// TestTieredGuides follows a topic into the bucket and out of it, under the guide's policy.
func TestTieredGuides(t *testing.T) {
	c := newCluster(t)
	s3, properties := startGuideBucket(t, objstoretest.S3Options{})
	policy := manual.Block(t, bucketGuide, "Statement")
	c.check(s3.SetPolicy(policy))
	c.add(firstController, properties[0])
	c.add(1, properties...)
	page := c.page("operations/tiered-storage/set-up")
	page.Once("config check")

	// A segment has ten records. The first three segments are older than the local retention.
	c.create("clicks", "1", "segment.bytes=1048576")
	client := c.client(kgo.RecordDeliveryTimeout(2*time.Hour + wait.Patience)) // from the timestamp on
	for n := range 45 {
		record := &kgo.Record{Topic: "clicks", Value: make([]byte, 100_000)}
		if n < 30 {
			record.Timestamp = time.Now().Add(-2 * time.Hour)
		}
		c.check(client.ProduceSync(t.Context(), record).FirstErr())
	}
	page.Once("--alter")
	page.Await("latest-tiered", shows(":39"))
	page.Await("earliest-local", shows(":30"))

	page = c.page("operations/tiered-storage/check", sizes)
	page.Await("doctor", shows("uploaded through 39"))
	page.Await("fsck", shows("4 segments, 12 objects"))
	keys := s3.Contents().Keys
	s3.Lose(keys[slices.IndexFunc(keys, func(key string) bool { return strings.HasSuffix(key, ".log") })])
	page.Await("fsck", fails, vary(`clicks-[\w-]{22}/0/\d{20}-[\w-]{22}`))

	// A broker that hasn't seen the uploads stop would keep all records.
	c.await("highwater get-offsets --topic clicks --time latest-tiered | grep 'clicks:0:[0-9]'")
	page = c.page("operations/tiered-storage/stop")
	page.Once("copy.disable")
	page.Await("earliest", shows("clicks:0:0"))
	page.Await("earliest-local", shows(":30"))
	page.Once("delete.on.disable")
	page.Await("earliest", shows(":30"))
	hasObjects := func() bool { return len(segmentKeys(s3)) > 0 }
	wait.Until(t, "the deletion of the objects", func() bool { return !hasObjects() })

	c.run("highwater configs --alter --topic clicks --add-config remote.log.copy.disable=false")
	c.sh.Open(t, tieredGuide).Once("--alter")
	wait.Until(t, "an upload after the way back", hasObjects)
}

// TestTieredCopyGuide takes a cluster back to snapshots, after it has uploaded further records.
func TestTieredCopyGuide(t *testing.T) {
	c := newCluster(t)
	s3, properties := startGuideBucket(t, objstoretest.S3Options{})
	policy := manual.Block(t, bucketGuide, "Statement")
	c.check(s3.SetPolicy(policy))
	c.add(firstController, properties[0])
	c.add(1, properties...)
	c.create("clicks", "1", "segment.bytes=1048576", "remote.storage.enable=true", "local.retention.bytes=100000")
	write := func(count int, fill byte, uploaded string) {
		client := c.client(kgo.DisableIdempotentWrite())
		defer client.Close()
		for range count {
			value := append(make([]byte, 99_999), fill)
			c.check(client.ProduceSync(t.Context(), &kgo.Record{Topic: "clicks", Value: value}).FirstErr())
		}
		c.await("highwater get-offsets --topic clicks --time earliest-local | grep :" + uploaded)
	}
	// The broker registers beyond the earlier end of the metadata log. In a large cluster, the
	// elections of a restart take it there.
	logEnd := "highwater metadata-quorum --bootstrap-controller " + host(firstController) + ":9093 describe --status | awk '/^HighWatermark/ {print $2}'"
	restartAfter := func(command string) {
		c.stop(1)
		end := strings.TrimSpace(c.run(logEnd))
		c.stop(firstController)
		for _, id := range []int{firstController, 1} {
			c.on(id)
			c.run(command)
			if id == 1 {
				c.await(`test "$(` + logEnd + `)" -ge ` + end)
			}
			c.start(id)
		}
		c.settle()
	}
	const data = "/var/lib/highwater/data"
	write(15, 'a', "10")
	restartAfter("cp -a " + data + " " + data + ".snapshot")
	write(30, 'b', "40")
	c.awaitHealth() // a restart makes no copy
	c.configure(firstController, properties[0], "metadata.max.idle.interval.ms=20")
	restartAfter("rm -r " + data + " && mv " + data + ".snapshot " + data)

	page := c.page("operations/tiered-storage/copy")
	page.Await("doctor", fails, shows("another history"))
	page.Once("--save", shows("Saved"), vary(`epoch-\d+`))

	// The new records have the offsets and the epoch of the saved ones.
	write(30, 'c', "40")
	c.run("(highwater tiered diverged --config /etc/highwater/server.properties || true) | grep 'the offsets 10-39, in 3 segments'")

	c.run(`echo '{"partitions":[{"topic":"clicks","partition":0,"offset":10}]}' > first.json && highwater delete-records --offset-json-file first.json`)
	c.await("grep 'keeping remote segments that are due' /var/log/highwater/server.log")
	const all, perSegment = 7, 3
	if keys := segmentKeys(s3); len(keys) != all*perSegment {
		t.Fatalf("the copy has left %v", keys)
	}
	page.Once("take-over", shows("now owns"))
	wait.Equal(t, (all-1)*perSegment, func() int { return len(segmentKeys(s3)) })
	c.awaitHealth()

	c.stop(1)
	c.configure(1, append(properties, manual.Block(t, "docs/operations/tiered-storage/copy.md", "deletions.enable=false"))...)
	c.check(s3.SetPolicy(strings.Replace(policy, `"s3:DeleteObject",`, "", 1)))
	page.Once("config check", shows("This node deletes nothing"))
	c.start(1)
	c.run("grep 'this broker deletes no remote segments' /var/log/highwater/server.log")
}
