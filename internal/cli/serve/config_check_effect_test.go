package serve

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/config"
)

func TestSecuritySettingsThatReachNoListener(t *testing.T) {
	b := newBench(t)
	const (
		inForce, harmless, mistake = "in force", "no effect", "no effect, a mistake"

		inner, onHTTP, onController = "listener.name.inner.", "listener.name.http.", "listener.name.controller."
		users, certificates         = "plain.sasl.jaas.config=" + tooltest.PlainModule + `user_a="hunter2";`, "ssl.client.auth=required"
		scram, store                = "sasl.jaas.config=" + kafkaSecurity + `scram.ScramLoginModule required username="a" password="b";`, "ssl.keystore.location={FILES}/node.pem"
		http, https                 = "highwater.http.listener=http://h:9404", "highwater.http.listener=https://h:9404\n" + store
		protocols                   = "listener.security.protocol.map=INNER:PLAINTEXT,CLIENT:SASL_PLAINTEXT,"
		broker                      = "process.roles=broker\nnode.id=2\nlisteners=INNER://h:9091\n" + protocols + "CONTROLLER:SASL_SSL\nsasl.mechanism.controller.protocol=SCRAM-SHA-256\n" +
			onController + "scram-sha-256." + scram
		controller = "process.roles=controller\nlisteners=CONTROLLER://h:9093\nlistener.security.protocol.map=INNER:SSL,CLIENT:SASL_SSL,CONTROLLER:PLAINTEXT"
	)
	f := func(want, line string, others ...string) {
		t.Helper()
		key, _, _ := strings.Cut(line, "=")
		file := b.prepare(singleFile, append(others, line)...)
		_, out, _ := tooltest.Call(t, RunConfig, "check", "--json", file)
		var all checked
		if err := json.Unmarshal([]byte(out), &all); err != nil {
			t.Fatal(err)
		}
		r := all.Files[0]
		got := r.Keys[slices.IndexFunc(r.Keys, func(k config.ReportKey) bool { return k.Key == key })].Effect
		for _, found := range r.Findings {
			if found.Key == key && found.Level == config.LevelMistake && !strings.Contains(found.Text, "times in the file") {
				got += ", a mistake"
			}
		}
		if got != want {
			t.Errorf("%s with %q: %s, want %s", line, others, got, want)
		}
		if want == mistake {
			if started, log := b.start(file, nil); !started || !strings.Contains(log, key+" has no effect") || strings.Contains(log+out, "hunter2") {
				t.Errorf("%s: started: %t, without a warning or with a password", line, started)
			}
		}
	}
	f(mistake, onHTTP+certificates, http)
	f(mistake, onHTTP+users, https)
	f(harmless, onHTTP+store, http)
	f(inForce, onHTTP+certificates, https)
	f(mistake, inner+certificates)
	f(mistake, onClient+"ssl.client.auth=requested")
	f(harmless, inner+"ssl.client.auth=none")
	f(harmless, inner+store)
	f(mistake, inner+users)
	f(mistake, inner+"scram-sha-256."+scram)
	f(mistake, inner+"sasl.enabled.mechanisms=PLAIN")
	f(harmless, inner+"connections.max.reauth.ms=1000")
	f(inForce, inner+"max.connections=100")
	f(inForce, onClient+users)
	f(mistake, onClient+users, "sasl.enabled.mechanisms=SCRAM-SHA-512")
	f(mistake, onClient+strings.TrimPrefix(users, "plain."))
	f(harmless, onClient+"scram-sha-256."+scram)
	f(harmless, onClient+"sasl.kerberos.service.name=kafka")
	f(mistake, "listener.name.other."+certificates)
	f(mistake, "listener.name.CLIENT."+users)
	f(mistake, "listener.name.spare."+certificates, protocols+"CONTROLLER:PLAINTEXT,SPARE:SSL")
	f(mistake, certificates, http)
	f(inForce, certificates, https)
	f(inForce, certificates, clientTLS)
	f(harmless, store)
	f(harmless, "sasl.enabled.mechanisms=PLAIN", "listener.security.protocol.map=INNER:PLAINTEXT,CLIENT:PLAINTEXT,CONTROLLER:PLAINTEXT")

	// Nodes connect to listeners that they don't have, and both roles may share their settings.
	f(inForce, onController+store, broker)
	f(inForce, store, broker)
	f(inForce, onController+"scram-sha-256."+scram, broker)
	f(harmless, onController+users, broker)
	f(inForce, inner+store, controller)
	f(harmless, onClient+users, controller)
	f(harmless, onClient+certificates, controller)
	f(inForce, onClient+certificates, controller, http) // for the console
}

