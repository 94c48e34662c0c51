package migrate

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
)

func TestVerify(t *testing.T) {
	const changed = `{"version":1,"config":{"retention.ms":"5"}}`
	test(t, "equal", dualTree, func(c *cluster) {
		c.run("verify FILE", 0, "hold the same metadata: 7 topics")
		c.run("verify FILE --json", 0, `{"equal":true,"differences":[]}`)
	})
	test(t, "different", dualTree, func(c *cluster) {
		c.set("/config/topics/single", changed)
		c.set("/config/users/alice", strings.ReplaceAll(string(c.tree["/config/users/alice"].Data), "iterations=", "iterations=1"))
		c.set("/config/clients/damaged", "{")
		delete(c.tree, "/kafka-acl/Topic/orders")
		out := c.run("verify FILE", 1, "/config/topics/single differs", "retention.ms", "/config/users/alice differs", "/config/clients/damaged", "/kafka-acl/Topic/orders is missing")
		if strings.Contains(out, "stored_key") {
			c.t.Errorf("the output has a key:\n%s", out)
		}
	})
	test(t, "different for a moment", dualTree, func(c *cluster) {
		c.set("/config/topics/single", changed)
		c.onRead = func() {
			if c.reads == 3 {
				c.append(&schema.ConfigRecord{ResourceType: int8(metadata.ResourceTopic), ResourceName: "single", Name: "retention.ms", Value: new("5")})
			}
		}
		c.run("verify FILE", 0)
	})
	test(t, "done", dualTree, func(c *cluster) {
		c.append(&schema.ZkMigrationStateRecord{ZkMigrationState: int8(metadata.PostMigration)})
		c.run("verify FILE", 0, "no longer kept up to date")
		delete(c.file, "zookeeper.connect")
		delete(c.file, migrationKey)
		c.run("verify FILE", 1, "no longer kept up to date")
	})
	test(t, "nothing to compare", beforeTree, func(c *cluster) {
		c.run("verify FILE", 2, "has no metadata log")
		c.beginLog(metadata.LastZkVersion, metadata.PreMigration)
		c.run("verify FILE", 1, "has no copy")
	})
	test(t, "another cluster", dualTree, func(c *cluster) {
		c.format("another")
		c.run("verify FILE", 2, "formatted for the cluster another")
	})
}

func (c *cluster) format(id string) {
	tooltest.WriteIn(c.t, c.dir, "meta.properties", "version=1\nnode.id=3001\ncluster.id="+id+"\n")
}
