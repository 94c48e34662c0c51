package cli

import (
	"strings"
	"testing"
)

// TestConfigsOfEverything describes brokers and users without naming any. The output should list
// each broker as well as the cluster-wide default. A user's quotas and SCRAM credentials should
// appear together, without any password.
func TestConfigsOfEverything(t *testing.T) {
	v := startTestNode(t)
	v.create("t")
	for _, args := range []string{
		"--entity-type brokers --entity-default --add-config message.max.bytes=2000000",
		"--entity-type brokers --entity-name 1 --add-config log.cleaner.threads=2",
		"--entity-type users --entity-name alice --add-config producer_byte_rate=1000",
		"--entity-type users --entity-name alice --add-config SCRAM-SHA-256=[iterations=8192,password=secret]",
		"--entity-type topics --entity-name t --add-config cleanup.policy=[compact,delete],retention.ms=5",
	} {
		v.expect("Completed updating", runConfigs, append([]string{"--alter"}, strings.Fields(args)...)...)
	}
	v.expect(`Dynamic configs for broker 1 are:
  log.cleaner.threads=2 sensitive=false synonyms={DYNAMIC_BROKER_CONFIG:log.cleaner.threads=2, DEFAULT_CONFIG:log.cleaner.threads=1}
Default configs for brokers in the cluster are:
  message.max.bytes=2000000 sensitive=false synonyms={DYNAMIC_DEFAULT_BROKER_CONFIG:message.max.bytes=2000000}
`, runConfigs, "--describe", "--entity-type", "brokers")
	v.expect(`Quota configs for user-principal 'alice' are producer_byte_rate=1000.0
SCRAM credential configs for user-principal 'alice' are SCRAM-SHA-256=iterations=8192
`, runConfigs, "--describe", "--entity-type", "users")
	v.expect("  cleanup.policy=compact,delete sensitive=false ", runConfigs, "--describe", "--topic", "t")
	if status, out := v.tool(t.Context(), runConfigs, nil, "--alter", "--user", "alice", "--delete-config", "consumer_byte_rate"); status != 1 || !strings.Contains(out, "Invalid config(s): consumer_byte_rate") {
		t.Errorf("status %d\n%s", status, out)
	}
}

// TestResetWithinLog resets a group's offset to positions outside of the log. The offset should be
// clamped to the nearest end of the log, and nothing should change without --execute.
func TestResetWithinLog(t *testing.T) {
	v := startTestNode(t)
	v.create("a")
	v.expect("", runVerifiableProducer, "--topic", "a", "--max-messages", "10")
	file := writePlan(t, `{"partitions":[{"topic":"a","partition":0,"offset":2}]}`)
	v.expect("low_watermark: 2", runDeleteRecords, "--offset-json-file", file)
	reset := func(want string, args ...string) {
		t.Helper()
		v.expect(want, runConsumerGroups, append([]string{"--reset-offsets", "--group", "g", "--topic", "a"}, args...)...)
	}
	at := func(offset string) {
		t.Helper()
		v.expect("g               a               0          "+offset+" ", runConsumerGroups, "--describe", "--group", "g")
	}
	reset("a               0          5\n", "--to-offset", "5", "--execute")
	at("5 ")
	reset("a               0          2\n", "--shift-by", "-100")
	at("5 ")
	reset("a               0          2\n", "--shift-by", "-100", "--execute")
	at("2 ")
	reset("a               0          10\n", "--shift-by", "+100", "--execute")
	at("10")
	reset("New offset (99) is higher than latest offset for topic partition a-0. Value will be set to 10.", "--to-offset", "99", "--execute")
	at("10")
}

func TestScramSecretStaysHidden(t *testing.T) {
	err := new(configsTool).alterScram("a", []Property{{"SCRAM-SHA-512", "pasword=hunter2"}}, nil)
	if err == nil || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("got %v", err)
	}
}
