//go:build system

package containers

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/test/manual"
)

// TestFamilies writes a record with the tools under each family's names. It then replaces the
// containers, so that only named volumes remain, and reads the record.
func TestFamilies(t *testing.T) {
	t.Parallel()
	const (
		write = " --bootstrap-server localhost:9092 --topic greetings"
		read  = write + " --partition 0 --offset earliest --max-messages 1 --timeout-ms 60000"
	)
	f := func(family, producer, consumer, data string) {
		t.Run(family, func(t *testing.T) {
			t.Parallel()
			p := newProject(t, "testdata/"+family+".yaml")
			p.up()
			p.shell("kafka", "echo hello | "+producer+write)
			p.shell("kafka", "test -d "+data+"/greetings-0")
			first := p.containers("kafka")[0]
			run(t, "docker", "stop", "--time", "60", first)
			if log := logs(t, first); !strings.Contains(log, "shut down completed") || strings.Contains(log, "volume") {
				t.Errorf("want a clean stop and no warning about the volume:\n%s", log)
			}
			p.up("--force-recreate", "--renew-anon-volumes")
			if got := p.shell("kafka", consumer+read); got != "hello" {
				t.Errorf("a new container has %q, want hello", got)
			}
		})
	}
	f("apache", "/opt/kafka/bin/kafka-console-producer.sh", "/opt/kafka/bin/kafka-console-consumer.sh", "/tmp/kraft-combined-logs")
	f("confluent", "kafka-console-producer", "/usr/bin/kafka-console-consumer", "/var/lib/kafka/data")
	f("bitnami", "kafka-console-producer.sh --command-config /opt/bitnami/kafka/config/producer.properties",
		"/opt/bitnami/kafka/bin/kafka-console-consumer.sh --command-config /opt/bitnami/kafka/config/consumer.properties", "/bitnami/kafka/data")
}

// TestAlone runs the image without variables and volumes, and looks at its contents.
func TestAlone(t *testing.T) {
	t.Parallel()
	id := startAlone(t)
	for _, want := range []string{"/var/lib/kafka/data is on an anonymous volume", "Transitioning from RECOVERY to RUNNING"} {
		if log := logs(t, id); !strings.Contains(log, want) {
			t.Errorf("the log lacks %q:\n%s", want, log)
		}
	}
	run(t, "docker", "exec", id, "bash", "-exc", `
		cub kafka-ready 1 60 -b localhost:9092
		if cub kafka-ready -b localhost:9092 2 1; then exit 1; fi
		dub wait localhost 29092 60
		test "$(id -un)" = appuser
		getent hosts "$(hostname)" | grep -P "^$(hostname -i)\s"
		timeout 60 nohup printenv PATH
		test "$(grep -c BEGIN /etc/ssl/certs/ca-certificates.crt)" -gt 50
		ls /usr/share/doc/bash/copyright /usr/share/common-licenses/GPL-3 /opt/kafka/{LICENSE,licenses/go/LICENSE}
		for link in /usr/bin/*; do
			if [ "$(readlink "$link")" = busybox ]; then busybox --list | grep -Fqx "${link##*/}"; fi
		done`)
	sh := &manual.Shell{Dir: t.TempDir()}
	sh.Map("exec highwater", "exec "+id)
	page := sh.Open(t, "docs/start/containers.md")
	page.Once("docker exec")
	page.Done()
	run(t, "docker", "exec", id, "kafka-server-stop.sh") // it only sees this container's processes
	if status := run(t, "docker", "wait", id); status != "0" {
		t.Errorf("the node stopped with status %s", status)
	}
}

// startAlone starts a container with the image's defaults, and waits until its node is ready.
func startAlone(t *testing.T) (id string) {
	t.Helper()
	id = run(t, "docker", "run", "--detach", image)
	t.Cleanup(func() { run(t, "docker", "rm", "--force", "--volumes", id) })
	await(t, id, "ready", func() bool { return strings.Contains(logs(t, id), readyLine) })
	return id
}

const readyLine = "Kafka Server started"
