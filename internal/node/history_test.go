package node_test

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/testkit/wait"
)

func TestHistoryObeysACLs(t *testing.T) {
	t.Parallel()
	n, admin := startWithRecord(t, securedConsole(t, "SASL_PLAINTEXT", "sasl.enabled.mechanisms=PLAIN",
		`listener.name.users.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_reader="secret";`)...)
	u := newConsoleUser(t, n)
	wait.Equal(t, "200", func() string {
		return u.login(map[string]string{"mechanism": "PLAIN", "user": "reader", "password": "secret"})[:3]
	})
	const onlyTheStart = `000}],"topics":[],"groups":[],"events":[]`
	u.expect("watch/history?busiest=1", "", onlyTheStart)
	u.expect("watch/history?topic=t", "", onlyTheStart)
	u.expect("watch/changes", "", `"events":[]`)
	allow(t, admin, kadm.NewACLs().Allow("User:reader").Operations(kadm.OpDescribe))
	u.expect("watch/history?topic=t", "", `"name":"t","lines"`)
	u.expect("watch/changes", "", "create-topic")
	if got := u.call("watch/history", ""); strings.Contains(got, "produceTime") {
		t.Errorf("without Describe on the cluster: %s", got)
	}
	allow(t, admin, kadm.NewACLs().Allow("User:reader").Clusters().Operations(kadm.OpDescribe))
	u.expect("watch/history?minutes=360", "", "produceTime")
	u.expect("watch/history?minutes=361", "", "400 minutes must be")
}

func TestNoHistoryWithoutAConsole(t *testing.T) {
	t.Parallel()
	n, _ := startWithRecord(t, "highwater.console.access=none")
	cl := client(t, n)
	f := func(query string, code int16, want string) {
		t.Helper()
		req := kmsg.NewPtrDescribeClusterRequest()
		calls.History.Field.Set(&req.UnknownTags, []byte(query))
		resp, err := req.RequestWith(t.Context(), cl)
		if err != nil || resp.ErrorCode != code || string(calls.History.Field.Get(&resp.UnknownTags)) != want {
			t.Errorf("%s: %+v, %v", query, resp, err)
		}
	}
	f(`{"width":1,"points":1}`, 0, "null")
	f(`{"width":1,"points":1000}`, kerr.InvalidRequest.Code, "")
	f(`{`, kerr.InvalidRequest.Code, "")
}
