package apply

import (
	"fmt"
	"strings"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/maintenance/manifest"
)

const aboutExport = `Prints topics and users, with their ACLs and quotas, as Strimzi's KafkaTopic and KafkaUser. It prints no passwords.

  highwater export --bootstrap-server HOST:PORT [--prefix PREFIX] > teams.yaml

Standard error names what these resources can't express. highwater apply reads the output.
`

// RunExport implements highwater export.
func (t Tool) RunExport(e *tool.Env) int { return t.run(e, export) }

func export(c *command) error {
	c.Is(tool.Reads | tool.NeedsNoArgs)
	prefixOption := c.Value("prefix", "prefix", "Print only the topics and users whose names begin with this.")
	onlyTopics := c.Flag("topics-only", "Leave out the users. That needs no rights on the cluster itself.")
	if err := c.parse(aboutExport); err != nil {
		return err
	}
	prefix, err := c.Get(prefixOption)
	if err != nil {
		return err
	}
	if len(c.Rest) > 0 {
		return fmt.Errorf("unexpected argument %q; redirect the output to a file, or choose names with --prefix", c.Rest[0])
	}
	if err := c.connect(0); err != nil {
		return err
	}
	s, err := readCluster(c.admin, func(topic string) bool { return strings.HasPrefix(topic, prefix) }, !c.Has(onlyTopics))
	if err != nil {
		return err
	}
	text, notes, err := manifest.Export(&s.Cluster, prefix)
	if err != nil {
		return err
	}
	for _, note := range notes {
		c.Env.Errorf("Left out: %s", tool.Printable(note))
	}
	if _, err := c.Env.Stdout.Write(text); err != nil {
		return err
	}
	return c.Env.FlushOutput()
}
