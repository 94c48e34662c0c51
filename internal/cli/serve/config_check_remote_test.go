package serve

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/objstore"
	"github.com/highwater/highwater/internal/objstore/objstoretest"
)

func TestMistakesOfTieredBrokers(t *testing.T) {
	explain := func(name, lines string) *config.Report {
		p, err := config.ParseProperties([]byte(strings.NewReplacer(" ", "\n", "*", "rsm.config.").Replace(
			"process.roles=broker node.id=1 controller.quorum.voters=2@127.0.0.1:1 controller.listener.names=CONTROLLER " +
				"remote.log.storage.system.enable=true *encryption.key.pairs=old,new " + lines)))
		if err != nil {
			t.Fatal(err)
		}
		r := config.Explain(name, p)
		r.Findings = nil
		checkCatalogRetention(r, p)
		return r
	}
	f := func(lines, want string) {
		t.Helper()
		a, b := explain("a", ""), explain("b", lines)
		if got := fmt.Sprint(append(b.Findings, checkTiersTogether([]*config.Report{a, b})...)); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f("*storage.root=/mnt *encryption.enabled=true *encryption.key.pair.id=new rlmm.config.remote.log.metadata.topic.retention.ms=-1", "[]")
	f("remote.log.storage.system.enable=false", "is false only in b")
	f("*key.prefix=broker-2/", "key.prefix differs between a and b")
	f("*encryption.enabled=true *encryption.key.pair.id=next *encryption.key.pairs=next", "in a lacks the pair with which b encrypts")
	f("rlmm.config.remote.log.metadata.topic.retention.ms=604800000", "forget segments")
}

func TestProbeStore(t *testing.T) {
	bucket, deletes := objstoretest.S3Options{KMSKey: "arn:aws:kms:test:1:key/a"}, true
	f := func(denied string, wantWorks bool, wants ...string) {
		t.Helper()
		s3 := objstoretest.StartS3(bucket)
		defer s3.Close()
		s3.Deny(strings.Fields(denied)...)
		lines := append(s3.Properties(), "process.roles=broker", "node.id=1", "controller.quorum.voters=2@127.0.0.1:1", "controller.listener.names=CONTROLLER",
			"remote.log.storage.system.enable=true", "remote.log.metadata.manager.listener.name=PLAINTEXT", "rsm.config.chunk.size=4096",
			"remote.log.storage.manager.class.name=io.aiven.kafka.tieredstorage.RemoteStorageManager", fmt.Sprint("highwater.remote.deletions.enable=", deletes))
		p, err := config.ParseProperties([]byte(strings.Join(lines, "\n")))
		if err != nil {
			t.Fatal(err)
		}
		r := config.Explain("a", p)
		r.Findings = nil
		works := (&checked{StoreAccess: map[string]*objstore.Access{}}).probeStore(t.Context(), r)
		says := func(f config.Finding, want string) bool { return strings.Contains(f.Text+f.Fix, want) }
		hasMistake := slices.ContainsFunc(r.Findings, func(f config.Finding) bool { return f.Level != config.LevelAdvice })
		if works != wantWorks || works == hasMistake || !slices.EqualFunc(r.Findings, wants, says) {
			t.Errorf("without %q: works is %t, with %v; want %q", denied, works, r.Findings, wants)
		}
		if left := s3.Contents(); left.UnfinishedUploads > 0 || (len(left.Keys) > 0 && !strings.Contains(denied, "Delete")) {
			t.Errorf("without %q: the bucket still has %+v", denied, left)
		}
	}
	f("", true)
	f("s3:PutObject", false, "permission s3:PutObject,")
	f("s3:GetObject s3:DeleteObject", false, "permission s3:GetObject,", "permission s3:DeleteObject,")
	f("s3:DeleteObject", false, "does not work: delete")
	f("s3:ListBucket", false, "permission s3:ListBucket,", "permission s3:ListBucket,")
	f("s3:ListBucketMultipartUploads", true, "permission s3:ListBucketMultipartUploads,")
	f("s3:AbortMultipartUpload", true, "permission s3:AbortMultipartUpload,")
	f("kms:GenerateDataKey", false, "permission kms:GenerateDataKey,")
	f("kms:Decrypt", false, "permission kms:Decrypt,", "permission kms:Decrypt,")

	deletes = false
	f("s3:DeleteObject", true, "objects stay")
	f("s3:GetObject s3:DeleteObject", false, "does not work: read", "objects stay")

	bucket = objstoretest.S3Options{Versioned: true}
	f("", true, "NoncurrentVersionExpiration")
	bucket = objstoretest.S3Options{ExpiryRule: "tidy"}
	f("", false, `rule "tidy" expires`)
	bucket = objstoretest.S3Options{PrivateAuthority: true}
	f("", false, "SSL_CERT_FILE")
}
