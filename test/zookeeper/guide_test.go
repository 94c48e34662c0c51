//go:build integration

package zookeeper

import (
	"fmt"
	"testing"
	"time"

	"github.com/highwater/highwater/test/manual"
)

// page opens a guide in docs/move/zookeeper, for a reader on the first controller's machine.
func (b *bed) page(name string) *manual.Page {
	sh := manual.NewShell(b.t)
	sh.Env = []string{b.zk.login}
	sh.Map("controller.properties", b.controllers[0].file())
	for i, n := range b.controllers {
		sh.Map(fmt.Sprintf("c%d:9093", i+1), n.main)
	}
	anyController := manual.Vary(`\b300[123]\b`)
	anyVersion := manual.Vary(`\b3\.[6-9]-IV\d`)
	return sh.Open(b.t, "docs/move/zookeeper/"+name, anyController, anyVersion)
}

// TestGuideBack compares the way back with its guide. TestMigration has the other guides.
func TestGuideBack(t *testing.T) {
	b := newCluster(t, layout{brokerCount: 2, session: 18 * time.Second})
	b.migrate()
	page := b.page("back.md")
	page.Await("rollback", manual.Vary(`\d+`)) // any broker may become the controller
	page.Done()
}
