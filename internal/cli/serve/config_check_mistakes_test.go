package serve

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/testkit/fixture"
)

// The files are without mistakes. Blanks separate their lines, and * is the plug-in's prefix.
const (
	soundBroker = `process.roles=broker node.id=1 controller.quorum.voters=2@127.0.0.1:1 controller.listener.names=CONTROLLER
		listeners=PLAINTEXT://127.0.0.1:9092 log.dirs=DIR/data `
	soundOwn = `broker.rack=east highwater.http.listener=http://:9404 highwater.http.users=me:geheim highwater.console.hosts=proxy,[::1]
		highwater.console.listener.name=PLAINTEXT highwater.metadata.backup.dir=DIR/keys highwater.server.log.file=DIR/server.log
		highwater.standby.client.config=DIR/link highwater.telemetry.otlp.endpoint=http://127.0.0.1:1/v1/metrics highwater.telemetry.otlp.headers=a=geheim `
	soundTiers = `remote.log.storage.system.enable=true remote.log.storage.manager.class.name=io.aiven.kafka.tieredstorage.RemoteStorageManager
		*chunk.size=1024 rlmm.config.remote.log.metadata.topic.num.partitions=5 `
	soundDir = soundTiers + `*storage.backend.class=io.aiven.kafka.tieredstorage.storage.filesystem.FileSystemStorage *storage.root=DIR/keys `
	soundS3  = soundTiers + `*storage.backend.class=io.aiven.kafka.tieredstorage.storage.s3.S3Storage *storage.s3.bucket.name=bucket
		*storage.s3.region=test *storage.s3.endpoint.url=http://127.0.0.1:1 `
	soundLogin   = `*storage.aws.access.key.id=me *storage.aws.secret.access.key=geheim *storage.aws.session.token=geheim `
	soundOptions = `*key.prefix=east/ *key.prefix.mask=false *segment.format=kafka *upload.rate.limit.bytes.per.second=2000000 *compression.enabled=true
		*compression.heuristic.enabled=true *custom.metadata.fields.include=REMOTE_SIZE *storage.s3.storage.class=STANDARD
		*storage.s3.path.style.access.enabled=true *storage.aws.certificate.check.enabled=true *storage.s3.multipart.upload.part.size=6000000
		*storage.s3.api.call.timeout=1000 *storage.s3.api.call.attempt.timeout=1000 rlmm.config.remote.log.metadata.topic.replication.factor=3
		rlmm.config.remote.log.metadata.topic.min.isr=2 rlmm.config.remote.log.metadata.topic.retention.ms=-1 `
	soundPair = `*encryption.key.pair.id=a *encryption.key.pairs=a *encryption.key.pairs.a.public.key.file=DIR/keys/test-public.pem
		*encryption.key.pairs.a.private.key.file=DIR/keys/test-private.pem `
)

// mistakeRig checks files whose paths lead into one directory.
type mistakeRig struct {
	*testing.T
	dir string
}

func newMistakeRig(t *testing.T) mistakeRig {
	dir := fixture.Unpack(t, "tiered-aiven-4.3")
	tooltest.WriteIn(t, dir, "link", "security.protocol=PLAINTEXT")
	tooltest.WriteIn(t, dir, "login", "aws.access.key.id=me\naws.secret.access.key=geheim")
	return mistakeRig{t, dir}
}

func (m mistakeRig) keys(lines string) map[string]string {
	keys := map[string]string{}
	for line := range strings.FieldsSeq(lines) {
		key, value, _ := strings.Cut(line, "=")
		keys[strings.Replace(key, "*", "rsm.config.", 1)] = strings.Replace(value, "DIR", m.dir, 1)
	}
	return keys
}

func (m mistakeRig) explain(keys map[string]string) *config.Report {
	var text strings.Builder
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		fmt.Fprintf(&text, "%s=%s\n", key, keys[key])
	}
	p, err := config.ParseProperties([]byte(text.String()))
	if err != nil {
		m.Fatal(err)
	}
	return explainNode("file", p)
}

// findings leaves out advice.
func (m mistakeRig) findings(keys map[string]string) (all string) {
	for _, f := range m.explain(keys).Findings {
		if f.Level != config.LevelAdvice {
			all += fmt.Sprintf("%s: %s %s %s\n", f.Level, f.Key, f.Text, f.Fix)
		}
	}
	if strings.Contains(all, "geheim") {
		m.Errorf("a secret is shown:\n%s", all)
	}
	return all
}

