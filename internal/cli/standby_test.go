package cli

import (
	"errors"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/maintain"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// prints runs a tool, which may fail, and checks its output.
func prints(v *clitest.Node, want string, run func(*tool.Env) int, args string) {
	v.T.Helper()
	if _, out := v.Run(v.T.Context(), run, strings.NewReader(""), strings.Fields(args)...); !strings.Contains(out, want) {
		v.T.Errorf("%s printed\n%s\nwant %s", args, out, want)
	}
}

const alterDefaults = "--alter --entity-type brokers --entity-default "

func defaultOf(v *clitest.Node, key string) string {
	v.Settle()
	value, _ := v.Image().ConfigValue(metadata.Resource{Type: metadata.ResourceBroker}, key)
	return value
}

// order repeats a command of highwater standby until it succeeds.
func order(v *clitest.Node, args ...string) {
	v.T.Helper()
	wait.For(v.T, args[0], func() error {
		if status, out := v.Run(v.T.Context(), maintain.RunStandby, strings.NewReader(""), append(args, "--yes")...); status != 0 {
			return errors.New(out)
		}
		return nil
	})
}

func startPair(t *testing.T) (east, west *clitest.Node) {
	east, west = clitest.Start(t), clitest.StartCluster(t, "west-cluster-AAAAAAAAA", 11)
	east.Create("orders")
	order(west, "follow", "--source", east.Addr)
	wait.Equal(t, true, func() bool { return west.Image().Topic("orders") != nil })
	return east, west
}

func TestToolsOnStandby(t *testing.T) {
	const key = "highwater.protected.topics"
	east, west := startPair(t)
	local := " --command-config " + tooltest.WriteIn(t, t.TempDir(), "local", "client.id=highwater-local\n")
	prints(west, "Completed", admin.RunConfigs, alterDefaults+"--add-config "+key+"=east")
	prints(west, "Completed", admin.RunConfigs, alterDefaults+"--add-config "+key+"=west"+local)
	if e, w := defaultOf(east, key), defaultOf(west, key); e != "east" || w != "west" {
		t.Errorf("east has %q, and west %q", e, w)
	}
	prints(west, "Completed", admin.RunConfigs, "--alter --user alice --add-config producer_byte_rate=1000000")
	both := *west
	both.Addr += "," + east.Addr
	prints(&both, "Completed", admin.RunConfigs, "--alter --topic orders --add-config retention.ms=-1")
	prints(west, "client.id=highwater-local", admin.RunConfigs, "--alter --broker 11 --add-config log.cleaner.threads=2")
	prints(west, "Completed", admin.RunConfigs, "--alter --broker 11 --add-config log.cleaner.threads=2"+local)

	files := bundleOf(t, tooltest.WriteIn(t, t.TempDir(), "server.properties", ""), "--bootstrap-server", west.Addr)
	for name, want := range map[string]string{"topics": "Leader: 11", "quorum": "west-cluster", "dynamic-configs": key + "=west"} {
		if got := files["cluster/"+name+".txt"]; !strings.Contains(got, want) {
			t.Errorf("the bundle's %s.txt lacks %q:\n%s", name, want, got)
		}
	}

	east.Stop()
	prints(west, "orders:0:0", admin.RunGetOffsets, "--topic orders"+local)
	brief := tooltest.WriteIn(t, t.TempDir(), "brief", "request.timeout.ms=300\ndefault.api.timeout.ms=300\n")
	prints(west, "TimeoutException", admin.RunConfigs, alterDefaults+"--add-config "+key+"=east --command-config "+brief)
}

func TestHoldOutlastsTheRole(t *testing.T) {
	const key = "highwater.recovery.hold.deletions"
	for _, verb := range []string{"switch", "promote", "detach"} {
		t.Run(verb, func(t *testing.T) {
			east, west := startPair(t)
			prints(east, "Completed", admin.RunConfigs, alterDefaults+"--add-config log.retention.ms=1000,"+key+"=true")
			wait.Equal(t, "1000", func() string { return defaultOf(west, "log.retention.ms") })
			order(west, verb, "--force")
			if defaultOf(west, key) != "true" {
				t.Error("west applies the outdated retention")
			}
			if verb == "switch" { // one confirmation is enough
				wait.Equal(t, true, func() bool { return pair.Of(east.Image()).CopiedMetadataOffset > 0 })
				prints(west, "Completed", admin.RunConfigs, alterDefaults+"--delete-config "+key)
				wait.Equal(t, "", func() string { return defaultOf(east, key) })
			}
		})
	}
}

func TestStatusNamesAQuota(t *testing.T) {
	east, west := startPair(t)
	prints(east, "Completed", admin.RunConfigs, "--alter --entity-type clients --entity-default --add-config consumer_byte_rate=10")
	west.Await("A quota on the source throttles the copy of: orders-0", maintain.RunStandby, "status")
}

func TestStandbyHoldsNoDeletedName(t *testing.T) {
	east, west := startPair(t)
	prints(east, "", admin.RunTopics, "--delete --topic orders")
	wait.Equal(t, 1, func() int { return len(undelete.Named(west.Image(), "orders")) })
	if safeguard.HoldsName(west.Image(), "orders") {
		t.Error("after a switch, no producer could create the topic again")
	}
}
