package node

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/transport/peer"
)

const (
	// With Kafka's timeouts, an election takes one or two seconds. Being without a controller for
	// longer than this is worth a warning.
	noControllerAfter = 5 * time.Second
	noControllerAgain = time.Minute
)

const staticQuorumAdvice = "the quorum is static (kraft.version 0), so this controller can't vote without controller.quorum.voters: " +
	"restore that key, and upgrade kraft.version to 1 before you replace it with controller.quorum.bootstrap.servers"

// controllerWatch warns while there is no active controller. Without it, a node that can't reach
// its controllers would wait silently.
type controllerWatch struct {
	*shared
	ticks  ticker
	missed time.Time // when the controller was first missing; zero if there is one
	warnAt time.Time

	warnedStatic  bool // warnIfStatic has logged its warning
	warnedAwaited bool // the last warning has named the voters that the election waits for

	mu sync.Mutex
	// failed holds the last error of each unresponsive controller, by address. silent contains
	// their IDs, where known. Both are guarded by mu.
	failed map[string]error
	silent map[kafka.BrokerID]bool
}

// start watches the quorum until ticks is stopped.
func (w *controllerWatch) start(status func() raft.Status) {
	w.warnIfAlone(status())
	w.ticks.start(time.Second, func(now time.Time) { w.look(now, status()) })
}

// warnOfVoterPort warns if the other controllers look for this one at a port that it doesn't use.
func (n *Node) warnOfVoterPort() {
	c := n.static
	for _, v := range c.Voters {
		if v.ID != c.NodeID || len(c.AdvertisedController) == 0 {
			continue
		}
		if e := c.AdvertisedController[0]; int(n.boundPort(e)) != v.Port {
			n.log.Warn("this node's port in controller.quorum.voters differs from its listener's; other controllers can reach it only if the port is forwarded",
				"voter", fmt.Sprintf("%d@%s:%d", v.ID, v.Host, v.Port), "listener", e.Listener, "port", n.boundPort(e))
		}
	}
}

// warnIfAlone warns if this node is a quorum by itself although it knows of other controllers.
func (w *controllerWatch) warnIfAlone(s raft.Status) {
	if s.KRaftVersion > 0 && s.Voters.Only(w.id) && !s.CatchingUp && w.listsOtherControllers() {
		w.log.Warn("this node is the only voter, although controller.quorum.bootstrap.servers lists other addresses. " +
			"Each node that is formatted with --standalone is a cluster of its own: format the other controllers with --no-initial-controllers, " +
			"and add them with kafka-metadata-quorum.sh add-controller")
	}
}

// warnIfStatic warns once if this controller has dropped out of a static quorum that still works.
// It waits until the log is current, because the upgrade of kraft.version may be in its last part.
func (w *controllerWatch) warnIfStatic(s raft.Status) {
	if !w.warnedStatic && s.Current > 0 && s.LogEnd >= s.Current && w.lacksVoters(s) {
		w.warnedStatic = true
		w.log.Warn(staticQuorumAdvice)
	}
}

// lacksVoters reports whether this controller has the log of a static quorum, but not its voters.
func (w *controllerWatch) lacksVoters(s raft.Status) bool {
	return w.static.IsController && len(w.static.Voters) == 0 && s.KRaftVersion == 0 && s.LogEnd > 0
}

// answered records the result of a request that the quorum sent.
func (w *controllerWatch) answered(to raft.Node, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.failed == nil {
		w.failed, w.silent = make(map[string]error), make(map[kafka.BrokerID]bool)
	}
	w.silent[to.ID] = err != nil
	addr := peer.Endpoint{Host: to.Host, Port: to.Port}.String()
	if err == nil {
		delete(w.failed, addr)
	} else {
		w.failed[addr] = err
	}
}

// leads reports whether the quorum has a leader that this node can reach. A node looking for a
// leader still reports the last known one. After losing an election, it even follows that leader
// again, although it may be dead.
func (w *controllerWatch) leads(s raft.Status) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return s.Role == raft.Leader || (s.Role == raft.Follower && s.Leader != kafka.NoBroker && !w.silent[s.Leader])
}

// awaited returns the voters that an election waits for, although a majority runs.
func (w *controllerWatch) awaited(s raft.Status) []kafka.BrokerID {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.awaitedLocked(s)
}

func (w *controllerWatch) awaitedLocked(s raft.Status) (missing []kafka.BrokerID) {
	if len(s.Awaited) > 0 || !s.SaidEmpty {
		return s.Awaited
	}
	// Only the candidate knows whom it waits for, and beside a voter with a log that is never this
	// one. But they probably miss the same voters.
	for _, v := range s.Voters.Voters() {
		if w.silent[v.Key.ID] {
			missing = append(missing, v.Key.ID)
		}
	}
	if 2*len(missing) >= s.Voters.Len() {
		return nil
	}
	return missing
}

