package maintain

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/admin"
	"github.com/highwater/highwater/internal/cli/clitest"
	"github.com/highwater/highwater/internal/cli/tool"
)

const setDefault = "--alter --entity-type brokers --entity-default --add-config "

func TestUndelete(t *testing.T) {
	t.Parallel()
	v := clitest.Start(t)
	f := func(run func(*tool.Env) int, args string, status int, want string) {
		t.Helper()
		if got, out := v.Run(t.Context(), run, strings.NewReader(""), strings.Fields(args)...); got != status || !strings.Contains(out, want) {
			t.Fatalf("%s ended with %d and printed\n%s\nwant %d and %s", args, got, out, status, want)
		}
	}
	f(RunUndelete, "", 2, "name a topic")
	f(RunUndelete, "--list --purge", 2, "only one")
	f(RunUndelete, "--list", 0, "retention.ms is not set")
	f(RunUndelete, "--topic a", 1, "TOPIC-N.*-delete")
	f(admin.RunConfigs, setDefault+"highwater.protected.topics=*", 1, "not a regular expression")
	f(admin.RunConfigs, setDefault+"highwater.deleted.topics.retention.ms=3600000,highwater.protected.topics=[x,pay.*]", 0, "")
	v.Create("payments")
	f(admin.RunTopics, "--delete --topic payments", 1, "it matches 'pay.*'")

	v.Create("a", "retention.ms=77777777")
	id := v.Image().Topic("a").ID.String()
	f(admin.RunTopics, "--delete --topic a", 0, "")
	f(RunUndelete, "--list", 0, id)
	f(RunUndelete, "--topic a --dry-run", 0, "everybody, because there is no authorizer")
	f(RunUndelete, "--topic a --dry-run --as __transaction_state", 2, "internal topic")
	f(RunUndelete, "--topic a --purge", 1, "Nothing was changed")
	v.Create("a")
	f(RunUndelete, "--topic a --yes", 1, "--as NAME")
	f(admin.RunTopics, "--delete --topic a", 0, "")
	f(RunUndelete, "--topic a --yes", 1, "--topic-id")
	f(RunUndelete, "--topic a --yes --as __consumer_offsets --topic-id "+id, 2, "internal topic")
	f(RunUndelete, "--topic a --yes --as b --topic-id "+id, 0, "Restored b.")
	f(admin.RunTopics, "--describe --topic b", 0, "retention.ms=77777777")
	f(RunUndelete, "--topic a --purge --yes", 0, "Purged a.")
	f(RunUndelete, "--topic a --yes", 1, "No such topic is kept")
}

func TestUndeleteWithACLs(t *testing.T) {
	t.Parallel()
	v := clitest.StartSecured(t)
	v.Until("admin", admin.RunConfigs, setDefault+"highwater.deleted.topics.retention.ms=3600000", "Completed")
	v.Until("admin", admin.RunTopics, "--create --topic orders", "Created")
	v.Until("admin", admin.RunACLs, "--add --allow-principal User:shop --operation Read --topic ord --resource-pattern-type prefixed", "Adding")
	v.Until("admin", admin.RunTopics, "--delete --topic orders", "")
	v.Until("ops", RunUndelete, "--list", "needs Alter on the cluster")
	v.Until("admin", admin.RunACLs, "--add --allow-principal User:ops --operation Alter --cluster", "Adding")
	v.Until("ops", RunUndelete, "--topic orders --dry-run", "allow User:shop from host *")
	v.Until("ops", RunUndelete, "--topic orders --as other --dry-run", "no ACL matches")
	v.Until("ops", RunUndelete, "--topic orders --yes", "Restored orders.")
}

func TestSafeguardThatGuardsNothing(t *testing.T) {
	t.Parallel()
	v := clitest.StartSecured(t)
	v.Until("admin", admin.RunTopics, "--create --topic orders-eu", "Created")
	v.Until("admin", admin.RunConfigs, setDefault+"highwater.protected.topics=[orders-,orders-.*,Orders-eu]", "'orders-' matches no topic")
	keys := []string{"min.insync.racks", "protected.topics"} // the controller refuses closer misses
	for _, key := range keys {
		v.Until("admin", admin.RunConfigs, setDefault+key+"=2", key+" is unknown")
	}
	v.Until("admin", RunDoctor, "", "match no topic: orders-, Orders-eu\n")
	v.Until("admin", RunDoctor, "", "keys are unknown: "+strings.Join(keys, ", "))
}
