package maintain

import (
	"errors"
	"os"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/cli/clitest"
)

// startTiered returns a node with the tiered topic t, and the directory of its objects.
func startTiered(t *testing.T, catalogReplicas string) (v *clitest.Node, root string) {
	t.Parallel()
	const plugIn, catalog = "io.aiven.kafka.tieredstorage.", "rlmm.config.remote.log.metadata.topic."
	root = t.TempDir() + "/store"
	if err := os.MkdirAll(root+"/.highwater", 0o777); err != nil {
		t.Fatal(err)
	}
	v = clitest.Start(t, "remote.log.storage.system.enable=true", "remote.log.manager.task.interval.ms=50", "log.retention.check.interval.ms=50",
		"remote.log.storage.manager.class.name="+plugIn+"RemoteStorageManager", "rsm.config.chunk.size=65536", "rsm.config.storage.root="+root,
		"rsm.config.storage.backend.class="+plugIn+"storage.filesystem.FileSystemStorage", catalog+"num.partitions=1", catalog+"replication.factor="+catalogReplicas)
	v.Create("t", "remote.storage.enable=true", "local.retention.ms=1")
	return v, root
}

func TestDoctorMissesTheCatalog(t *testing.T) {
	v, _ := startTiered(t, "3")
	v.Await("Tiered topics that wait for __remote_log_metadata: t", RunDoctor)
}

func TestDoctorReadsRemoteRecords(t *testing.T) {
	v, root := startTiered(t, "1")
	cl, err := kgo.NewClient(kgo.SeedBrokers(v.Addr), kgo.DisableClientMetrics())
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	v.Await("disk at 1; uploaded through 0\nAll replicas", RunDoctor)
	if err := errors.Join(os.Rename(root, root+".old"), os.MkdirAll(root+"/.highwater", 0o777)); err != nil {
		t.Fatal(err)
	}
	v.Await("Remote records that can't be read: t-0 on broker 1\n", RunDoctor)
}
