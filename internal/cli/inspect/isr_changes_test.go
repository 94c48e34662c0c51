package inspect

import (
	"context"
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/client"
)

// pastISRChanges stops the tool when it begins to wait for new changes.
func pastISRChanges(e *tool.Env) int {
	e.Context, e.Stoppable = context.WithCancel(e.Context)
	e.Args = append(e.Args, "--from-beginning")
	RunISRChanges(e)
	return 0 // its own status says that it was stopped
}

func TestISRChangesShowsDescribedTopics(t *testing.T) {
	v := clitest.StartSecured(t)
	lost := v.AddBroker(2)
	v.Until("admin", admin.RunTopics, "--create --topic seen --replica-assignment 2", "Created")
	v.Until("admin", admin.RunTopics, "--create --topic secret --replica-assignment 2", "Created")
	lost.Fence()
	v.Until("admin", admin.RunACLs, "--add --allow-principal User:ops --operation Describe --topic seen", "Adding")
	if out := v.Until("ops", pastISRChanges, "", " seen-0: leader 2 -> none, ISR "); strings.Contains(out, "secret") {
		t.Errorf("printed\n%s", out)
	}
	v.Until("admin", admin.RunACLs, "--add --allow-principal User:ops --operation ClusterAction --cluster", "Adding")
	v.Until("ops", pastISRChanges, "", " secret-0: leader 2 -> none, ISR ")
}

// The node's brokers need SASL, but its controllers' listener doesn't offer it.
func TestISRChangesExplainsRefusedLogin(t *testing.T) {
	v := clitest.StartSecured(t)
	quorum := v.Until("admin", func(e *tool.Env) int {
		e.Args = append(e.Args, "describe", "--status")
		return admin.RunMetadataQuorum(e)
	}, "", "CONTROLLER://")
	controller := regexp.MustCompile(`CONTROLLER://([\d.:]+)`).FindStringSubmatch(quorum)[1]
	f := func(key, addr, password string, wantHint bool) {
		t.Helper()
		_, _, errs := tooltest.Call(t, func(e *tool.Env) int {
			a, err := e.NewAdmin([]client.Property{
				{Key: key, Value: addr}, {Key: "security.protocol", Value: "SASL_PLAINTEXT"}, {Key: "sasl.mechanism", Value: "PLAIN"},
				{Key: "sasl.jaas.config", Value: tooltest.PlainModule + "username=admin password=" + password + ";"},
			})
			if err != nil {
				t.Fatal(err)
			}
			defer a.Close()
			if (&isrWatcher{e: e}).watchLog(newLiveSource(a), false) == nil { // as with a broker of Kafka
				t.Error("the login was accepted")
			}
			return 0
		})
		const hint = "The controllers' listener refuses these settings. Give its own in --command-config, with --bootstrap-controller."
		if strings.Contains(errs, hint) != wantHint {
			t.Errorf("%s with password %s printed\n%s", key, password, errs)
		}
	}
	f("bootstrap.servers", v.Addr, "p", true)
	f("bootstrap.servers", v.Addr, "wrong", false)     // the broker refuses
	f("bootstrap.controllers", controller, "p", false) // the user has named the controller already
}
