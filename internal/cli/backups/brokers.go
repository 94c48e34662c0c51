package backups

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/backup/backuploop"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/client/clientconf"
	"github.com/highwater/highwater/internal/kerr"
)

// brokers is the way to a cluster.
type brokers struct {
	c               *command
	servers, config *tool.Option

	bootstrap []string          // host:port
	props     []client.Property // from --command-config, with bootstrap.servers
	login     *backuploop.Login
	clusterID string // set by reach
}

// reachTimeout is Kafka's socket.connection.setup.timeout.ms, and as much again for the answer.
const reachTimeout = 20 * time.Second

func newBrokers(c *command, help string) *brokers {
	return &brokers{
		c:       c,
		servers: c.Value("bootstrap-server", "host:port,…", "REQUIRED: "+help+" The default is $"+tool.ServersVariable+"."),
		config:  c.Value("command-config", "file", "Properties of the client, for example for TLS and SASL."),
	}
}

// read reads the options and their files. It doesn't connect. log gets the failures to renew
// certificates and tokens, and may be nil.
func (b *brokers) read(log *slog.Logger) (err error) {
	servers := strings.Fields(strings.ReplaceAll(b.c.text(b.servers), ",", " "))
	if len(servers) == 0 {
		return errors.New("name a broker, for example with --bootstrap-server " + tool.LocalBroker + tool.OrSetVariables)
	}
	if b.bootstrap, err = clientconf.Addresses("--bootstrap-server", servers); err != nil {
		return err
	}
	if b.props, err = b.c.BootstrapProps(b.config, "bootstrap.servers", strings.Join(b.bootstrap, ",")); err != nil {
		if b.c.Env.Hint != "" { // the error is only the file's name
			err = errors.New(b.c.Env.Hint)
		}
		return fmt.Errorf("read --command-config: %w", err)
	}
	values := map[string]string{}
	for _, p := range b.props {
		values[p.Key] = p.Value
	}
	if b.login, err = backuploop.NewLogin(values, log); err != nil {
		return fmt.Errorf("--command-config: %w", err)
	}
	b.c.closers = append(b.c.closers, b.login.Close)
	return nil
}

// newNetwork returns connections that end with the command. An empty id stands for the client.id of
// --command-config, or else highwater-backup.
func (b *brokers) newNetwork(clientID string) *backuploop.Network {
	n := backuploop.NewNetwork(b.c.ctx, b.login, clientID)
	b.c.closers = append(b.c.closers, n.Close)
	return n
}

// reach fails at once, and with advice, if no bootstrap server answers.
func (b *brokers) reach() error {
	n := backuploop.NewNetwork(b.c.ctx, b.login, "")
	defer n.Close()
	var failures []string
	for _, address := range b.bootstrap {
		resp, err := n.Request(address, kmsg.NewPtrDescribeClusterRequest(), reachTimeout)
		if err != nil {
			failures = append(failures, err.Error())
			continue
		}
		cluster := resp.(*kmsg.DescribeClusterResponse)
		if cluster.ErrorCode == kerr.MismatchedEndpointType.Code {
			return errors.New("--bootstrap-server names a controller's listener; use the address of a broker")
		}
		b.clusterID = cluster.ClusterID
		return nil
	}
	return fmt.Errorf("no broker answers: %s; check --bootstrap-server and, for TLS or SASL, --command-config", strings.Join(failures, "; "))
}
