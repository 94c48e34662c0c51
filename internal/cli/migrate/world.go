package migrate

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client/clientconf"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/security/saslconf"
	"github.com/highwater/highwater/internal/transport/peer"
	"github.com/highwater/highwater/internal/zookeeper/zkclient"
	"github.com/highwater/highwater/internal/zookeeper/znode"
)

// world contains the tool's ways to the cluster. Tests have their own.
type world struct {
	zooKeeper func(zkclient.Options) zooKeeper
	nodes     func(peer.Security) nodes
	image     func(dir string) (*metadata.Image, error)
}

type zooKeeper interface {
	Read(ctx context.Context, patterns ...string) (znode.Tree, error)
	Commit(ctx context.Context, ops []znode.Op) error
	Close()
}

// nodes sends requests to one listener of the brokers or of the controllers.
type nodes interface {
	Request(ctx context.Context, to peer.Endpoint, req kmsg.Request) (kmsg.Response, error)
	Close()
}

// patience is how long a node may take to accept a connection. It is a guess.
const patience = 5 * time.Second

// The tool prints the errors itself.
var noLog = slog.New(slog.DiscardHandler)

var realWorld = world{
	zooKeeper: func(o zkclient.Options) zooKeeper { return zkclient.New(o, noLog) },
	nodes: func(s peer.Security) nodes {
		return peer.New(peer.Config{ClientID: "highwater-migrate", Security: s, ConnectTimeout: patience, Timeout: 2 * patience}, noLog)
	},
	image: tool.LoadImage,
}

// loadFile reads a controller's file as the controller does.
func loadFile(path string) (*config.Broker, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	p, err := config.ParseProperties(text)
	if err == nil {
		err = p.Resolve(tool.Providers)
	}
	var file *config.Broker
	if err == nil {
		tool.KeepKafkaDirs(p)
		file, err = config.NewBroker(p)
	}
	if err != nil {
		return nil, &invalidFile{path, err}
	}
	return file, nil
}

// invalidFile is the error for a file with which no node would start.
type invalidFile struct {
	path  string
	cause error
}

func (e *invalidFile) Error() string {
	return fmt.Sprintf("%s is not a valid file of a controller: %s; highwater config check explains it", e.path, strings.TrimSuffix(e.cause.Error(), "."))
}

// openZooKeeper sets c.zk. It doesn't connect yet.
func (c *command) openZooKeeper() error {
	o, err := zkclient.OptionsOf(c.file.StaticMap())
	if err != nil {
		return fmt.Errorf("%s: %w", c.path, err)
	}
	c.zk = c.world.zooKeeper(o)
	return nil
}

// openBrokers sets c.brokers. They are asked as the controller would ask them.
func (c *command) openBrokers() error {
	return c.openListener(&c.brokers, c.file.InterBrokerListener, c.file.SASLMechanismInterBrokerProtocol())
}

// openControllers sets c.controllers, with the security settings of --command-config or else of
// the file.
func (c *command) openControllers() error {
	path, err := c.Get(c.commandConfig)
	switch {
	case err != nil:
		return err
	case path == "" && c.file == nil:
		c.controllers = c.world.nodes(peer.Security{})
		return nil
	case path == "":
		return c.openListener(&c.controllers, c.file.ControllerListenerNames[0], c.file.SASLMechanismControllerProtocol())
	}
	if _, err := os.Stat(path); err != nil {
		return fmt.Errorf("--command-config: %w", err)
	}
	p, err := tool.LoadProperties(path)
	var conf *clientconf.Config
	if err == nil {
		p.Set("bootstrap.servers", "unused:1")
		conf, err = clientconf.New(clientconf.Admin, p.Map())
	}
	if err == nil {
		err = c.open(&c.controllers, conf.Protocol(), conf.SASL(nil))
	}
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

func (c *command) openListener(n *nodes, listener, mechanism string) error {
	settings := saslconf.Properties{Listener: listener, Mechanism: mechanism, Get: c.file.Security(listener, mechanism)}
	if err := c.open(n, c.file.Protocols[listener], settings); err != nil {
		return fmt.Errorf("%s: listener %s: %w", c.path, listener, err)
	}
	return nil
}

func (c *command) open(n *nodes, protocol string, settings saslconf.Properties) error {
	login, err := clientconf.NewLogin(protocol, settings)
	if err != nil {
		return err
	}
	c.logins = append(c.logins, login)
	*n = c.world.nodes(peer.Security{Listener: settings.Listener, TLS: login.TLS, SASL: login.SASL})
	return nil
}

// localImage returns the metadata in the file's directory, or nil if that has no log.
func (c *command) localImage() (image *metadata.Image, err error) {
	dir := filepath.Join(c.file.MetadataLogDir, "__cluster_metadata-0")
	for range 3 { // a running controller may delete a segment or a snapshot in between
		if image, err = c.world.image(dir); !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	if errors.Is(err, tool.ErrNoLog) {
		return nil, nil
	}
	return image, err
}

// askAll calls ask for all items at the same time.
func askAll[Item, Answer any](items []Item, ask func(Item) Answer) []Answer {
	answers := make([]Answer, len(items))
	var wg sync.WaitGroup
	for i, item := range items {
		wg.Go(func() { answers[i] = ask(item) })
	}
	wg.Wait()
	return answers
}
