package inspect

import (
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
)

// The node's brokers need SASL, but its controllers' listener doesn't offer it.
func TestISRChangesExplainsRefusedLogin(t *testing.T) {
	v := clitest.StartSecured(t)
	quorum := v.Until("admin", func(e *tool.Env) int {
		e.Args = append(e.Args, "describe", "--status")
		return admin.RunMetadataQuorum(e)
	}, "", "CONTROLLER://")
	controller := regexp.MustCompile(`CONTROLLER://([\d.:]+)`).FindStringSubmatch(quorum)[1]
	f := func(option, addr, password string, wantHint bool) {
		t.Helper()
		file := tooltest.WriteIn(t, t.TempDir(), "client.properties",
			"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config="+tooltest.PlainModule+"username=admin password="+password+";")
		status, _, errs := tooltest.Call(t, RunISRChanges, option, addr, "--command-config", file)
		const hint = "The controllers' listener refuses these settings. Give its own in --command-config, with --bootstrap-controller."
		if status != 1 || strings.Contains(errs, hint) != wantHint {
			t.Errorf("%s with password %s ended with %d and printed\n%s", option, password, status, errs)
		}
	}
	f("--bootstrap-server", v.Addr, "p", true)
	f("--bootstrap-server", v.Addr, "wrong", false)     // the broker refuses
	f("--bootstrap-controller", controller, "p", false) // the user has named the controller already
}
