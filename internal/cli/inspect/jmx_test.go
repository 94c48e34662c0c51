package inspect

import (
	"context"
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/observe"
	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
)

func TestJMX(t *testing.T) {
	var shortLived, late atomic.Int64
	o := observe.Options{
		HTTP: config.HTTP{Host: "127.0.0.1", Users: map[string]string{"a": "b=c"}}, Log: slog.New(slog.DiscardHandler), Jolokia: true,
		Metrics: func(_ context.Context, w *observe.Writer) {
			w.Beans("k", "T").Counter("InPerSec").Int(7, w.Label("topic", "t"))
			w.Beans("k", "T").Gauge("Size").Int(3)
			w.Beans("k", "raft-metrics").Text("current-state", "leader")
			w.Beans("k", "raft-metrics").Gauge("append-records-rate").Float(2)
			if shortLived.Add(-1) >= 0 {
				w.Beans("x", "Brief").Gauge("Size").Int(1)
			}
			if late.Add(-1) == 0 {
				late.Store(1)
				w.Beans("x", "Late").Gauge("Size").Int(2)
			}
		},
	}
	s, err := observe.Listen(o)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	login, patience := "--jmx-auth-prop a=b=c --jmx-url service:jmx:rmi:///jndi/rmi://"+s.Addr()+"/jmxrmi ", time.Duration(0)
	f := func(args string, status int, stdout, stderr string) {
		t.Helper()
		got, out, errs := tooltest.Call(t, func(e *tool.Env) int { return runJMX(e, patience) }, strings.Fields(args)...)
		out = regexp.MustCompile(`\d{13}`).ReplaceAllString(out, "MS")
		if got != status || out != stdout || !strings.Contains(errs, stderr) {
			t.Errorf("%s: status %d\n%s%s", args, got, out, errs)
		}
	}
	once := login + "--one-time --object-name "
	f(once+"k:name=Size,type=T --object-name k:type=raft-metrics", 0,
		`"time","k:type=T,name=Size:Value","k:type=raft-metrics:append-records-rate","k:type=raft-metrics:current-state"`+"\nMS,3,2.0,leader\n", "Trying to connect to JMX url: service:")
	f(once+"k:* --attributes Count,Value --report-format properties", 0, "time=MS\nk:type=T,name=InPerSec,topic=t:Count=7\nk:type=T,name=Size:Value=3\n", "")
	f(login+"--reporting-interval -1 --attributes Value --report-format CSV --date-format 'at'", 0, "time,\"at\"\nk:type=T,name=Size:Value,\"3\"\n", "")
	f(once+"k:type=T,name=Size --report-format tsv", 0, "time\tMS\nk:type=T,name=Size:Value\t3\n", "")
	f(once+"k:type=T,name=Size --attributes Value,Count", 0, "", "lacks one of these attributes")
	f(once+"k:* --attributes X", 1, "", "No matched attributes for the queried objects [k:*].")
	f(once+"k:type=X", 1, "", "No matched attributes for the queried objects [k:type=X].")
	f(once+"k:type=X --wait", 1, "", "Could not find all requested object names after 0 ms. Missing k:type=X")
	f(once+"k", 1, "", "MalformedObjectNameException: Key properties cannot be empty")
	shortLived.Store(3)
	f(login+"--reporting-interval 1 --object-name x:*", 1, `"time","x:type=Brief,name=Size:Value"`+"\nMS,1\nMS,1\n", "InstanceNotFoundException: x:type=Brief,name=Size")
	late.Store(3)
	patience = time.Minute
	f(once+"x:type=Late,name=Size --wait --report-format tsv", 0, "time\tMS\nx:type=Late,name=Size:Value\t2\n", "")
	f("--one-time --jmx-url http://"+s.Addr(), 1, "", "401 Unauthorized: send a name and a password")
	f("--one-time --jmx-url nonsense", 1, "", "Service URL must start with service:jmx:")

	authority := tlstest.Authority(t, "ca")
	keys := map[string]string{"ssl.keystore.type": "PEM", "ssl.keystore.location": authority.Issue(t, "node").File}
	o.TLS, o.Users, o.Security = true, nil, func(key string) string { return keys[key] }
	secure, err := observe.Listen(o)
	if err != nil {
		t.Fatal(err)
	}
	defer secure.Close()
	patience = 0
	args := fmt.Sprintf("--one-time --jmx-url http://%s --jmx-ssl-enable true --object-name k:type=T,name=Size --report-format tsv", secure.Addr())
	f(args, 1, "", "after 0 ms.")
	f(args, 1, "", "to a trust store (KAFKA_OPTS has no -Djavax.net.ssl.trustStore that names a file)")
	t.Setenv("KAFKA_OPTS", "-Djavax.net.ssl.keyStore="+t.TempDir()+"/missing")
	f(args, 1, "", "-Djavax.net.ssl.keyStore=")
	t.Setenv("KAFKA_OPTS", "-Djavax.net.ssl.trustStoreType=PEM -Djavax.net.ssl.trustStore="+tooltest.WriteIn(t, t.TempDir(), "ca.pem", authority.CertPEM))
	f(args, 0, "time\tMS\nk:type=T,name=Size:Value\t3\n", "")
}
