package peer

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// TieredKafka is the last release of Kafka that starts with Aiven's plug-in.
const TieredKafka = "4.3.1"

// tiered returns the properties that all stores share. Uploads and deletions happen at once.
func tiered(backend string, nodes int) []string {
	return []string{
		"remote.log.storage.system.enable=true", "remote.log.metadata.manager.listener.name=PLAINTEXT",
		"remote.log.storage.manager.class.name=io.aiven.kafka.tieredstorage.RemoteStorageManager",
		"rsm.config.storage.backend.class=io.aiven.kafka.tieredstorage.storage." + backend, "rsm.config.chunk.size=4194304",
		"rlmm.config.remote.log.metadata.topic.num.partitions=3",
		fmt.Sprint("rlmm.config.remote.log.metadata.topic.replication.factor=", min(nodes, 3)),
		fmt.Sprint("rlmm.config.remote.log.metadata.topic.min.isr=", min(max(nodes-1, 1), 2)),
		"remote.log.manager.task.interval.ms=200", "log.retention.check.interval.ms=200", "log.initial.task.delay.ms=200",
	}
}

// TieredInS3 returns the properties of a cluster whose remote store is a bucket. The caller adds
// the bucket, its endpoint and the credentials.
func TieredInS3(nodes int) []string { return tiered("s3.S3Storage", nodes) }

// TieredInDir returns the properties of a cluster whose remote store is a directory.
// It marks the directory as a store.
func TieredInDir(root string, nodes int) []string {
	_ = os.MkdirAll(root+"/.highwater", 0o777) // a node reports a root without it
	return append(tiered("filesystem.FileSystemStorage", nodes), "rsm.config.storage.root="+root)
}

// AivenPlugin installs the plug-in, and returns the property with which Kafka finds it.
func AivenPlugin() (string, error) {
	dir, err := script("install", TieredKafka+"/aiven")
	return "remote.log.storage.manager.class.path=" + dir + "/*", err
}

// script runs a script of this directory, and returns the line that it prints.
func script(name string, args ...string) (string, error) {
	c := exec.Command(filepath.Join(here(), name), args...)
	c.Stderr = os.Stderr
	out, err := c.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w", c, err)
	}
	return strings.TrimSpace(string(out)), nil
}
