package saslconf

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestZooKeeperClient(t *testing.T) {
	const login = ` { org.apache.zookeeper.server.auth.DigestLoginModule required username="u" password="p"; };`
	f := func(jaas, option, want string) {
		t.Helper()
		path := filepath.Join(t.TempDir(), "jaas")
		if err := os.WriteFile(path, []byte(jaas), 0o600); err != nil {
			t.Fatal(err)
		}
		t.Setenv("KAFKA_OPTS", "-Djava.security.auth.login.config="+path+" "+option)
		m, err := ZooKeeperClient()
		if got := fmt.Sprint(m, err); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f("Client"+login, "", "{u p zookeeper/zk-sasl-md5} <nil>")
	f("Other"+login, "-Dzookeeper.sasl.clientconfig=Other", "{u p zookeeper/zk-sasl-md5} <nil>")
	f("Client"+login, "-Dzookeeper.sasl.client=false", "<nil> <nil>")
	f("KafkaServer"+login, "", "<nil> <nil>")
	f("Client"+login, "-Dzookeeper.sasl.clientconfig=Other", "names the section Other")
	f(`Client { Module required username="u"; };`, "", "add the options username and password")
}
