package node

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/internal/api"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/quota"
	"github.com/highwater/highwater/internal/transport/rpc"
	"github.com/highwater/highwater/internal/transport/server"
)

func TestControllerExpiresQuotaUsage(t *testing.T) {
	conf, err := config.NewBroker(config.NewProperties(map[string]string{
		"process.roles": "controller", "node.id": "9", "listeners": "C://:9093", "controller.listener.names": "C", "controller.quorum.voters": "9@localhost:9093",
	}))
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		began := time.Now() // Usage would hide expired entries if its clock moved
		q := api.NewQuotas(api.QuotaOptions{Window: clientWindow(conf), Now: func() time.Time { return began }})
		q.SetLimits(quota.NewLimits(func(yield func(*metadata.ClientQuota) bool) {
			yield(&metadata.ClientQuota{Entity: []metadata.QuotaEntity{{Type: "user"}}, Values: []metadata.QuotaValue{{Key: "request_percentage", Value: 1}}})
		}))
		q.Charge(&rpc.Request{Conn: &rpc.Conn{Principal: "User:a"}, Uncharged: began})
		n := &Node{shared: &shared{static: conf}, quotas: q}
		if n.server, err = server.New(server.Config{}, slog.New(slog.DiscardHandler)); err != nil {
			t.Fatal(err)
		}
		for _, s := range n.steps() {
			if s.name == n.quotaExpiryStep().name && s.start(t.Context()) == nil {
				n.running = append(n.running, s)
			}
		}
		for _, want := range []int{1, 0} {
			time.Sleep(40 * time.Minute)
			if len(q.Usage()) != want {
				t.Errorf("after %v: %v, want %d entries", time.Since(began), q.Usage(), want)
			}
		}
		for _, s := range n.running {
			if err := s.stop(t.Context()); err != nil {
				t.Error(err)
			}
		}
	})
}
