package zktree

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/zookeeper/znode"
)

// Control says who controls a cluster, and which of its brokers have a session with ZooKeeper.
type Control struct {
	ClusterID  string
	Controller Controller
	Migration  Migration
	Brokers    []Broker // sorted by id
	// Epoch is /controller_epoch. Each new controller raises it, and makes every write depend on
	// its version. Brokers ignore controllers with a lower one.
	Epoch        int32
	epochVersion int32
}

// Controller is the node /controller. A broker holds it for as long as its session lasts. A KRaft
// controller's claim stays until it is deleted, so that no broker takes over during an election.
type Controller struct {
	Exists     bool              `json:"-"`
	ID         kafka.BrokerID    `json:"brokerid"`
	KRaftEpoch kafka.LeaderEpoch `json:"kraftControllerEpoch"` // -1 for a broker
	changed    int64
}

// KRaft reports whether a KRaft controller has claimed the cluster.
func (c Controller) KRaft() bool { return c.Exists && c.KRaftEpoch >= 0 }

// Migration is the node /migration. Each write of a KRaft controller also sets it.
type Migration struct {
	Exists bool `json:"-"`
	// Damaged means that the node exists, but says nothing. It counts as a copy that is not done.
	Damaged bool `json:"-"`

	Format          int               `json:"version"`
	Controller      kafka.BrokerID    `json:"kraft_controller_id"`
	ControllerEpoch kafka.LeaderEpoch `json:"kraft_controller_epoch"`
	// ZooKeeper has the metadata up to this record. Both are -1 until the copy is done.
	Offset kafka.Offset      `json:"kraft_metadata_offset"`
	Epoch  kafka.LeaderEpoch `json:"kraft_metadata_epoch"`
	// Rollback asks the active controller to give the cluster back. Kafka ignores it.
	Rollback bool `json:"highwater_rollback,omitempty"`

	version int32
	changed int64
}

// Copied reports whether a quorum has finished its copy of the tree.
func (m Migration) Copied() bool { return m.Offset >= 0 }

// Broker is a broker that runs in ZooKeeper mode.
type Broker struct {
	ID        kafka.BrokerID    `json:"-"`
	Endpoints []string          `json:"endpoints"` // such as INTERNAL://host:9092
	Protocols map[string]string `json:"listener_security_protocol_map"`
}

// Address returns the host and port of a listener.
func (b Broker) Address(listener string) (string, bool) {
	for _, e := range b.Endpoints {
		if name, address, _ := strings.Cut(e, "://"); strings.EqualFold(name, listener) {
			return address, true
		}
	}
	return "", false
}

// ParseControl decodes a tree that has at least ControlPatterns.
func ParseControl(tree znode.Tree) (Control, error) {
	var cluster struct{ ID string }
	epoch, hasEpoch := tree[epochPath]
	if json.Unmarshal(tree[clusterPath].Data, &cluster) != nil || cluster.ID == "" || !hasEpoch {
		return Control{}, fmt.Errorf("there is no Kafka cluster at zookeeper.connect, because %s or %s is missing; use the brokers' value, with its chroot",
			clusterPath, epochPath)
	}
	n, err := strconv.ParseInt(string(epoch.Data), 10, 32)
	if err != nil {
		return Control{}, damaged(epochPath, err)
	}
	c := Control{ClusterID: cluster.ID, Epoch: int32(n), epochVersion: epoch.Version, Migration: parseMigration(tree)}
	if node, ok := tree[ControllerPath]; ok {
		c.Controller = Controller{Exists: true, KRaftEpoch: -1, changed: node.Changed}
		if err := json.Unmarshal(node.Data, &c.Controller); err != nil {
			return Control{}, damaged(ControllerPath, err)
		}
	}
	for _, path := range tree.Match(brokersDir + "*") {
		id, err := strconv.ParseInt(base(path), 10, 32)
		b := Broker{ID: kafka.BrokerID(id)}
		if err = cmp.Or(err, json.Unmarshal(tree[path].Data, &b)); err != nil {
			return Control{}, damaged(path, err)
		}
		c.Brokers = append(c.Brokers, b)
	}
	slices.SortFunc(c.Brokers, func(a, b Broker) int { return cmp.Compare(a.ID, b.ID) })
	return c, nil
}