// sweep writes one line of a file in each wrong way.
func (m mistakeRig) sweep(file, key, value string) {
	wrong := [][2]string{{strings.ToUpper(key[:1]) + key[1:], value}, {key[:len(key)-1] + strings.ToUpper(key[len(key)-1:]), value}, {key + "x", value}}
	for _, form := range []string{`"%s"`, `'%s'`, `“%s”`, `[%s]`, `<%s>`, `%s # why`, `%s // why`} {
		wrong = append(wrong, [2]string{key, fmt.Sprintf(form, value)})
	}
	if strings.HasPrefix(value, m.dir) && key != "highwater.server.log.file" { // the node creates that
		wrong = append(wrong, [2]string{key, value + "-missing"})
	}
	// Only the operator knows the right case of the others, unless it makes no difference.
	caseMatters := slices.ContainsFunc([]string{".class", ".class.name", ".region", ".bucket.name", ".format", ".access", ".validation", ".pair.id", ".include"},
		func(suffix string) bool { return strings.HasSuffix(key, suffix) })
	if caseMatters {
		wrong = append(wrong, [2]string{key, strings.ToUpper(value[:1]) + strings.ToLower(value[1:])})
	}
	for _, line := range wrong {
		keys := m.keys(soundBroker + file)
		delete(keys, key)
		keys[line[0]] = line[1]
		// A mistyped key of the plug-in may be named by way of the key that needs it.
		got := m.findings(keys)
		if got == "" || (line[0] == key && !strings.Contains(got, key)) {
			m.Errorf("%s=%s is not named:\n%s", line[0], line[1], got)
		}
	}
}

func TestMistakesInEveryKey(t *testing.T) {
	m, swept := newMistakeRig(t), map[string]bool{}
	for _, file := range []string{soundOwn, soundDir + soundPair + "*encryption.enabled=true", soundS3 + soundLogin + soundOptions, soundS3 + "*storage.aws.credentials.file=DIR/login"} {
		if got := m.findings(m.keys(soundBroker + file)); got != "" {
			t.Fatalf("a sound file has findings:\n%s", got)
		}
		for key, value := range m.keys(file) {
			m.sweep(file, key, value)
			swept[key] = true
		}
	}
	for _, k := range config.BrokerTable.Keys {
		ofTiers := strings.Contains(k.Name, "remote.") || strings.HasPrefix(k.Name, "log.local.")
		if (k.Ours || ofTiers) && !swept[k.Name] {
			m.sweep(soundDir, k.Name, cmp.Or(k.Default, "x"))
		}
	}
}

// Earlier releases start with these files, so none of the findings may be an error.
func TestSuspectedMistakesStillStart(t *testing.T) {
	m := newMistakeRig(t)
	f := func(lines, want string) {
		t.Helper()
		if got := m.findings(m.keys(soundBroker + lines)); !strings.Contains(got, want) || strings.Contains("\n"+got, "\nerror:") {
			t.Errorf("%s:\ngot  %s\nwant %s", lines, got, want)
		}
	}
	f(soundDir+`*key.prefix="east/"`, "keep it")
	f(soundDir+"*storage.root=DIR/link", "not a directory")
	f(soundDir+soundPair, "not encrypted")
	f(soundDir+"rlmm.config.replication.factor=1", "Did you mean rlmm.config.remote.log.metadata.topic.replication.factor?")
	f(soundDir+"remote.log.metadata.manager.impl.prefix=RLMM.config.", "rlmm.config.remote.log.metadata.topic.num.partitions")
	f(soundS3+soundLogin+"*key.prefix=s3://bucket/east/", "is a URL")
	f("*storage.backend.class=any", "remote.log.storage.system.enable is not set")
	f("highwater.http.users=me:geheim", "no effect without highwater.http.listener")
	f("highwater.recovery.hold.deletions=true", "no effect in a file")
	f(soundOwn+"highwater.console.hosts=*.example.com", "matches no host")
	f("highwater.standby.client.config=DIR/moved", "moved")
	for text, want := range map[string]string{
		"":                       "sets nothing",
		"security.protocoll=SSL": "did you mean security.protocol?",
		"geheim":                 "line 1: the key is unknown",
		"sasl.mechanism=PLAIN":   "security.protocol is PLAINTEXT",
		"security.protocol=SSL\nssl.truststore.location=" + m.dir + "/moved":                  "ssl.truststore.location",
		"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=a required": "sasl.jaas.config",
	} {
		f("highwater.standby.client.config="+tooltest.WriteIn(t, m.dir, "link", text), want)
	}
	t.Setenv("KAFKA_OPTS", "-Djavax.net.ssl.trustStore="+m.dir+"/moved")
	f(soundS3+soundLogin, "trusts only the system's authorities")

	if got := m.explain(m.keys(soundBroker + soundDir + `*key.prefix="east/"`)).Broker().RemoteStoreKeys()["key.prefix"]; got != `"east/"` {
		t.Errorf("the prefix became %s", got)
	}
}

func TestMistakesInRacks(t *testing.T) {
	m := mistakeRig{t, t.TempDir()}
	f := func(a, b string, want bool) {
		t.Helper()
		var reports []*config.Report
		for _, rack := range []string{a, b} {
			keys := m.keys(soundBroker)
			keys["broker.rack"] = rack
			reports = append(reports, m.explain(keys))
		}
		if got := fmt.Sprint(config.CheckTogether(reports)); strings.Contains(got, "spelling") != want {
			t.Errorf("%s and %s: %s", a, b, got)
		}
	}
	for _, rack := range []string{"East-1", `"east-1"`, "[east-1]", "east-1 # new", "east_1", "east - 1"} {
		f("east-1", rack, true)
	}
	f("east", "east", false)
	f("row #1", "row #2", false)
	f("1-11", "11-1", false)
}
