package cli

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/maintain"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/testkit/wait"
)

func TestKeptTieredTopic(t *testing.T) {
	const catalog, plugin = kafka.RemoteLogMetadata, "io.aiven.kafka.tieredstorage."
	store := t.TempDir()
	if err := os.Mkdir(filepath.Join(store, ".highwater"), 0o755); err != nil {
		t.Fatal(err)
	}
	v := clitest.Start(t, "remote.log.storage.system.enable=true", "remote.log.storage.manager.class.name="+plugin+"RemoteStorageManager",
		"rsm.config.storage.backend.class="+plugin+"storage.filesystem.FileSystemStorage", "rsm.config.storage.root="+store, "rsm.config.chunk.size=4194304",
		"rlmm.config.remote.log.metadata.topic.replication.factor=1", "rlmm.config.remote.log.metadata.topic.num.partitions=1")
	prints(v, "Completed", admin.RunConfigs, alterDefaults+"--add-config highwater.deleted.topics.retention.ms=86400000")
	prints(v, "Created", admin.RunTopics, "--create --topic clicks --config remote.storage.enable=true")
	v.Create("plain")
	wait.Equal(t, true, func() bool { return v.Image().Topic(catalog) != nil })
	v.Expect("", admin.RunTopics, "--delete", "--topic", "clicks|plain")

	offsets := tooltest.WriteIn(t, t.TempDir(), "offsets", `{"version":1,"partitions":[{"topic":"`+catalog+`","partition":0,"offset":-1}]}`)
	prints(v, "PolicyViolation", admin.RunDeleteRecords, "--offset-json-file "+offsets)
	prints(v, "'clicks'", admin.RunTopics, "--delete --topic "+catalog)
	prints(v, "remote storage", maintain.RunUndelete, "--list")
	prints(v, "remote storage", maintain.RunUndelete, "--topic clicks --purge --yes")
	v.Expect("", admin.RunTopics, "--delete", "--topic", catalog)
}
