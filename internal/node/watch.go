package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/cluster/controllerloop"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/transport/peer"
)

// brokerWatch notifies the controller as soon as a broker process exits. Every controller watches
// all registered brokers, even if it is not active. If it takes over from a node that was killed,
// it therefore already knows which brokers have exited.
type brokerWatch struct {
	*shared
	loop   *controllerloop.Loop
	client *peer.Client

	reporting sync.Mutex // taken before mu
	reported  bool       // guarded by reporting; the replicas were notified of a lost broker

	mu       sync.Mutex // guards the fields below
	watched  map[kafka.BrokerID]*watchedBroker
	replicas *replica.Set // this node's replicas; nil until they have been opened
}

// fencingPatience is how long the active controller has to fence a broker that has exited. It needs
// about a tenth of that, so if the broker is still not fenced, there is no active controller.
const fencingPatience = time.Second

type watchedBroker struct {
	id     kafka.BrokerID
	epoch  kafka.BrokerEpoch
	ended  time.Time // zero while the broker is presumed alive
	lost   bool      // it exited so long ago that a controller would have fenced it
	fenced bool      // according to the newest image
	// disconnected is the time at which the watching connection was last closed.
	disconnected time.Time
	stop         context.CancelFunc
}

func newBrokerWatch(n *shared, loop *controllerloop.Loop, client *peer.Client) *brokerWatch {
	return &brokerWatch{shared: n, loop: loop, client: client, watched: make(map[kafka.BrokerID]*watchedBroker)}
}

// applied starts to watch newly registered brokers and stops watching processes that were replaced.
// It also watches fenced brokers because a broker can't register again until the session of its
// previous process has ended.
func (w *brokerWatch) applied(image *metadata.Image) {
	if !w.static.HighwaterFailureDetectionEnable() {
		return
	}
	w.mu.Lock()
	w.compareLocked(image)
	w.mu.Unlock()
	w.report()
	w.mu.Lock()
	defer w.mu.Unlock()
	for b := range image.Brokers() {
		if b.ID == w.id || w.watched[b.ID] != nil {
			continue
		}
		ctx, cancel := context.WithCancel(w.life)
		k := &watchedBroker{id: b.ID, epoch: b.Epoch, stop: cancel}
		w.watched[b.ID] = k
		w.client.Watch(ctx, w.addresses(b), peer.Watcher{
			Closed:   func() { w.closed(k) },
			Ended:    func() { w.ended(k) },
			Refuses:  func() { w.refuses(k) },
			Returned: func() { w.returned(k) },
		})
	}
}

// compareLocked updates the watched brokers from an image.
func (w *brokerWatch) compareLocked(image *metadata.Image) {
	for id, k := range w.watched {
		switch b := image.Broker(id); {
		case b == nil || b.Epoch != k.epoch:
			k.stop()
			delete(w.watched, id)
		case b.Fenced:
			k.fenced = true
		// The broker was unfenced, so its heartbeats must have arrived. It is alive even if this
		// address refuses connections forever.
		case k.fenced:
			k.fenced, k.ended, k.lost = false, time.Time{}, false
		}
	}
}

func (w *brokerWatch) closed(k *watchedBroker) {
	now := time.Now()
	w.mu.Lock()
	k.disconnected = now
	w.mu.Unlock()
	w.loop.BrokerDisconnected(k.id, k.epoch, now)
}

func (w *brokerWatch) ended(k *watchedBroker) {
	w.mu.Lock()
	k.ended = time.Now()
	w.mu.Unlock()
	w.loop.BrokerGone(k.id, k.epoch)
}

// refuses is called repeatedly while connections to the broker's address are refused.
func (w *brokerWatch) refuses(k *watchedBroker) {
	w.loop.BrokerRefuses(k.id, k.epoch)
	w.mu.Lock()
	lost := !k.lost && !k.ended.IsZero() && time.Since(k.ended) >= fencingPatience
	k.lost = k.lost || lost
	w.mu.Unlock()
	if lost {
		w.report()
	}
}

// returned is called when a broker that seemed to have exited accepts connections again. The broker
// is then no longer considered to have exited. Otherwise it would count as lost as soon as its
// heartbeats unfence it.
func (w *brokerWatch) returned(k *watchedBroker) {
	w.mu.Lock()
	k.ended, k.lost = time.Time{}, false
	w.mu.Unlock()
	w.report()
}

// setReplicas sets the replicas to notify of lost brokers.
func (w *brokerWatch) setReplicas(s *replica.Set) {
	w.mu.Lock()
	w.replicas = s
	w.mu.Unlock()
	w.report()
}

// report notifies the replicas of brokers that have exited without being fenced and waits for the
// lock of each replica, which may in turn be waiting for a disk. It does not hold mu during that
// time, because the quorum's goroutine needs it.
func (w *brokerWatch) report() {
	w.reporting.Lock()
	defer w.reporting.Unlock()
	image := w.Image()
	var lost []kafka.BrokerID
	w.mu.Lock()
	replicas := w.replicas
	for id, k := range w.watched {
		if b := image.Broker(id); k.lost && b != nil && b.Epoch == k.epoch && !b.Fenced {
			lost = append(lost, id)
		}
	}
	w.mu.Unlock()
	if replicas != nil && (len(lost) > 0 || w.reported) {
		w.reported = len(lost) > 0
		replicas.SetLost(lost)
	}
}

// addresses returns a broker's addresses, starting with the inter-broker listener.
func (w *brokerWatch) addresses(b *metadata.Broker) []peer.Endpoint {
	out := make([]peer.Endpoint, 0, len(b.Endpoints))
	for _, e := range b.Endpoints {
		at := peer.Endpoint{Host: e.Host, Port: e.Port}
		if e.Name == w.static.InterBrokerListener {
			out = slices.Insert(out, 0, at)
		} else {
			out = append(out, at)
		}
	}
	return out
}

// lead notifies the controller, which has just become active, of all brokers that have already
// exited.
func (w *brokerWatch) lead() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for id, b := range w.watched {
		if !b.disconnected.IsZero() {
			w.loop.BrokerDisconnected(id, b.epoch, b.disconnected)
		}
		if !b.ended.IsZero() {
			w.loop.BrokerGone(id, b.epoch)
		}
	}
}
