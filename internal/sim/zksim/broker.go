package zksim

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
)

type mode string

const (
	plainMode     mode = "ZooKeeper"
	migratingMode mode = "migration"
	kraftMode     mode = "KRaft"
)

// broker is a broker of Kafka 3.9. Its logs survive every stop.
type broker struct {
	c         *Cluster
	id        int32
	directory kafka.UUID
	setting   mode // for the next start
	replicas  []*replica
	memory
}

// memory is what a broker loses when it stops.
type memory struct {
	*process
	mode     mode
	stopping bool

	session    *session
	zkEpoch    int64 // 0 until it has registered in ZooKeeper
	controller *zkController

	incarnation kafka.UUID
	kraftEpoch  int64 // -1 until it has registered with the quorum
	asking      bool
	image       *metadata.Image // the last one that it has fetched

	controllerEpoch int32
	follows         int32 // the sender of the last UpdateMetadata, or 0
	followsKRaft    bool
	live            []int32
	leaders         map[kafka.TopicPartition]int32 // what it tells clients
}

func newBroker(c *Cluster, id int32) *broker {
	b := &broker{c: c, id: id, directory: c.uuid(), setting: plainMode}
	b.start()
	return b
}

func (b *broker) path() string { return brokersDir + strconv.Itoa(int(b.id)) }

func (b *broker) start() {
	b.c.w.Log("broker %d starts in %s mode", b.id, b.setting)
	b.memory = memory{process: &process{c: b.c}, mode: b.setting, incarnation: b.c.uuid(), kraftEpoch: -1, image: metadata.Empty(),
		followsKRaft: b.setting == kraftMode, leaders: map[kafka.TopicPartition]int32{}}
	for _, r := range b.replicas {
		r.forget()
	}
	b.every(300*time.Millisecond, b.tick)
	if b.mode != plainMode {
		b.every(800*time.Millisecond, b.heartbeat)
	}
}

// kill ends the process, and starts another one later.
func (b *broker) kill(downtime time.Duration) {
	if !b.ended {
		b.c.w.Log("broker %d ends", b.id)
		b.ended = true
		b.c.w.After(downtime, b.start)
	}
}

// restart is an orderly one. Only a broker that follows the quorum asks that for permission.
func (b *broker) restart(in mode) {
	b.setting, b.stopping = in, true
	if b.followsKRaft {
		b.after(2*sessionTimeout, b.exit)
	} else {
		b.exit()
	}
}

func (b *broker) exit() {
	if b.session != nil && !b.cut && b.c.zk.up() {
		b.c.zk.close(b.session)
	}
	b.kill(b.c.upTo(2 * time.Second))
}

// serving returns the process if it accepts the requests of controllers, and otherwise nil.
func (b *broker) serving() *process {
	if b.zkEpoch == 0 {
		return nil
	}
	return b.process
}

func (b *broker) tick() {
	if q := b.c.quorum; !b.cut && b.mode != plainMode && q != nil && q.leader != nil && b.image != q.image {
		b.image = q.image
		if b.mode == kraftMode && b.kraftEpoch >= 0 && b.image.Provenance().Offset >= b.kraftEpoch {
			b.applyImage()
		}
	}
	if b.mode != kraftMode && !b.cut && b.c.zk.up() {
		b.watch()
	}
	for _, r := range b.replicas {
		r.tick()
	}
}

// watch keeps the session with ZooKeeper, and takes part in the election there.
func (b *broker) watch() {
	z := b.c.zk
	if b.session == nil || b.session.expired {
		b.session = z.connect()
	}
	b.session.heard = b.c.w.Now
	if k := b.controller; k != nil && (k.resigned || z.owners[controllerPath] != b.session) {
		k.resigned, b.controller = true, nil
	}
	if !z.has(b.path()) {
		data := fmt.Appendf(nil, `{"version":5,"endpoints":["%s://b%d:9092"],"listener_security_protocol_map":{%[1]q:"PLAINTEXT"}}`, listener, b.id)
		b.c.check.must(z.commit(nil, z.put(b.path(), data)...))
		z.owners[b.path()], b.zkEpoch = b.session, z.tree()[b.path()].Changed
	}
	if z.owners[b.path()] == b.session && !z.has(controllerPath) {
		b.controller = elect(b)
	}
	if b.controller != nil {
		b.controller.wake()
	}
}

