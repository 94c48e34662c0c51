package jolokia

import (
	"fmt"
	"strings"
	"testing"
)

func TestPolicy(t *testing.T) {
	f := func(policy, request, want string) {
		t.Helper()
		a := agent()
		var err error
		a.Policy, err = ParsePolicy(strings.NewReader("<restrict>" + policy + "</restrict>"))
		got := fmt.Sprint(err)
		if err == nil {
			got = ask(t, a, request)
		}
		if !strings.HasPrefix(got, want) {
			t.Errorf("%s, %s:\n got %s\nwant %s", policy, request, got, want)
		}
	}
	const count, all = "/read/k:name=A,type=T/Count", "/read/k:name=A,*"
	f("", count, "3")
	// The requests of package httptest claim to be from 192.0.2.1.
	for host, want := range map[string]string{"192.0.2.1": "3", "192.0.2.0/24": "3", "192.0.0.0/255.255.0.0": "3", "192.0.2.2": "403",
		"localhost": "403", "name": "403", "192.0.0.0/255.0.255.0": "<host> in <remote>"} {
		f("<remote><host>"+host+"</host></remote>", count, want)
	}
	f("<remote/>", count, "403")
	f("<http><method>post</method></http>", count, "403")
	f("<http><method>GET</method></http>", count, "3")
	f("<cors><strict-checking/></cors>", count, "403")
	for _, request := range []string{count, all, "/read/k:name=Missing", "/list", "/search/k:*", "/version"} {
		f("<commands/>", request, "403")
	}
	f("<commands><command>exec</command></commands>", "/exec/k:name=A/x", "403")
	const bean = "<mbean><name>k:name=A,*</name><attribute>C*</attribute></mbean>"
	f("<commands/><allow>"+bean+"</allow>", "/read/k:*", `{"k:name=A,type=T":{"Count":3}}`)
	f("<commands/><allow><mbean><name>k:type=T,name=A</name></mbean>"+bean+"</allow>", count, "403")
	f("<commands/><allow>"+bean+"<mbean><name>k:name=A,*</name></mbean></allow>", count, "403")
	f("<deny>"+bean+"</deny>", all, `{"k:name=A,type=T":{"Value":null}}`)
	f("<deny>"+bean+"</deny>", count, "403")
	f("<deny>"+bean+"<mbean><name>k:name=A,*</name></mbean></deny>", count, "403")
	f("<filter><mbean>k:name=B</mbean></filter>", "/search/k:*", `["k:name=A,type=T"]`)
	f("<future/>", count, "<future> is not supported")
	f("<deny><mbean><attribute>*</attribute></mbean></deny>", count, "<mbean> in <deny>")
}
