package standbyagent

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/standby"
)

// staleAfter is how long a broker of the peer may show the same metadata offset before the others
// are asked. It may be cut off from its controller. An idle cluster writes twice a second.
const staleAfter = 3 * time.Second

// Watch asks the peer for its state. It reports whether that has changed.
func (a *Agent) Watch() (changed bool) {
	k := a.snapshot()
	s, kind := k.state, standby.AskState
	if s.Role == pair.None || s.Role == pair.Restoring {
		return false
	}
	if a.Withheld(&s) {
		a.askOwnBrokers(&k)
	}
	if s.Role == pair.Standby {
		kind = standby.AskCatalog
	} else if a.Withheld(&s) && k.seen <= s.Term {
		kind = standby.AskCurrent // a broker's own image may lack the promotion
	}
	asked := a.o.Now()
	next := a.reach(&k, kind)
	if (next.peer == nil) != (k.peer == nil) || k.unreached == errNotAsked {
		a.logContact(&s, next.unreached)
	}
	a.learn(s.PairID, func(k *known) {
		if k.state.SourceCheckpoint.SinceVersion != s.SourceCheckpoint.SinceVersion {
			return // the answer was compared with another history
		}
		k.peer, k.unreached, k.address, k.chosen = next.peer, next.unreached, next.address, next.chosen
		if standby.MayCopyFrom(k.peer, k.state) {
			k.last, k.checkpoint = k.peer.Catalog, k.peer.Checkpoint(k.state)
			k.listing = k.listing.next(asked, k.peer.MaxMetadataOffset)
		}
		if kind == standby.AskCurrent && k.peer != nil && k.peer.Confirms(k.image, s) {
			k.vouched = s.Term
		}
	})
	return next.peer != nil && (k.peer == nil || k.peer.State.Version != next.peer.State.Version || k.peer.CatalogDigest != next.peer.CatalogDigest)
}

func (a *Agent) logContact(s *pair.State, err error) {
	switch log := a.o.Log; {
	case err == nil:
		log.Info("reached the other cluster of the pair", "role", s.Role, "peer", s.PeerClusterID)
	case a.Withheld(s):
		fix := "start the peer; if it is gone, run highwater standby promote on this cluster"
		if errors.Is(err, describe.ErrDenied) { // the peer may well run
			fix = "correct the file in highwater.standby.client.config, or its user's login and ACLs on the peer"
		}
		log.Warn("this primary serves nobody until its peer confirms that it wasn't promoted", "peer", s.PeerClusterID, "error", err, "fix", fix)
	default:
		log.Warn("could not reach the other cluster of the pair; retrying", "role", s.Role, "peer", s.PeerClusterID, "error", err)
	}
}

// askOwnBrokers lets this broker serve if another one does. Then the cluster has not been down.
func (a *Agent) askOwnBrokers(k *known) {
	ids := unfenced(k.image)
	a.o.Network.Each(len(ids), func(i int) {
		if ids[i] == a.o.ID {
			return
		}
		if other, err := calls.Standby.Answer(a.o.Network.Broker(ids[i], calls.Standby.Request(k.query(standby.AskState)), quick)); err == nil {
			a.learn(other.State.PairID, func(k *known) {
				k.seen = max(k.seen, other.HighestTerm)
				if other.Serving {
					k.vouched = max(k.vouched, other.State.Term)
				}
			})
		}
	})
}

func unfenced(image *metadata.Image) (ids []kafka.BrokerID) {
	for b := range image.Brokers() {
		if !b.Fenced {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

// reach asks the broker that answered last, or else the best one.
func (a *Agent) reach(k *known, kind standby.Kind) (c contact) {
	if k.peer != nil && a.o.Now().Sub(k.chosen) < staleAfter {
		c = k.contact
		c.peer, c.unreached = a.askPeer(k, c.address, kind)
		if c.peer != nil {
			if c.peer.MaxMetadataOffset > k.peer.MaxMetadataOffset {
				c.chosen = a.o.Now()
			}
			return c
		}
	}
	c = a.choose(k, slices.Concat(k.state.BootstrapServers, k.state.BrokerAddresses))
	if c.peer != nil && kind != standby.AskState {
		c.peer, c.unreached = a.askPeer(k, c.address, kind)
		if c.peer == nil {
			c.unreached = standby.AliveError{Err: c.unreached}
		}
	}
	return c
}

// choose finds the broker with the newest metadata.
func (a *Agent) choose(k *known, addresses []string) (best contact) {
	addresses = slices.Compact(slices.Sorted(slices.Values(addresses)))
	all := make([]contact, len(addresses))
	a.o.Network.Each(len(all), func(i int) {
		all[i].address = addresses[i]
		all[i].peer, all[i].unreached = a.askPeer(k, addresses[i], standby.AskState)
	})
	best.unreached = errors.New("it has no address")
	for _, c := range all {
		newer := c.peer != nil && (best.peer == nil || c.peer.MaxMetadataOffset > best.peer.MaxMetadataOffset)
		noSignOfLife := best.peer == nil && !standby.MayRun(best.unreached)
		if newer || noSignOfLife {
			best = c
		}
	}
	best.chosen = a.o.Now()
	return best
}

// askPeer returns an answer with its catalog, if the kind of query has one.
func (a *Agent) askPeer(k *known, address string, kind standby.Kind) (peer *standby.Answer, err error) {
	q, timeout := k.query(kind), slow
	if kind == standby.AskState {
		timeout = quick
	} else if kind == standby.AskCluster {
		timeout = standby.ScaleTimeout(slow, k.image)
	}
	if k.peer != nil {
		q.CatalogDigest = k.peer.CatalogDigest
	}
	if k.state.PeerIsKafka {
		peer, err = a.readKafka(k, address, kind != standby.AskState)
	} else {
		peer, err = calls.Standby.Answer(a.o.Network.Peer(address, calls.Standby.Request(q), timeout))
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s: %w", address, err)
	case k.state.PeerClusterID != "" && peer.ClusterID != k.state.PeerClusterID:
		return nil, fmt.Errorf("%s belongs to another cluster, %s", address, peer.ClusterID)
	case peer.Catalog != nil, kind == standby.AskState, kind == standby.AskCurrent:
	case q.CatalogDigest != "" && q.CatalogDigest == peer.CatalogDigest:
		peer.Catalog = k.peer.Catalog
	default:
		return nil, fmt.Errorf("%s has sent no metadata", address)
	}
	if k.state.Role == pair.Standby {
		peer.Lineage = standby.LineageOf(peer.MaxMetadataOffset, peer.Registrations, k.followed())
	}
	a.hear(peer.State.PairID, peer.State.Term)
	return peer, nil
}
