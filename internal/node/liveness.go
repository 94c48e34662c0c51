package node

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api"
	"github.com/highwater/highwater/internal/cluster/liveness"
	"github.com/highwater/highwater/internal/cluster/livenessloop"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/observe/logging"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/quota/admission"
	"github.com/highwater/highwater/internal/quota/admission/admissionloop"
	"github.com/highwater/highwater/internal/transport/peer"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// newLiveness returns the loop that judges other nodes. If failure detection is off, it gets no
// evidence and never runs.
func (n *Node) newLiveness() *livenessloop.Loop {
	devices := &n.devices
	for _, dir := range n.static.LogDirs {
		devices.Find(dir)
	}
	devices.Find(n.static.MetadataLogDir)
	return livenessloop.New(livenessloop.Options{
		ID: n.id, Incarnation: n.incarnation, Log: logging.Named(n.log, logging.Liveness), Ping: n.ping,
		Report:   func(report []byte) { n.broker.uplink.SetReport(report) },
		Suspects: func(s liveness.Suspects) { n.control.loop.SetSuspects(s) },
		Followers: func(f liveness.Followers) {
			if set := n.broker.judged.Load(); set != nil {
				set.ApplyLiveness(time.Now(), f.Silent, f.Lost)
				set.HandOverUnreached(time.Now(), f.NotFetching, f.Since)
			}
		},
		Clients: func() (c liveness.Clients) {
			c.Writes.Waiting, c.Writes.Ended = n.served.Writes.Count()
			c.Reads.Waiting, c.Reads.Ended = n.served.Reads.Count()
			c.Large.Waiting, c.Large.Ended = n.served.Large.Count()
			return c
		},
		Dirs:         func() []livenessloop.Dir { return n.watchedDirs(devices) },
		Disks:        func(disks []byte) { n.broker.uplink.SetDisks(disks) },
		ReviewPauses: func() { n.broker.judged.Load().ReviewPauses() },
		Resign:       func() { n.quorum.Resign(n.quorum.Status().Epoch) },
	})
}

// watchedDirs returns the directories that may turn slow or full, once the replicas have started.
func (n *Node) watchedDirs(devices *osfs.Devices) (dirs []livenessloop.Dir) {
	if n.broker == nil || n.broker.judged.Load() == nil {
		return nil
	}
	for _, d := range n.dirs.all() {
		if d.Err() == nil {
			dirs = append(dirs, watchedDir{d, n.static, devices, n.gates.Dir(d.Path())})
		}
	}
	return dirs
}

// watchedDir implements livenessloop.Dir.
type watchedDir struct {
	*replica.Dir
	static  *config.Broker
	devices *osfs.Devices
	gates   admission.Dir
}

func (d watchedDir) Sample() liveness.Sample {
	s := liveness.Sample{Name: d.Name, ID: d.ID, Logs: slices.Contains(d.static.LogDirs, d.Path()), Metadata: d.Path() == d.static.MetadataLogDir}
	s.Counters = d.gates.Counters(d.Waits())
	read, written := d.devices.Bytes(d.Path())
	s.Bytes, s.Written = read+written, written
	s.Full = s.Logs && d.Space().Full()
	return s
}

func (d watchedDir) SetImpaired(impaired, hasBetterPeer bool) {
	d.Waits().Impaired.Store(impaired)
	d.Waits().HasBetterPeer.Store(hasBetterPeer)
}

func (d watchedDir) SetBusy(busy bool) { d.gates.SetBusy(busy) }

// stallsStep watches for calls that hang, with or without failure detection.
func (n *Node) stallsStep() step {
	var stop func()
	return step{
		name: "watch for stalled disks",
		start: func(context.Context) error {
			stop = admissionloop.WatchStalls(admission.NewWatch(n.gates, n.dirAmongSeveral))
			return nil
		},
		stop: func(context.Context) error {
			stop()
			return nil
		},
	}
}

// dirAmongSeveral returns nil if there is only one log directory, where refusals would help nobody.
func (n *Node) dirAmongSeveral(path string) admission.Appends {
	if len(n.static.LogDirs) < 2 {
		return nil
	}
	for _, d := range n.dirs.all() {
		if d.Path() == path && d.Err() == nil {
			return d.Waits()
		}
	}
	return nil
}

func (n *Node) startLiveness(context.Context) error {
	n.appliers[stageLiveness] = func(u *update) {
		n.liveness.Apply(u.old, u.image, u.changes)
		n.liveness.SetVoters(n.voterIDs())
	}
	n.liveness.Start()
	return nil
}

func (n *Node) stopLiveness(context.Context) error {
	n.liveness.Close()
	return nil
}

func (n *Node) voterIDs() (ids []kafka.BrokerID) {
	for _, v := range n.quorum.Status().Voters.Voters() {
		ids = append(ids, v.Key.ID)
	}
	return ids
}

// observer returns the function through which handlers report evidence, or nil.
func (n *Node) observer() api.Observe {
	if !n.static.HighwaterFailureDetectionEnable() {
		return nil
	}
	return n.liveness.Observe
}

// answered reports the result of a request to another node.
func (n *Node) answered(kind liveness.Kind, node kafka.BrokerID, sent time.Time, err error) {
	if n.static.HighwaterFailureDetectionEnable() {
		n.liveness.Answered(kind, node, sent, err)
	}
}

var errListens = errors.New("something listens on the address")

// ping sends a ping to a broker's inter-broker listener. A node that is only a controller may know
// neither that listener nor how to log in there. So it only finds out whether all addresses of the
// broker refuse connections.
func (n *Node) ping(id kafka.BrokerID, req kmsg.Request, timeout time.Duration, done func(kmsg.Response, error)) {
	client, b := n.peers.clients[forPings], n.Image().Broker(id)
	to, ok := n.brokerEndpoint(id)
	switch {
	case n.static.IsBroker && ok:
		client.Send(to, req, timeout, done)
	case n.static.IsBroker || b == nil:
		done(nil, kerr.BrokerNotAvailable)
	default:
		var all []peer.Endpoint
		for _, e := range b.Endpoints {
			all = append(all, peer.Endpoint{Host: e.Host, Port: e.Port})
		}
		client.Probe(all, timeout, func(err error) { done(nil, cmp.Or(err, errListens)) })
	}
}

func (d watchedDir) Probe() error {
	d.devices.Find(d.Path()) // the disk may have been replaced
	return d.Space().Probe()
}

// fileSystemOf implements api.Broker.FileSystemOf, which names a directory by its absolute path.
func (n *Node) fileSystemOf(name string) (device uint64, withheld int64) {
	for _, dir := range n.static.LogDirs {
		if absolute(dir) == name {
			return n.devices.FileSystem(dir)
		}
	}
	return 0, 0
}
