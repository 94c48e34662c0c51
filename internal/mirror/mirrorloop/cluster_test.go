package mirrorloop

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/highwater/highwater/highwatertest"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/metadata/topicrules"
	"github.com/highwater/highwater/internal/mirror"
	"github.com/highwater/highwater/internal/testkit/must"
)

// By default a copy has two replicas, and the rules of highwater init ask for three.
func TestRefusedCopyNamesItsFactor(t *testing.T) {
	node := highwatertest.Start(t)
	file, err := config.ParseProperties(fmt.Appendf(nil, "clusters=A,B\nA.bootstrap.servers=%s\nB.bootstrap.servers=%[1]s,%[1]s\nA->B.enabled=true\nreplication.factor=1", node.Brokers()[0]))
	must.Succeed(t, err)
	conf, report := mirror.Load("mm2.properties", file, Checker{})
	if conf == nil {
		t.Fatal(report.Findings)
	}
	wanted := conf.Flow("A", "B")
	flow, err := newFlow(wanted, slog.New(slog.DiscardHandler))
	must.Succeed(t, err)
	defer flow.close()
	_, err = kadm.NewClient(flow.target.Client).AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{{Name: topicrules.MinReplicasKey, Value: new("3")}})
	must.Succeed(t, err)
	text := fmt.Sprint(flow.createTopics(t.Context(), flow.target, []mirror.NewTopic{wanted.NewCopy("t", 1, nil, nil)}))
	if !strings.Contains(text, topicrules.MinReplicasKey+"=3") || !strings.Contains(text, "replication.factor, which is 1") {
		t.Error(text)
	}
}
