package migrate

import "testing"

func TestCommandLine(t *testing.T) {
	test(t, "mistakes", beforeTree, func(c *cluster) {
		c.run("", 2, "highwater migrate check FILE")
		c.run("check --help", 1, "Changes nothing", "--json")
		c.run("verify FILE other", 2, "name one file")
		c.run("check /no/such/file", 2, "/no/such/file")
		c.run("rollback FILE --watch", 2, "--help lists the options")
		c.run("rollback FILE --timeout 5", 2, "a duration with a unit")
		c.run("status --json", 2, "--bootstrap-controller")
		c.run("status --bootstrap-controller c", 2, `"c" is not HOST:PORT`)
		c.run("status FILE --until over", 2, "dual-write")
		c.run("status FILE --command-config /no/such/file", 2, "--command-config", "no such file")
	})
}