func TestCheckAndStartAgreeOnDirectories(t *testing.T) {
	b := newBench(t)
	// The file's directories are data, with the metadata, and second. A name without content
	// becomes a directory.
	f := func(level config.Level, slip, name, content string) {
		t.Helper()
		file := b.prepare(singleFile, "log.dirs={DIR}/data,{DIR}/second", slip)
		dir := filepath.Dir(file)
		meta, err := os.ReadFile(dir + "/data/meta.properties")
		if err == nil {
			err = os.MkdirAll(dir+"/second", 0o700)
		}
		if err == nil && content == "" {
			err = os.MkdirAll(dir+"/"+name, 0o700)
		}
		if err != nil {
			t.Fatal(err)
		}
		tooltest.WriteIn(t, dir, "second/meta.properties", "version=1\nnode.id=1\ncluster.id=4L6g3nShT-eMCtK--X86sw\n")
		if content != "" {
			tooltest.WriteIn(t, dir, name, strings.ReplaceAll(content, "{META}", string(meta)))
		}
		_, errors, findings := b.check(file)
		started, _ := b.start(file, nil)
		if fatal := level == config.LevelError; fatal != (errors > 0) || started != (!fatal && level != config.LevelUnknown) ||
			!strings.Contains(findings, string(level)+" ") || (level == config.LevelMistake && !strings.Contains(findings, "offline")) {
			t.Errorf("%q, %s: started: %t, want the level %q in:\n%s", slip, name, started, level, findings)
		}
	}
	f("", "", "second/lost+found", "")
	f(config.LevelError, "log.dirs={DIR}/file\nmetadata.log.dir={DIR}/file", "file", "x")
	f(config.LevelError, "log.dirs={DIR}/file/a\nmetadata.log.dir={DIR}/file/a", "file", "x")
	f(config.LevelError, "log.dirs={DIR}/new\nmetadata.log.dir={DIR}/file", "file", "x")
	f(config.LevelError, "log.dirs={DIR}/file", "file", "x")
	f(config.LevelMistake, "log.dirs={DIR}/data,{DIR}/file", "file", "x")
	f(config.LevelError, "", "second/backup", "")
	f("", "process.roles=controller\nlisteners=CONTROLLER://h:9093", "second/backup", "")
	f(config.LevelError, "", "second/meta.properties", "{META}")
	f(config.LevelError, "", "second/meta.properties", "version=1\nnode.id=1\ncluster.id=other\n")
	f(config.LevelError, "", "data/meta.properties", "{META}\nnode.id=2\n")
	f(config.LevelError, "metadata.log.dir={DIR}/new", "new", "")
	const anotherNode = "node.id=2\ncontroller.quorum.voters=2@h:9093\n"
	f(config.LevelUnknown, anotherNode, "second/backup", "")
	f(config.LevelUnknown, anotherNode+"metadata.log.dir={DIR}/new", "new", "")
}

func TestCheckAndStartAgreeOnOwnSCRAMUser(t *testing.T) {
	b := newBench(t)
	const entry = "listener.name.controller.scram-sha-256.sasl.jaas.config=" + kafkaSecurity + "scram.ScramLoginModule required "
	file := b.prepare(singleFile, "listener.security.protocol.map=INNER:PLAINTEXT,CLIENT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
		"sasl.enabled.mechanisms=SCRAM-SHA-256", "sasl.mechanism.controller.protocol=SCRAM-SHA-256")
	f := func(login string, want bool) {
		t.Helper()
		b.follow(file, entry+login)
		if _, errors, findings := b.check(file); want == (errors > 0) {
			t.Fatalf("%s: %d errors:\n%s", login, errors, findings)
		}
		if started, log := b.start(file, nil); started != want {
			t.Fatalf("%s: started: %t\n%s", login, started, log)
		}
	}
	const right = `username="a" password="hunter2";`
	f(right, false)
	if err := os.RemoveAll(filepath.Dir(file) + "/data"); err != nil {
		t.Fatal(err)
	}
	if _, errors, findings := b.check(file); errors > 0 {
		t.Errorf("the format command may still add the user:\n%s", findings)
	}
	tooltest.Call(t, RunStorage, "format", "-t", "4L6g3nShT-eMCtK--X86sw", "-c", file, "--add-scram", "SCRAM-SHA-256=[name=a,password=hunter2]")
	for range 2 { // with the bootstrap records, and then with the log
		f(`username="b" password="hunter2";`, false)
		f(`username="a" password="other";`, false)
		f(right, true)
	}
}
