package bundle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/config"
)

const about = `Writes one archive about a node for a bug report, without secrets and without records. Changes nothing.

  highwater bundle server.properties

Run it on the node's machine, as a user who may read the node's files. Only that user can read the archive.
It also works if the node or the cluster is down, and says what it has left out. If the node is down or is only
a controller, name another broker with --bootstrap-server.

The archive has at most 32 MB of each file:
  version.txt, system.txt  the build, kernel, memory, mounts and limits of the cgroup
  server.properties        the configuration, without comments
  logs/                    the last 4 MB of highwater.server.log.file, of kafkaServer.out in $LOG_DIR or logs, and of --log
  disks.txt, files.txt     free space, and a listing of the data directories
  checkpoints.txt          the small files with offsets, epochs and ids
  node/                    health, metrics, and profiles of goroutines and the heap, which have none of the memory's content.
                           This needs highwater.http.listener. With highwater.http.open, there are only metrics.
  cluster/                 doctor's answer, the quorum, features, brokers, topics, reassignments and dynamic configs

The tool copies neither key stores nor the environment. In the configuration, it hides passwords, JAAS entries
and the values of unknown keys. In all text, it hides the secrets of the configuration and of --command-config,
also those from config providers, and what looks like a secret: values of names such as password or token,
users and queries in URLs, bearer tokens and private keys.

Look through the archive before you share it. The names of hosts, users, topics and groups are not hidden.
Nor is any other secret in a file that you add with --log. A password that is a common word of Kafka, or a name
in the archive, is hidden only where it stands as a secret. If it is a word that only the logs use, a reader
may guess it from the gaps.
`

// Tool is highwater bundle.
type Tool struct {
	// Other runs another tool, whose answer goes into the archive.
	Other func(name string, e *tool.Env) int
}

// collector holds what the parts need. It doesn't change while they run.
type collector struct {
	Tool
	file          string         // the node's properties, or ""
	logs          []string       // from --log
	bootstrap     string         // --bootstrap-server
	controllers   string         // --bootstrap-controller
	commandConfig string         // --command-config
	protocol      string         // its security.protocol
	logFile       string         // highwater.server.log.file
	properties    string         // file, with its secrets hidden
	propertiesErr error          // why there are no properties
	node          *config.Broker // nil if nodeErr is set
	nodeErr       error
	scrubber      scrubber
}

// Run runs the tool.
func (t Tool) Run(e *tool.Env) int {
	return tool.Run(func() error { return t.run(e) }, func(err error) { e.Errorf("highwater bundle: %v", err) })
}

func (t Tool) run(e *tool.Env) error {
	a := tool.NewCommandLine(e)
	a.Is(tool.Reads | tool.WordNames)
	output := a.Value("output", "file", "The archive, which must not exist, or - for standard output. The default is highwater-bundle-TIME.tar.gz.")
	bootstrap := a.Value("bootstrap-server", "host:port,…", "Brokers of the cluster. The default is the node itself.")
	controllers := a.Value("bootstrap-controller", "host:port,…", "Controllers to ask about the quorum, instead of the brokers.")
	commandConfig := a.Value("command-config", "file", "Properties of the admin client, for example for TLS and SASL.")
	logs := a.Value("log", "file", "A further file with the node's log. May be repeated.")
	overrides := a.Value("override", "key=value", "As for kafka-server-start. May be repeated.")
	timeout := a.Value("timeout", "duration", "How long to wait for disks and nodes.").Default("30s")
	if err := a.ParseOrUsage(); err != nil {
		return err
	}
	if err := a.HelpOrVersion(about); err != nil {
		return err
	}
	var errs []error
	get := func(o *tool.Option) string {
		value, err := a.Get(o)
		errs = append(errs, err)
		return value
	}
	c := &collector{Tool: t, logs: a.All(logs), bootstrap: get(bootstrap), controllers: get(controllers), commandConfig: get(commandConfig)}
	now := time.Now().UTC()
	name := "highwater-bundle-" + now.Format("20060102-150405")
	path := cmp.Or(get(output), name+".tar.gz")
	limit, err := time.ParseDuration(get(timeout))
	switch {
	case errors.Join(errs...) != nil:
		return errors.Join(errs...)
	case err != nil || limit <= 0:
		return errors.New("--timeout needs a duration such as 30s")
	case len(a.Rest) > 1:
		return fmt.Errorf("unexpected argument %q; a bundle describes one node", a.Rest[1])
	case len(a.Rest) == 1:
		c.file = a.Rest[0]
	}
	if err := c.load(a.All(overrides)); err != nil {
		return err
	}
	var results []result
	write := func(w io.Writer) error {
		ctx, cancel := context.WithTimeoutCause(e.Context, limit, fmt.Errorf("not finished after %v (--timeout)", limit))
		defer cancel()
		results = collect(ctx, c.parts(), &c.scrubber)
		return writeArchive(w, name, now, results)
	}
	if path == "-" {
		err = write(e.Stdout)
	} else {
		err = create(path, write)
	}
	if err != nil {
		return err
	}
	for _, line := range gaps(results) {
		e.Errorf("%s", line)
	}
	if path != "-" {
		e.Printf("Wrote %s. %s\n", path, caution)
	}
	return nil
}

// create writes a new file that only its owner can read. If that fails, it leaves no file.
func create(path string, write func(io.Writer) error) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("%w; choose another file with --output", err)
	}
	if err := errors.Join(write(f), f.Close()); err != nil {
		return errors.Join(fmt.Errorf("%w; choose another disk with --output", err), os.Remove(path))
	}
	return nil
}

// load reads the configuration, and gives its secrets to the scrubber. Only a file that can't be
// read is an error. A mistake in it may be the very subject of the report.
func (c *collector) load(overrides []string) error {
	c.protocol = "PLAINTEXT"
	if c.commandConfig != "" {
		p, err := tool.LoadProperties(c.commandConfig)
		if errors.Is(err, config.ErrUnmarkedUTF16) {
			return err
		}
		if err != nil {
			return fmt.Errorf("--command-config %s can't be read as a properties file", c.commandConfig)
		}
		_ = p.Resolve(tool.Providers) // the tools report an error
		c.protocol = cmp.Or(strings.ToUpper(strings.TrimSpace(p.Map()["security.protocol"])), c.protocol)
		for key, value := range p.Map() {
			if secretKey(key) {
				c.scrubber.learn(key, value)
			}
		}
	}
	if c.file == "" {
		c.propertiesErr = errors.New("no properties file was given")
		c.nodeErr = c.propertiesErr
		return nil
	}
	text, err := os.ReadFile(c.file)
	if err != nil {
		return fmt.Errorf("%w; name the node's properties file, and run as a user who may read it", err)
	}
	p, err := config.ParseProperties(text)
	if err != nil {
		c.propertiesErr = fmt.Errorf("%s is not a properties file; see highwater config check", c.file)
		c.nodeErr = c.propertiesErr
		return nil
	}
	p.Override(overrides)
	c.properties = hideProperties(p)
	c.scrubber.learnProperties(p)
	if err = p.Resolve(tool.Providers); err == nil {
		c.scrubber.learnProperties(p)
		tool.KeepKafkaDirs(p)
		c.node, err = config.NewBroker(p)
	}
	c.logFile = strings.TrimSpace(p.Map()["highwater.server.log.file"])
	if err != nil {
		c.nodeErr = fmt.Errorf("the configuration is invalid: %w", err)
	}
	return nil
}