func (b *broker) heartbeat() {
	if b.asking || (b.mode == migratingMode && b.zkEpoch == 0) {
		return
	}
	b.asking = true
	var req kmsg.Request = &kmsg.BrokerHeartbeatRequest{Version: 1, BrokerID: b.id, BrokerEpoch: b.kraftEpoch,
		CurrentMetadataOffset: b.image.Provenance().Offset, WantShutdown: b.stopping}
	level := int16(b.c.version)
	if b.kraftEpoch < 0 {
		req = &kmsg.BrokerRegistrationRequest{Version: 3, BrokerID: b.id, ClusterID: clusterID, IncarnationID: b.incarnation,
			IsMigratingZkBroker: b.mode == migratingMode, LogDirs: [][16]byte{b.directory}, PreviousBrokerEpoch: -1,
			Listeners: []kmsg.BrokerRegistrationRequestListener{{Name: listener, Host: fmt.Sprint("b", b.id), Port: 9092}},
			Features:  []kmsg.BrokerRegistrationRequestFeature{{Name: metadata.MetadataVersionFeature, MinSupportedVersion: level, MaxSupportedVersion: level}}}
	}
	b.c.ask(b.process, req, func(resp kmsg.Response) {
		b.asking = false
		switch resp := resp.(type) {
		case *kmsg.BrokerRegistrationResponse:
			if resp.ErrorCode == 0 {
				b.kraftEpoch = resp.BrokerEpoch
			}
		case *kmsg.BrokerHeartbeatResponse:
			if resp.ErrorCode == 0 && resp.ShouldShutdown {
				b.exit()
			}
		}
	})
}

// applyImage is how a broker in KRaft mode learns the metadata.
func (b *broker) applyImage() {
	topics := topicsOf(b.image)
	b.live = nil
	for other := range b.image.Brokers() {
		if other.Active() {
			b.live = append(b.live, int32(other.ID))
		}
	}
	b.drop("the metadata log", func(r *replica) bool {
		s := stateOf(topics, r.id, r.Partition)
		return s == nil || !slices.Contains(s.replicas, b.id)
	})
	clear(b.leaders)
	for _, t := range topics {
		for _, s := range t.partitions {
			b.leaders[s.TopicPartition] = s.leader
			if !slices.Contains(s.replicas, b.id) {
				continue
			}
			if r := b.open(s); s.partitionEpoch != r.applied {
				r.applied = s.partitionEpoch
				r.become(s)
			}
		}
	}
}

func (b *broker) replica(tp kafka.TopicPartition) *replica {
	if i := slices.IndexFunc(b.replicas, func(r *replica) bool { return r.TopicPartition == tp }); i >= 0 {
		return b.replicas[i]
	}
	return nil
}

// open returns the replica with a partition's name. It may belong to another topic of that name.
func (b *broker) open(s state) *replica {
	r := b.replica(s.TopicPartition)
	if r == nil {
		r = &replica{b: b, state: s}
		r.forget()
		b.replicas = append(b.replicas, r)
	}
	return r
}

func (b *broker) drop(because string, unwanted func(*replica) bool) {
	b.replicas = slices.DeleteFunc(b.replicas, func(r *replica) bool {
		if !unwanted(r) {
			return false
		}
		b.c.check.dropped(r, because)
		r.forget()
		return true
	})
}

// order is a controller's request: StopReplica if it has stop, UpdateMetadata if update is set, and
// otherwise LeaderAndIsr.
type order struct {
	from, controllerEpoch int32
	brokerEpoch           int64
	kraft, update, full   bool
	live                  []int32
	states, stop          []state
}

// deleted is the leader and the leader epoch of a partition whose topic is gone.
const deleted = -2

