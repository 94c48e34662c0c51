package node

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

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

	warnedStatic bool // warnIfStatic has logged its warning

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
	return s.Role == raft.Leader || s.Role == raft.Follower && s.Leader != kafka.NoBroker && !w.silent[s.Leader]
}

func (w *controllerWatch) look(now time.Time, s raft.Status) {
	w.warnIfStatic(s)
	switch {
	case w.leads(s):
		if !w.warnAt.IsZero() && now.Sub(w.missed) > noControllerAfter {
			w.log.Info("found active controller")
		}
		w.missed, w.warnAt = time.Time{}, time.Time{}
	case w.missed.IsZero():
		w.missed, w.warnAt = now, now.Add(noControllerAfter)
	case !now.Before(w.warnAt):
		w.warnAt = now.Add(noControllerAgain)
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
	key := "controller.quorum.voters"
	if len(w.static.Voters) == 0 {
		key = "controller.quorum.bootstrap.servers"
	}
	if s.Superseded {
		return "no active controller is known, and quorum-recover has replaced the quorum that this node belongs to: put the new controller into " + key + ". If it is gone, run quorum-recover again", cmp.Or(strings.Join(list, ", "), "none")
	}
	if w.lacksVoters(s) {
		return "no active controller is known, and " + staticQuorumAdvice, cmp.Or(strings.Join(list, ", "), "none")
	}
	if s.CatchingUp {
		return "no active controller is known, and this controller can't vote because it has lost its metadata log: start a majority of the others. If a majority has lost the log, see highwater help quorum-recover", cmp.Or(strings.Join(list, ", "), "none")
	}
	if s.TornLog {
		return "no active controller is known, and this controller votes only when all the others run, because a power failure has damaged the end of its metadata log: start them. If one is permanently lost, see highwater help quorum-recover", cmp.Or(strings.Join(list, ", "), "none")
	}
	if len(list) == 0 {
		return "no active controller is known, although the addresses in " + key + " answer: they may be the ports of brokers instead of controllers, or belong to another cluster. " +
			"If they are right, a majority of the controllers must run, each with the same voters and a node.id of its own", "none"
	}
	return "no active controller is known: start a majority of the controllers in " + key + ", or correct their addresses there. If their disks are permanently lost, see highwater help quorum-recover", strings.Join(list, ", ")
}
