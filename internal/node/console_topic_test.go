package node_test

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/highwater/highwater/internal/testkit/wait"
)

const topicPage = "watch/cluster?topic=t"

func TestConsoleTopicFollowsACLs(t *testing.T) {
	t.Parallel()
	n, admin := startWithRecord(t, securedConsole(t, "SASL_PLAINTEXT", "sasl.enabled.mechanisms=PLAIN",
		"listener.name.users.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_ann=p;")...)
	u := newConsoleUser(t, n)
	wait.Equal(t, "200", func() string {
		return u.login(map[string]string{"mechanism": "PLAIN", "user": "ann", "password": "p"})[:3]
	})
	grant := func(op kadm.ACLOperation) { allow(t, admin, kadm.NewACLs().Allow("User:ann").Operations(op)) }
	u.expect(topicPage, "", `"partitions":[],"topic":null`)

	grant(kadm.OpDescribe)
	u.expect(topicPage, "", `"start":0,"end":1`)
	u.expect(topicPage, "", `"denied":["read","write"],"acls":[]`)
	u.expect(topicPage, "", `"configs":[],"note":"Topic authorization failed`)
	// Without Describe on the cluster, sizes and moves are unknown. The majority is not in doubt.
	u.expect(topicPage, "", `"bytes":-1,"state":0`)
	u.expect(topicPage, "", `"moves":null`)
	u.expect("watch/majority", "", `{"denied":true,"outdated":false}`)
	u.expect(readRecords, "", "uthoriz")

	grant(kadm.OpRead)
	grant(kadm.OpDescribeConfigs)
	u.expect(topicPage, "", `"denied":["write"]`)
	u.expect(topicPage, "", `{"name":"retention.ms"`)
	u.expect(searchRecords, "", "precious")

	allow(t, admin, kadm.NewACLs().Allow("User:ann").Clusters().Operations(kadm.OpDescribe))
	u.expect(topicPage, "", `["User:ann","ALLOW","READ","TOPIC","t","LITERAL","*"]`)
	u.expect(topicPage, "", `"moves":[]`)
	u.expect("watch/clients?topic=t", "", `"writes":[{"name":"t"`)
}

func TestConsoleTopicInTieredStorage(t *testing.T) {
	w := startTiered(t, "highwater.console.access=write", "log.dirs="+t.TempDir()) // the token needs a real directory
	w.set("retention.ms=-1", "local.retention.bytes=1")
	w.write(3, time.Now())
	u := newConsoleOwner(t, w.node)
	u.expect(topicPage, "", `"start":0,"end":3`)
	u.expect(topicPage, "", `"localStart":2`)
	u.expect(readRecords+"&offset=0", "", `"partition":0,"offset":0`)
	// Brokers only tell the size on their disks, so a limit of bytes has no estimate.
	u.expect("ask", `{"action":"set-setting","topic":"t","setting":"retention.bytes","value":"10"}`, "offsets or sizes are unknown: t-0")
	u.expect("ask", `{"action":"set-setting","topic":"t","setting":"retention.ms","value":"1"}`, `"offsets":3,"total":3,"bytes":-1`)
}