func orderOf(req kmsg.Request) (o *order) {
	const full = 2
	at := func(topic string, n int32) kafka.TopicPartition {
		return kafka.TopicPartition{Topic: topic, Partition: n}
	}
	switch q := req.(type) {
	case *kmsg.LeaderAndISRRequest:
		o = &order{from: q.ControllerID, controllerEpoch: q.ControllerEpoch, brokerEpoch: q.BrokerEpoch, kraft: q.IsKRaftController, full: q.Type == full}
		for _, t := range q.TopicStates {
			for _, p := range t.PartitionStates {
				o.states = append(o.states, state{TopicPartition: at(t.Topic, p.Partition), id: t.TopicID, replicas: p.Replicas, isr: p.ISR,
					leader: p.Leader, leaderEpoch: p.LeaderEpoch, partitionEpoch: p.ZKVersion})
			}
		}
	case *kmsg.UpdateMetadataRequest:
		o = &order{from: q.ControllerID, controllerEpoch: q.ControllerEpoch, brokerEpoch: q.BrokerEpoch, kraft: q.IsKRaftController, update: true}
		q.UnknownTags.Each(func(tag uint32, value []byte) { o.full = o.full || (tag == 0 && value[0] == full) })
		for _, b := range q.LiveBrokers {
			o.live = append(o.live, b.ID)
		}
		for _, t := range q.TopicStates {
			for _, p := range t.PartitionStates {
				o.states = append(o.states, state{TopicPartition: at(t.Topic, p.Partition), leader: p.Leader})
			}
		}
	case *kmsg.StopReplicaRequest:
		o = &order{from: q.ControllerID, controllerEpoch: q.ControllerEpoch, brokerEpoch: q.BrokerEpoch, kraft: q.IsKRaftController}
		for _, t := range q.Topics {
			for _, p := range t.PartitionStates {
				if p.Delete {
					o.stop = append(o.stop, state{TopicPartition: at(t.Topic, p.Partition), leaderEpoch: p.LeaderEpoch})
				}
			}
		}
	}
	return o
}

func responseTo(req kmsg.Request, code int16) kmsg.Response {
	switch req.(type) {
	case *kmsg.LeaderAndISRRequest:
		return &kmsg.LeaderAndISRResponse{ErrorCode: code}
	case *kmsg.UpdateMetadataRequest:
		return &kmsg.UpdateMetadataResponse{ErrorCode: code}
	}
	return &kmsg.StopReplicaResponse{ErrorCode: code}
}

// obey handles a controller's request. Errors of single partitions are not reported, because no
// controller acts on them.
func (b *broker) obey(o *order) error {
	switch {
	case o.kraft && b.mode != migratingMode:
		return kerr.UnknownServerError
	case o.kraft && o.brokerEpoch < b.kraftEpoch, !o.kraft && o.brokerEpoch < b.zkEpoch:
		return kerr.StaleBrokerEpoch
	case o.controllerEpoch < b.controllerEpoch:
		return kerr.StaleControllerEpoch
	}
	b.controllerEpoch = o.controllerEpoch
	if o.update {
		b.updateMetadata(o)
		return nil
	}
	for _, s := range o.stop {
		b.drop("StopReplica", func(r *replica) bool {
			return r.TopicPartition == s.TopicPartition && (s.leaderEpoch == deleted || s.leaderEpoch >= r.leaderEpoch)
		})
	}
	if o.kraft && o.full {
		b.drop("a full LeaderAndIsr", func(r *replica) bool {
			return !slices.ContainsFunc(o.states, func(s state) bool { return s.id == r.id && s.Partition == r.Partition })
		})
	}
	for _, s := range o.states {
		// A broker ignores a state whose leader it doesn't know to be alive.
		known := s.leader == b.id || slices.Contains(b.live, s.leader)
		if r := b.open(s); known && r.id == s.id && (s.leaderEpoch > r.leaderEpoch || (s.leaderEpoch == r.leaderEpoch && o.kraft)) {
			b.c.check.ordered(r, s)
			r.become(s)
		}
	}
	return nil
}

func (b *broker) updateMetadata(o *order) {
	if b.follows != o.from {
		b.c.w.Log("broker %d follows %d", b.id, o.from)
	}
	b.follows, b.followsKRaft, b.live = o.from, o.kraft, o.live
	if o.full {
		clear(b.leaders)
	}
	for _, s := range o.states {
		b.leaders[s.TopicPartition] = s.leader
		if s.leader == deleted {
			delete(b.leaders, s.TopicPartition)
		}
	}
}

// askZkController runs handle in the controller that the broker follows, if that still is one.
func askZkController[T any](b *broker, handle func(k *zkController, answer func(T)), done func(T, bool)) {
	to := b.c.broker(max(b.follows, 1))
	call(b.process, to.serving(), func(answer func(T)) {
		if k := to.controller; k != nil {
			k.request(func() { handle(k, answer) })
		}
	}, done)
}
