//go:build integration

package operations

import (
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/objstore/objstoretest"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/test/manual"
	"github.com/highwater/highwater/test/peer"
)

var (
	anyPoint   = vary(`\d{8}T[\d.]+Z-\d+-[0-9a-f]+`)
	anyObjects = vary(`\d+ objects?`)
)

// addStore sets $STORE as the manual does. The bucket has the manual's policy.
func (c *cluster) addStore() (s3 *objstoretest.S3, policy string) {
	s3 = objstoretest.StartS3(objstoretest.S3Options{Bucket: "backups", Versioned: true})
	c.t.Cleanup(s3.Close)
	policy = manual.Block(c.t, "docs/operations/backup/access.md", "Statement")
	c.check(s3.SetPolicy(policy))
	c.sh.Prelude += fmt.Sprintf("\nexport AWS_ENDPOINT_URL_S3=%s AWS_ACCESS_KEY_ID=%s AWS_SECRET_ACCESS_KEY=%s\n",
		s3.URL(), objstoretest.AccessKeyID, objstoretest.SecretKey)
	c.sh.Prelude += manual.Block(c.t, "docs/operations/backup/set-up.md", "STORE=")
	// Only a busy machine prints progress for so few records.
	c.sh.Prelude += `
		highwater() {
			command highwater "$@" 2>&1 | grep -vE '^  ([0-9].* (copied|read|checked|produced)|sent |waiting: |retrying: )'
			return ${PIPESTATUS[0]}
		}`
	return s3, policy
}

func (c *cluster) backupPage(name string) *manual.Page {
	return c.page(name, anyPoint, anyObjects, sizes)
}

func TestBackupGuides(t *testing.T) {
	p := newPair(t, peer.Options{})
	p.sh.Prelude += "\n" + `export HIGHWATER_BOOTSTRAP_SERVER=east:9092`
	s3, policy := p.addStore()

	page := p.backupPage("operations/backup/set-up")
	page.Once("openssl")
	page.Once("--dry-run")
	page.Once("--once")
	listed := strings.Split(page.Once("list"), "\n")
	p.fillIn("--at TIME", "--at "+strings.Fields(listed[1])[0])

	p.produce("east", "d e")
	p.run("highwater backup run $STORE --once")
	p.check(s3.SetPolicy(strings.Replace(policy, `, "s3:PutObject"`, "", 1)))
	p.restoreFromBackup()
	p.drillWithBackup()

	p.check(s3.SetPolicy(strings.Replace(policy, `"s3:PutObject"`, `"s3:PutObject", "s3:DeleteObject"`, 1)))
	p.fillIn("--keep 7d", "--keep 0s")
	page = p.backupPage("operations/backup/expire")
	page.Once("--dry-run")
	page.Once("expire", shows("Removed 1 point"))
	p.run("highwater backup verify $STORE")

	p.startBackupService()
	p.backupPage("operations/backup/service").Await("curl", shows(`timestamp_seconds \d{10}`), vary(`seconds \d+`))
}

func TestDamagedBackup(t *testing.T) {
	c := started(t, 1)
	c.sh.Prelude += "\n" + `STORE="--store file://$PWD/store"`
	c.create("orders", "1")
	c.write("orders", 0, 0, 3)
	c.run("highwater backup run $STORE --once; rm -r store/packs")
	c.backupPage("operations/backup/damage").Once("--skip-lost")
}

func (p *pair) restoreFromBackup() {
	page := p.backupPage("operations/backup/restore-topic")
	page.Once("list")
	printed := strings.Split(strings.TrimSpace(page.Once("--as", shows("Restored 3 records"))), "\n")
	p.run(printed[len(printed)-1])
	page.Once("console-consumer")
	page.Once("--delete")

	p.sh.Map("new:9092", p.west.Addr())
	page = p.backupPage("operations/backup/restore")
	page.Once("list")
	page.Once("--at")
	page.Once("--delete-config")
	page.Await("--describe", shows(`orders +0 +1 +3 +2`))
}

func (p *pair) drillWithBackup() {
	spare := peer.Started(p.t, peer.Options{Software: peer.Highwater, ClusterID: "Hq5cW2nYTf6jB8sRv1xEmA"})
	p.sh.Map("drill:9092", spare.Addr())
	page := p.backupPage("operations/backup/drill")
	page.Once("verify")
	page.Once("restore")
	page.Once("console-consumer", shows("b\nc\n"))
	page.Once("get-offsets", shows("orders:0:5"))
}

// startBackupService runs a backup with the manual's backup.env, until the test ends.
func (p *pair) startBackupService() {
	ports, err := freeport.Find(1)
	p.check(err)
	p.sh.Map(" :9406", fmt.Sprint(" 127.0.0.1:", ports[0]))
	p.sh.Map("localhost:9406", fmt.Sprint("127.0.0.1:", ports[0]))
	p.sh.Map("/etc/highwater", p.sh.Dir)
	pid, err := strconv.Atoi(p.run(manual.Block(p.t, "docs/operations/backup/service.md", "RUN_OPTIONS") +
		"\n./highwater backup run $STORE $CONNECT $RUN_OPTIONS >backup.log 2>&1 & printf $!"))
	p.check(err)
	p.t.Cleanup(func() { p.check(syscall.Kill(pid, syscall.SIGKILL)) })
}

func TestBackupAccess(t *testing.T) {
	const plain = "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required "
	c := newCluster(t)
	acls := []string{"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"}
	c.add(firstController, acls...)
	c.add(1, append(acls, "listeners=PLAINTEXT://$ON:9092,SASL_PLAINTEXT://$ON:9095", "sasl.enabled.mechanisms=PLAIN",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
		"listener.name.sasl_plaintext.plain."+plain+"user_backup=p;")...)
	c.sh.Prelude += "\n" + `export HIGHWATER_BOOTSTRAP_SERVER=b1.example.com:9092`
	c.sh.Map("east:9092", fmt.Sprint(host(1), ":", c.ports[3]))
	c.addStore()
	c.create("orders", "1")
	c.await("highwater consumer-groups --group billing --topic orders --reset-offsets --to-earliest --execute | grep NEW-OFFSET")
	c.run("openssl rand -base64 32 >backup.key")
	c.run("echo 'security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n" + plain + "username=backup password=p;' >backup.properties")

	page := c.backupPage("operations/backup/access")
	page.Once("Read")
	page.Once("DescribeConfigs")
	c.settle()
	page.Once("--strict")
	c.run("highwater backup run $STORE --bootstrap-server east:9092 --command-config backup.properties --once --strict")
}

func TestBackupRunbook(t *testing.T) {
	const once = "highwater backup run $STORE --once"
	c := started(t, 2)
	c.addStore()
	c.create("orders", "1,2")
	c.write("orders", 1, 0, 3)
	c.run("openssl rand 32 >backup.key; " + once)
	c.stop(2)
	c.settle()
	c.run(once + "; [ $? = 1 ]")
	page := c.backupPage("runbooks/backup")
	page.Once("list", shows("behind: "))
	c.start(2)
	c.awaitHealth()
	c.run(once)
	c.run("highwater backup list $STORE --limit 1 | tail -n 1 | grep -e '-$'")
}
