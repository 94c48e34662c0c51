package migration

import (
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/zookeeper/zktree"
)

// maxProblems limits the znodes that a Status names. The tools list all of them.
const maxProblems = 20

// notReady returns what must change before a tree may be copied, and the brokers that the copy
// depends on.
func (d *Driver) notReady(c *zktree.Contents) (waits []Wait, brokers []kafka.BrokerID) {
	if d.image.MetadataVersion().Facts().ControllerRegistrationSupported {
		for _, id := range d.opt.Voters() {
			switch r := d.image.Controller(id); {
			case r == nil:
				waits = append(waits, waitFor(ForController, id, "Controller %d has not registered. Start it with %s.", id, flag))
			case !r.ZkMigrationReady:
				waits = append(waits, waitFor(ForController, id, "Controller %d lacks %s. Restart it with that setting.", id, flag))
			}
		}
	}
	replicas := c.Replicas()
	brokers = slices.Sorted(maps.Keys(replicas))
	for _, b := range d.control.Brokers {
		brokers = append(brokers, b.ID)
	}
	slices.Sort(brokers)
	brokers = slices.Compact(brokers)
	for _, id := range brokers {
		if w, missing := d.missing(id, replicas[id]); missing {
			waits = append(waits, w)
		}
	}
	for _, err := range c.Problems[:min(len(c.Problems), maxProblems)] {
		waits = append(waits, waitFor(ForZnode, kafka.NoBroker, "%v", err))
	}
	return waits, brokers
}

func (d *Driver) missing(id kafka.BrokerID, replicas []kafka.TopicPartition) (Wait, bool) {
	b := d.image.Broker(id)
	switch {
	case b != nil && b.Active() && d.control.Runs(id):
		return Wait{}, false
	case !d.control.Runs(id):
		w := waitFor(ForBroker, id, "Broker %d is down, and has replicas of %d partitions, such as %v. Start it with %s, or reassign them.",
			id, len(replicas), replicas[0], flag)
		if d.refusals[id] != "" {
			w.Text += " Its last registration was refused: " + d.refusals[id]
		}
		return w, true
	case d.refusals[id] != "":
		return waitFor(ForRegistration, id, "Broker %d was refused: %s", id, d.refusals[id]), true
	case b != nil:
		return waitFor(ForRegistration, id, "Broker %d has registered, but is fenced. It is starting, has lost %s, or cannot reach the controllers.", id, flag), true
	}
	return waitFor(ForRegistration, id, "Broker %d has not registered. Restart it with %s, controller.listener.names and controller.quorum.voters. "+
		"If it has them, it cannot reach the controllers: see its log.", id, flag), true
}

// maxRefusals limits the memory for brokers that don't belong to the cluster.
const maxRefusals = 1000

// Registered tells the Driver how the controller has answered a broker's registration.
func (d *Driver) Registered(req *kmsg.BrokerRegistrationRequest, code int16) {
	id := kafka.BrokerID(req.BrokerID)
	if code == 0 || code == kerr.DuplicateBrokerRegistration.Code {
		delete(d.refusals, id)
	} else if len(d.refusals) < maxRefusals {
		d.refusals[id] = d.whyRefused(req, code)
	}
}

func (d *Driver) whyRefused(req *kmsg.BrokerRegistrationRequest, code int16) string {
	if req.ClusterID != d.opt.ClusterID {
		return fmt.Sprintf("it belongs to the cluster %q, and the controllers to %q.", req.ClusterID, d.opt.ClusterID)
	}
	if !req.IsMigratingZkBroker {
		return "it runs in KRaft mode too early. Restart it in ZooKeeper mode, with " + flag + "."
	}
	if !slices.ContainsFunc(req.Listeners, func(l kmsg.BrokerRegistrationRequestListener) bool { return l.Name == d.opt.Listener }) {
		return fmt.Sprintf("it has no listener %s. Set inter.broker.listener.name on the controllers to the brokers' value.", d.opt.Listener)
	}
	ours := d.image.MetadataVersion()
	for _, f := range req.Features {
		if its := metadata.Version(f.MaxSupportedVersion); f.Name == metadata.MetadataVersionFeature && its != ours {
			return fmt.Sprintf("its inter.broker.protocol.version is %v, but the controllers' metadata.version is %v. "+
				"Change the broker's setting. Or restart all brokers without %s first, and then format the controllers again with --release-version %v.", its, ours, flag, its)
		}
	}
	return fmt.Sprintf("%v. See its log.", kerr.ForCode(code))
}
