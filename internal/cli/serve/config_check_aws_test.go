package serve

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/objstore/awsconf/awstest"
	"github.com/highwater/highwater/internal/objstore/objstoretest"
)

func TestCheckOfAWSProfiles(t *testing.T) {
	m, s3 := awstest.New(t), objstoretest.StartS3(objstoretest.S3Options{})
	defer s3.Close()
	m.Set("PROFILE=b")
	store := slices.DeleteFunc(s3.Properties(), func(line string) bool { return strings.Contains(line, ".aws.") || strings.Contains(line, ".endpoint.") })
	m.Write("server.properties", strings.Join(append(store, "process.roles=broker", "node.id=1", "log.dirs=$HOME/logs", "listeners=PLAINTEXT://127.0.0.1:9092",
		"controller.quorum.voters=2@127.0.0.1:1", "controller.listener.names=CONTROLLER",
		"remote.log.storage.system.enable=true", "remote.log.metadata.manager.listener.name=PLAINTEXT", "rsm.config.chunk.size=4096",
		"remote.log.storage.manager.class.name=io.aiven.kafka.tieredstorage.RemoteStorageManager"), "\n"))
	f := func(profile, option string, wantStatus int, pattern string, want bool) {
		t.Helper()
		m.Write(".aws/config", profile)
		status, out, _ := tooltest.Call(t, RunConfig, append([]string{"check", m.Home + "/server.properties"}, strings.Fields(option)...)...)
		if status != wantStatus || regexp.MustCompile(pattern).MatchString(out) != want || strings.Contains(out, objstoretest.SecretKey+"\n") {
			t.Errorf("%q: status %d; want %d, and a match of %s: %t\n%s", profile, status, wantStatus, pattern, want, out)
		}
	}
	plain := "[profile b]\naws_access_key_id = " + objstoretest.AccessKeyID + "\naws_secret_access_key = " + objstoretest.SecretKey + "\n"
	endpoint, own := "endpoint_url = "+s3.URL(), "--override rsm.config.storage.s3.endpoint.url="+s3.URL()
	f(plain, "", 0, `remote storage does not work`, false)
	f(plain+endpoint, "", 0, `remote storage does not work`, false)
	f(plain+"endpoint_url = own", "", 0, `advice .*the node starts, but .*endpoint_url of the profile "b"`, true)
	f("\ufeff"+plain, own, 0, `the node starts, but`, false)
	f(plain+"x", own, 0, `advice .*the node starts, but .*line 4 is neither`, true)
	f("", "", 0, `advice .*the node starts, but .* names the profile "b"`, true)
	f("", own+" --remote", 1, `mistake The remote store does not work: .* names the profile "b"`, true)
	f(plain+endpoint, "--remote", 0, `deleted.\n +The credentials come from the keys of the profile "b". The server is http`, true)
	f(plain+"role_arn = r", own+" --remote", 1, `The credentials come from the role r`, true)
	m.Set("-Daws.maxAttempts=3 -Daws.accessKeyId=" + objstoretest.AccessKeyID + " -Daws.secretAccessKey=" + objstoretest.SecretKey)
	f("", own+" --remote", 0, `The credentials come from -Daws.accessKeyId`, true)
	f("", own, 0, `-Daws.maxAttempts in KAFKA_OPTS`, true)
	f("", own, 0, `-Daws.accessKeyId in KAFKA_OPTS`, false)
}
