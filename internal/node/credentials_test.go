package node

import (
	"testing"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/metadata/metadatatest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/security/sasl"
)

func TestRemovedTokensLeaveTheCache(t *testing.T) {
	conf, err := config.NewBroker(config.NewProperties(map[string]string{
		"process.roles": "controller", "node.id": "9", "listeners": "C://:9093", "controller.listener.names": "C", "controller.quorum.voters": "9@localhost:9093",
		"delegation.token.secret.key": "secret",
	}))
	if err != nil {
		t.Fatal(err)
	}
	c, d := &credentials{shared: &shared{static: conf}}, metadatatest.NewDelta(t)
	logIn := func(id string, cached int) {
		t.Helper()
		metadatatest.Replay(t, d, &schema.DelegationTokenRecord{Owner: "User:a", Requester: "User:a", TokenID: id})
		image, _ := d.Apply()
		c.image.Store(image)
		if _, _, err := c.findToken(sasl.ScramSHA512, id); err != nil || len(c.derived) != cached {
			t.Errorf("%d credentials, want %d: %v", len(c.derived), cached, err)
		}
	}
	logIn("a", 1)
	logIn("b", 2)
	metadatatest.Replay(t, d, &schema.RemoveDelegationTokenRecord{TokenID: "a"})
	logIn("c", 2)
}
