package maintain

import (
	"errors"
	"fmt"
	"net"
	"path"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/partition/repair"
)

const aboutReviveDir = `Brings a failed log directory back while its broker runs. highwater doctor names such directories.

  highwater revive-dir --bootstrap-server HOST:PORT --broker 2 --dir /mnt/disk2/kafka

Repair and mount the disk first. The broker recovers the logs as after a crash, and catches up.
For a new, empty disk, add --replace. The broker then copies the replicas from their leaders.
`

// RunReviveDir implements highwater revive-dir.
func RunReviveDir(e *tool.Env) int { return runMaintenance(e, reviveDirCommand) }

func reviveDirCommand(m *maintenance) error {
	broker := m.Value("broker", "id", "REQUIRED: The broker.")
	dir := m.Value("dir", "path", "REQUIRED: The directory, as an absolute path on the broker's host.")
	replace := m.Flag("replace", "The directory is on a new disk, and empty. The broker formats it.")
	if err := m.parseArgs(aboutReviveDir); err != nil {
		return err
	}
	if len(m.Rest) > 0 {
		return fmt.Errorf("unexpected argument %q; --help lists the options", m.Rest[0])
	}
	text, err := m.Get(broker)
	ids, bad := nodeIDs([]string{text})
	if err != nil || bad != nil || len(ids) != 1 {
		return errors.New("name one broker by its node.id, for example with --broker 2")
	}
	q := repair.Revive{Replace: m.Has(replace)}
	if q.Dir, err = m.Get(dir); err != nil || !path.IsAbs(q.Dir) {
		return errors.New("name one directory by its absolute path, for example with --dir /mnt/disk2/kafka")
	}
	if err := m.connect(); err != nil {
		return err
	}
	link, err := m.linkToBroker(ids[0])
	if err != nil {
		return err
	}
	var state repair.Revival
	m.Env.Stoppable()
	m.reported, m.resume = time.Now(), "The broker may go on. Repeat the command to see the result."
	err = m.poll(func(time.Duration) (bool, error) {
		resp, err := m.AskOnce(link, calls.ReviveDir.Request(q))
		if err != nil {
			return false, fmt.Errorf("broker %d: %w", ids[0], err)
		}
		if state, err = calls.ReviveDir.Answer(resp, nil); errors.Is(err, extension.ErrUnsupported) {
			state.Error = err.Error() + ", and needs a restart for that"
		} else if err != nil {
			state.Error = err.Error()
		}
		q.Poll = true
		if state.Step != "" {
			m.progress("%s", state.Step)
		}
		return state.Step == "", nil
	})
	if err != nil {
		return err
	}
	m.resume = ""
	if state.Error != "" {
		m.Env.Printf("Broker %d has not revived %s: %s\n", ids[0], q.Dir, state.Error)
		return tool.Exit(1)
	}
	m.Env.Printf("%s is online on broker %d. Replicas recovered: %d. Being copied from their leaders: %d.\n", q.Dir, ids[0], state.Recovered, state.Copying)
	if state.Offline > 0 {
		m.Env.Printf("Replicas that are still offline: %d.\n", state.Offline)
		m.printList(state.Waiting)
	}
	return nil
}

// linkToBroker needs no healthy cluster, unlike a view.
func (m *maintenance) linkToBroker(id kafka.BrokerID) (*kgo.Broker, error) {
	req := client.LookUpTopics()
	var err error
	for _, seed := range m.Admin.BootstrapNodes() {
		var resp kmsg.Response
		if resp, err = m.AskOnce(seed, req); err != nil {
			continue
		}
		for _, b := range resp.(*kmsg.MetadataResponse).Brokers {
			if b.NodeID == int32(id) {
				return m.LinkTo(net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))))
			}
		}
		return nil, fmt.Errorf("the cluster has no running broker %d", id)
	}
	return nil, err
}
