//go:build integration

package operations

import (
	"testing"

	"github.com/highwater/highwater/test/manual"
)

func TestTeamsFromGit(t *testing.T) {
	const name = "applications/teams"
	c := started(t, 3, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS")
	c.run("mkdir teams && sed 's/^   //' > teams/shop.yaml <<'END'\n" + manual.Block(t, "docs/"+name+".md", "kind: KafkaTopic") + "\nEND")
	page := c.page(name)
	page.Once("openssl")
	page.Once("--secrets secrets")
	c.settle()
	page.Await("--dry-run")
	page.Once("--add-config")
	c.settle()
	page.Await("--dry-run", manual.Status(1))
	c.write("shop.orders", 0, 0, 10)
	page.Once("--yes", manual.Status(1))
	page.Once("--force")
	c.settle()
	page.Once("export")

	// The replicas follow the file, with min.insync.replicas at the right end of each move.
	apply := func(replicas, minISR, want string) {
		t.Helper()
		c.run("sed 's/replicas: 3/replicas: " + replicas + "/; s/insync.replicas: 2/insync.replicas: " + minISR + "/' teams/shop.yaml > next.yaml; " +
			"highwater apply next.yaml --yes --force --throttle 50000000 | grep '" + want + "'")
		c.settle()
	}
	apply("1", "2", "fewer copies than min.insync.replicas")
	apply("1", "1", "now matches")
	apply("3", "2", "now matches")
	c.await("highwater apply teams --dry-run && ! highwater configs --describe --entity-type brokers | grep throttled")
}