func (w *controllerWatch) look(now time.Time, s raft.Status) {
	w.warnIfStatic(s)
	awaits := len(w.awaited(s)) > 0
	switch {
	case w.leads(s):
		if !w.warnAt.IsZero() && now.Sub(w.missed) > noControllerAfter {
			w.log.Info("found active controller")
		}
		w.missed, w.warnAt = time.Time{}, time.Time{}
	case w.missed.IsZero():
		w.missed, w.warnAt = now, now.Add(noControllerAfter)
	case !now.Before(w.warnAt), awaits && !w.warnedAwaited && now.Sub(w.missed) > noControllerAfter:
		w.warnAt, w.warnedAwaited = now.Add(noControllerAgain), awaits
		text, unreachable := w.reason(s)
		w.log.Warn(text, "for", now.Sub(w.missed).Round(time.Second), "unreachable", unreachable)
	}
}

// reason returns a likely reason for the missing controller, and the controllers that can't be
// reached.
func (w *controllerWatch) reason(s raft.Status) (text, unreachable string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var list []string
	for addr, err := range w.failed {
		why := err.Error()
		if i := strings.LastIndex(why, ": "); i >= 0 {
			why = why[i+2:]
		}
		list = append(list, fmt.Sprintf("%s (%s)", addr, why))
	}
	slices.Sort(list)
	return "no active controller is known" + w.adviceLocked(s), cmp.Or(strings.Join(list, ", "), "none")
}

// adviceLocked returns the second half of reason's sentence.
func (w *controllerWatch) adviceLocked(s raft.Status) string {
	const lostDisks = "If their disks are permanently lost, see highwater help quorum-recover"
	key := "controller.quorum.voters"
	if len(w.static.Voters) == 0 {
		key = "controller.quorum.bootstrap.servers"
	}
	self, votes := s.Voters.Get(w.id)
	addressesInLog := votes && w.static.IsController && s.KRaftVersion > 0
	awaited := w.awaitedLocked(s)
	switch {
	case s.Superseded:
		return ", and quorum-recover has replaced the quorum that this node belongs to: put the new controller into " + key + ". If it is gone, run quorum-recover again"
	case w.lacksVoters(s):
		return ", and " + staticQuorumAdvice
	case s.CatchingUp:
		return ", and this controller can't vote because it has lost its metadata log: start a majority of the others. If a majority has lost the log, see highwater help quorum-recover"
	case s.TornLog:
		return ", and this controller votes only when all the others run, because a power failure has damaged the end of its metadata log: start them. If one is permanently lost, see highwater help quorum-recover"
	case len(awaited) > 0:
		own := "This one has metadata, so leave it running"
		if s.LogEnd == 0 {
			own = "This one is empty. Leave those with metadata running"
		}
		return fmt.Sprintf(", and this controller waits for the voters %v, because they may have metadata that the empty ones lack: start them. "+
			"If the cluster is new, or they are permanently lost, restart only the empty controllers, with highwater.quorum.await.all.voters.ms=0 for that start. "+
			"%s. See highwater docs runbooks/quorum-lost", awaited, own)
	case addressesInLog && w.hasMoved(self):
		return ", and this voter's address has changed: voters look for each other at the addresses in the metadata log (" + voterAddresses(s.Voters) + "), and only an active controller can change those. " +
			"Start a majority at these addresses, and then move one voter at a time. If they are gone for good, see highwater help quorum-recover"
	case addressesInLog:
		return ": start a majority of the voters at their addresses in the metadata log (" + voterAddresses(s.Voters) + "). " + lostDisks
	case w.listedAddressFailsLocked():
		return ": start a majority of the controllers in " + key + ", or correct their addresses there. " + lostDisks
	}
	return ", although the addresses in " + key + " answer: they may be the ports of brokers instead of controllers, or belong to another cluster. " +
		"If they are right, a majority of the controllers must run, each with the same voters and a node.id of its own. Their logs say what they are waiting for"
}

// hasMoved reports whether this voter advertises another address than the metadata log has for it.
// An empty host and port 0 are filled in only at the start, so they match anything.
func (w *controllerWatch) hasMoved(self raft.Voter) bool {
	return !slices.ContainsFunc(w.static.AdvertisedController, func(now config.Endpoint) bool {
		return slices.ContainsFunc(self.Endpoints, func(known raft.Endpoint) bool {
			return (now.Host == "" || now.Host == known.Host) && (now.Port == 0 || now.Port == int(known.Port))
		})
	})
}

func voterAddresses(voters raft.VoterSet) string {
	var list []string
	for _, v := range voters.Voters() {
		if len(v.Endpoints) > 0 {
			list = append(list, fmt.Sprintf("%d@%s", v.Key.ID, peer.Endpoint{Host: v.Endpoints[0].Host, Port: v.Endpoints[0].Port}))
		}
	}
	return strings.Join(list, ", ")
}

// listedAddressFailsLocked reports whether an address from the configuration doesn't answer. Other
// addresses come from the metadata log or from other nodes, so no key can correct them.
func (w *controllerWatch) listedAddressFailsLocked() bool {
	fails := func(host string, port int) bool {
		return w.failed[peer.Endpoint{Host: host, Port: uint16(port)}.String()] != nil
	}
	return slices.ContainsFunc(w.static.Voters, func(v config.Voter) bool { return fails(v.Host, v.Port) }) ||
		slices.ContainsFunc(w.static.Bootstrap, func(b config.HostPort) bool { return fails(b.Host, b.Port) })
}
