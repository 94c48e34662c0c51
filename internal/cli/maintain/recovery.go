package maintain

import (
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
)

const aboutMetadataBackup = `Makes a node write a snapshot of the metadata now, and copy it to its highwater.metadata.backup.dir.

  highwater metadata-backup --bootstrap-server HOST:PORT NODE
  highwater metadata-backup --bootstrap-controller HOST:PORT NODE

NODE is the id of a broker, or of a controller with --bootstrap-controller. The exit status is 0 when the files are written.
`

// RunMetadataBackup implements highwater metadata-backup.
func RunMetadataBackup(e *tool.Env) int { return runMaintenance(e, metadataBackupCommand) }

func metadataBackupCommand(m *maintenance) error {
	controllers := m.Value("bootstrap-controller", "host:port,…", "Controllers of the cluster, instead of --bootstrap-server.")
	if err := m.parseArgs(aboutMetadataBackup); err != nil {
		return err
	}
	ids, err := nodeIDs(m.Rest)
	if err != nil {
		return err
	}
	if len(ids) != 1 {
		return errors.New("name one node by its id")
	}
	if m.Has(controllers) {
		err = m.connectToControllers(controllers)
	} else {
		err = m.connect()
	}
	if err != nil {
		return err
	}
	if err := m.checkRegistered(int32(ids[0])); err != nil {
		return err
	}
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeBrokerLogger, ResourceName: strconv.Itoa(int(ids[0])),
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: extension.BackupLogger, Value: new("now")}},
	}}
	resp, err := m.Admin.Broker("incrementalAlterConfigs", int32(ids[0]), m.Admin.Timeout, req)
	if err != nil {
		return fmt.Errorf("ask node %d: %w", ids[0], err)
	}
	for _, r := range resp.(*kmsg.IncrementalAlterConfigsResponse).Resources {
		switch {
		case r.ErrorCode == kerr.InvalidConfig.Code:
			return fmt.Errorf("node %d runs Apache Kafka, which has no such command", ids[0])
		case r.ErrorCode == kerr.ClusterAuthorizationFailed.Code:
			return errors.New("the user lacks the permission AlterConfigs on the cluster")
		case r.ErrorMessage == nil:
		case r.ErrorCode != 0:
			return fmt.Errorf("node %d: %s", ids[0], *r.ErrorMessage)
		default:
			m.Env.Println(*r.ErrorMessage)
			return nil
		}
	}
	return fmt.Errorf("node %d did not report a snapshot", ids[0])
}

// checkRegistered returns an error if the cluster doesn't know a node. A request for that node
// would wait for it until the timeout.
func (m *maintenance) checkRegistered(id int32) error {
	cluster, err := m.Admin.DescribeCluster(!m.Admin.OnControllers)
	switch {
	case err != nil:
		return fmt.Errorf("look for node %d: %w", id, err)
	case slices.ContainsFunc(cluster.Brokers, func(b kmsg.DescribeClusterResponseBroker) bool { return b.NodeID == id }):
		return nil
	case m.Admin.OnControllers:
		return fmt.Errorf("the cluster has no controller %d; for a broker, use --bootstrap-server", id)
	}
	return fmt.Errorf("the cluster has no broker %d; for a controller, use --bootstrap-controller", id)
}

func (m *maintenance) connectToControllers(option *tool.Option) error {
	if m.Has(m.bootstrap) {
		return errors.New("give either --bootstrap-server or --bootstrap-controller")
	}
	servers, err := m.Get(option)
	if err != nil {
		return err
	}
	props, err := m.BootstrapProps(m.commandConfig, "bootstrap.controllers", servers)
	if err != nil {
		return fmt.Errorf("read --command-config: %w", err)
	}
	a, err := client.NewAdmin(m.Env.Context, m.Env.Stderr, props)
	if err != nil {
		return err
	}
	a.PlainTimeouts = true
	m.Links = client.NewLinks(a)
	return nil
}