func parseMigration(tree znode.Tree) Migration {
	node, exists := tree[MigrationPath]
	empty := Migration{Exists: exists, Controller: -1, ControllerEpoch: -1, Offset: -1, Epoch: -1, version: node.Version, changed: node.Changed}
	m := empty
	if exists && json.Unmarshal(node.Data, &m) != nil {
		m = empty
		m.Damaged = true
	}
	return m
}

func damaged(path string, err error) error {
	return fmt.Errorf("the znode %s is damaged: %w", path, err)
}

// Runs reports whether a broker has a session with ZooKeeper.
func (c *Control) Runs(id kafka.BrokerID) bool {
	return slices.ContainsFunc(c.Brokers, func(b Broker) bool { return b.ID == id })
}

// Interrupted reports whether a broker may have been the controller since /migration was set.
func (c *Control) Interrupted() bool {
	return !c.Controller.KRaft() || (c.Migration.Exists && c.Controller.changed > c.Migration.changed)
}

// The methods below return transactions that fail if any of the three nodes has changed. Those with
// a pointer also change c to what ZooKeeper holds afterwards, so c is useless if they fail.

// Claim makes a KRaft controller the cluster's controller. It leaves /migration as it is.
func (c *Control) Claim(now time.Time, id kafka.BrokerID, epoch kafka.LeaderEpoch) []znode.Op {
	ops := []znode.Op{{Kind: znode.Set, Path: epochPath, Data: fmt.Append(nil, c.Epoch+1), Version: c.epochVersion}}
	if c.Controller.Exists {
		ops = append(ops, znode.Op{Kind: znode.Delete, Path: ControllerPath, Version: znode.AnyVersion})
	}
	if c.Migration.Exists {
		ops = append(ops, znode.Op{Kind: znode.Check, Path: MigrationPath, Version: c.Migration.version})
	}
	c.Epoch++
	c.epochVersion++
	c.Controller = Controller{Exists: true, ID: id, KRaftEpoch: epoch}
	data := fmt.Appendf(nil, `{"version":2,"brokerid":%d,"timestamp":"%d","kraftControllerEpoch":%d}`, id, now.UnixMilli(), epoch)
	return append(ops, znode.Op{Kind: znode.Create, Path: ControllerPath, Data: data})
}

// Record returns the start of each transaction of the controller that holds the claim. It sets
// /migration to a position in the metadata log.
func (c *Control) Record(offset kafka.Offset, epoch kafka.LeaderEpoch) []znode.Op {
	m := &c.Migration
	m.Controller, m.ControllerEpoch, m.Offset, m.Epoch = c.Controller.ID, c.Controller.KRaftEpoch, offset, epoch
	return []znode.Op{c.fence(), {Kind: znode.Check, Path: ControllerPath, Version: znode.AnyVersion}, m.write()}
}

// RequestRollback asks the active controller to give the cluster back. It conflicts with that
// controller's own writes, so the caller reads again and repeats it.
//
// The request sets /migration, which hides a broker's earlier changes from Mirror.Ahead. That is
// harmless before a claim, because none follows the request. But a claim that was taken from a
// broker must first be checked by a controller, which then sets /migration or ends the claim.
// RequestRollback returns nil until then.
func (c *Control) RequestRollback() []znode.Op {
	if c.Controller.KRaft() && c.Interrupted() {
		return nil
	}
	c.Migration.Rollback = true
	return []znode.Op{c.fence(), c.Migration.write()}
}

// Release deletes /migration, and /controller unless a broker holds it. The brokers then elect a
// controller.
func (c *Control) Release() []znode.Op {
	ops := []znode.Op{c.fence()}
	if c.Controller.KRaft() {
		ops, c.Controller = append(ops, znode.Op{Kind: znode.Delete, Path: ControllerPath, Version: znode.AnyVersion}), Controller{}
	}
	if c.Migration.Exists {
		ops = append(ops, znode.Op{Kind: znode.Delete, Path: MigrationPath, Version: c.Migration.version})
	}
	c.Migration = parseMigration(nil)
	return ops
}

func (c *Control) fence() znode.Op {
	return znode.Op{Kind: znode.Check, Path: epochPath, Version: c.epochVersion}
}

func (m *Migration) write() znode.Op {
	op := znode.Op{Kind: znode.Create, Path: MigrationPath, Data: []byte(encode(m))}
	if m.Exists {
		op.Kind, op.Version = znode.Set, m.version
		m.version++
	}
	m.Exists, m.Damaged = true, false
	return op
}
