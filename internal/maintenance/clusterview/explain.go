package clusterview

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/cluster/liveness"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/maintenance/safety"
	"github.com/highwater/highwater/internal/partition/repair"
)

// State is what a partition offers its clients, in the words of highwater doctor.
type State string

// The states of a partition.
const (
	Healthy         State = ""
	Copying         State = "Copying to new replicas"
	UnderReplicated State = "Under-replicated, but writable"
	Unknown         State = "In an unknown state"
	RefusingWrites  State = "Refusing writes with acks=all"
	Offline         State = "Offline"
)

// State is the verdict of doctor and the console on a partition. A broker that doesn't answer, and
// on which the controllers still count, may have just failed or be unreachable only from here.
// Without a majority of the controllers, nobody vouches for such a broker, and an ISR says nothing
// about the present, so only harm can be known.
func (x *Diagnosis) State(p safety.Partition) State {
	served := x.Served(p)
	listed, felt := x.ListedState(p), x.ListedState(served)
	switch outdated := x.Outdated(); {
	case !outdated && (felt == listed || listed == RefusingWrites):
		return listed
	case !outdated:
		return Unknown
	case felt == Offline:
		return Offline
	case felt == RefusingWrites || len(x.InSync(served)) < len(p.ISR): // only a controller can shrink the ISR
		return RefusingWrites
	}
	return Unknown
}

// Outdated reports whether no majority of the controllers vouches for what the brokers say.
func (x *Diagnosis) Outdated() bool {
	return LacksMajority(x.View, x.NoQuorum)
}

// LacksMajority takes the outcome of ReadQuorum. A refusal says nothing about the majority.
func LacksMajority(v *View, noQuorum error) bool {
	if noQuorum != nil {
		return !client.Denied(noQuorum) && noQuorum != ErrZooKeeperMode
	}
	return v.Quorum != nil && !v.HasMajority()
}

// Served returns a partition without the brokers that don't answer in its ISR and as its leader.
func (v *View) Served(p safety.Partition) safety.Partition {
	silent := func(id kafka.BrokerID) bool { r := v.Reports[id]; return r != nil && r.Err != nil }
	if slices.ContainsFunc(p.ISR, silent) {
		p.ISR = slices.DeleteFunc(slices.Clone(p.ISR), silent)
	}
	if leader, _ := v.Broker(p.Leader); !leader.Live || silent(p.Leader) {
		p.Leader = kafka.NoBroker
	}
	return p
}

// ListedState returns the state of a partition according to the metadata alone.
func (v *View) ListedState(p safety.Partition) State {
	switch n := len(v.InSync(p)); {
	case len(v.OutOfSync(p)) == 0:
		return Healthy
	case n == 0:
		return Offline
	case len(v.InSync(v.forWrites(p))) < p.Required() || v.LacksRack(p):
		return RefusingWrites
	case n >= len(p.Replicas)-len(p.Adding):
		return Copying
	}
	return UnderReplicated
}

// Finding is what is known about a broker that needs attention.
type Finding struct {
	Broker  kafka.BrokerID `json:"broker"`
	Lagging int            `json:"lagging"` // the number of its replicas that are out of sync
	Lines   []string       `json:"lines"`
}

// Findings returns the brokers that need attention, in order. list joins the names of partitions.
func (x *Diagnosis) Findings(list func([]string) string) (found []Finding) {
	lagging := map[kafka.BrokerID][]safety.Partition{}
	for _, b := range x.Brokers {
		lagging[b.ID] = nil
	}
	for _, p := range x.Partitions {
		for _, id := range x.OutOfSync(p) {
			lagging[id] = append(lagging[id], p)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(lagging)) {
		if lines := x.explain(id, lagging[id], list); len(lines) > 0 {
			found = append(found, Finding{id, len(lagging[id]), lines})
		}
	}
	return found
}

// explain returns what is known about a broker and the partitions in which it is out of sync.
// list joins the names of partitions.
func (x *Diagnosis) explain(id kafka.BrokerID, lagging []safety.Partition, list func([]string) string) []string {
	if absent := x.absence(id); absent != "" {
		return []string{absent}
	}
	if shared := x.sharedAddress(id); shared != "" {
		return []string{shared} // all other evidence may be about the wrong broker
	}
	lines := append(x.strain(id, "It"), x.damage(id)...)
	lines = append(lines, x.Reports[id].unsavedTails(list)...)
	var leaders []kafka.BrokerID
	var moving, leaderless int
	missing := x.unserved(id)
	throttles := map[string]bool{}
	for _, p := range lagging {
		sizes := x.Reports[id].Sizes
		if _, stored := sizes[KeyOf(p.ID)]; sizes != nil && !stored && !slices.Contains(p.Adding, id) {
			missing = append(missing, p.ID.String())
		}
		if x.probes[p.Leader] == nil {
			leaderless++
			continue
		}
		if !slices.Contains(leaders, p.Leader) {
			leaders = append(leaders, p.Leader)
		}
		if slices.Contains(p.Adding, id) {
			moving++
		}
		throttle := func(b kafka.BrokerID, replicas, rate string) {
			list := strings.Split(strings.ReplaceAll(x.Configs[p.ID.Topic][replicas], " ", ""), ",")
			if n, set := x.probes[b].rates[rate]; set && (list[0] == "*" || slices.Contains(list, fmt.Sprintf("%d:%d", p.ID.Partition, b))) {
				throttles[fmt.Sprintf("A throttle applies: %s of broker %d is %s/s.", rate, b, SizeText(n))] = true
			}
		}
		throttle(id, client.FollowerReplicas, client.FollowerRate)
		throttle(p.Leader, client.LeaderReplicas, client.LeaderRate)
	}
	if leaderless > 0 {
		lines = append(lines, fmt.Sprintf("It has no leader to copy from in %s.", Many(leaderless, "partition")))
	}
	if len(missing) > 0 {
		lines = append(lines, fmt.Sprintf("It has no usable copy of %s. A log may be damaged, or a log directory may be missing or offline. The broker's server log has the cause and the fix. If the cause was a full disk, free some space and restart the broker.", list(missing)))
		lines = append(lines, x.awaitsOldDisk(id, list)...)
	}
	lines = append(lines, x.cannotFollow(id)...)
	if moving > 0 {
		lines = append(lines, fmt.Sprintf("A reassignment is adding it to %s.", Many(moving, "partition")))
	}
	lines = append(lines, slices.Sorted(maps.Keys(throttles))...)
	for _, leader := range leaders {
		lines = append(lines, x.strain(leader, fmt.Sprint("Its leader, broker ", leader, ","))...)
	}
	if len(lines) == 0 && len(lagging) > 0 {
		lines = append(lines, cmp.Or(x.unreachable(leaders), x.oneLink(id, leaders), "There is no evidence for a cause. Look at the broker's log, and at the load on its disks and network."))
	}
	if trend := x.trend(id, lagging, len(throttles) > 0); trend != "" {
		lines = append(lines, trend)
	}
	return append(lines, x.Reports[id].uncleanable(list)...) // it is no cause of a lag
}

// absence explains a broker that is not in service, or returns "".
func (x *Diagnosis) absence(id kafka.BrokerID) string {
	b, registered := x.Broker(id)
	if !registered {
		return fmt.Sprintf("The cluster doesn't list this broker. Start it, or move its replicas to other brokers with `highwater drain %d`.", id)
	}
	state, p, addr := "It is fenced, and ", x.probes[id], x.Reports[id].Addr
	if b.Live {
		state = "The controller has not fenced it, but "
	}
	switch successor, replaced := x.liveBrokerAt(addr, id); {
	case replaced && !b.Live: // the probe has reached the other broker
		return fmt.Sprintf("%sbroker %d now has its address %s. If that broker replaces it, move its replicas with `highwater drain %d`. "+
			"Otherwise start it with an address of its own in advertised.listeners.", state, successor, addr, id)
	case errors.Is(p.dial, syscall.ECONNREFUSED):
		return state + "nothing listens at " + addr + ". Start the broker if it is stopped."
	case p.dial != nil:
		return fmt.Sprintf("%sit can't be reached from here: %v.", state, p.dial)
	case errors.Is(p.answer, context.DeadlineExceeded) || errors.Is(p.answer, os.ErrDeadlineExceeded):
		return state + addr + " accepts connections without answering. The process is paused, overloaded or still starting."
	case p.answer != nil:
		return fmt.Sprintf("%srequests to %s fail: %v.", state, addr, p.answer)
	case !b.Live:
		return state + "yet it answers clients. Unless it is starting or stopping, check its network path to the active controller."
	}
	return ""
}

// sharedAddress explains a broker that advertises the address of another live one, or returns "".
func (x *Diagnosis) sharedAddress(id kafka.BrokerID) string {
	addr := x.Reports[id].Addr
	other, shared := x.liveBrokerAt(addr, id)
	if !shared {
		return ""
	}
	return fmt.Sprintf("It advertises %s, and so does broker %d. Requests for one of them reach the other. "+
		"Give each its own address in advertised.listeners, and restart the one that you change.", addr, other)
}

// liveBrokerAt returns a live broker besides id that advertises addr.
func (x *Diagnosis) liveBrokerAt(addr string, id kafka.BrokerID) (kafka.BrokerID, bool) {
	for _, other := range x.Brokers {
		if other.ID != id && other.Live && x.Reports[other.ID].Addr == addr {
			return other.ID, true
		}
	}
	return kafka.NoBroker, false
}

// strain lists a broker's failed or full disks, overloads and pauses. The limits are guesses.
func (x *Diagnosis) strain(id kafka.BrokerID, subject string) (lines []string) {
	for _, d := range x.Reports[id].Dirs {
		if d.ErrorCode == kerr.KafkaStorageError.Code {
			lines = append(lines, fmt.Sprintf("%s has a failed log directory: %s. Its server log has the cause. Repair or replace the disk, or correct the files' owner, and run: %s --bootstrap-server …", subject, d.Dir, repair.ReviveCommand(id, d.Dir)))
		} else if full := fullDir(subject, &d); full != "" {
			lines = append(lines, full)
		} else if d.ErrorCode == 0 && d.TotalBytes > 0 && d.UsableBytes < min(d.TotalBytes/50, 1<<30) {
			lines = append(lines, fmt.Sprintf("%s has only %s of %s free in %s.", subject, SizeText(d.UsableBytes), SizeText(d.TotalBytes), d.Dir))
		}
		if liveness.MarkedImpaired(&d) && fullDir(subject, &d) == "" {
			lines = append(lines, fmt.Sprintf("%s has a log directory that is slow or full, or was a short while ago: %s. "+
				"Until the directory recovers, its replicas stay out of each ISR that has enough other members. For the cause, search the server log for highwater.liveness. "+
				"If the log says that this broker finishes no writes or no reads, the disk may be healthy: restart the broker if that lasts. "+
				"If the disk doesn't answer at all, stop this broker, because it may serve old metadata.", subject, d.Dir))
		}
	}
	for _, o := range x.Reports[id].overloads {
		lines = append(lines, overloaded(subject, o))
	}
	lines = append(lines, x.Reports[id].slowSyncs(subject)...)
	lines = append(lines, shortOfMemory(subject, x.Reports[id].memory)...)
	lines = append(lines, shortOfConversionMemory(subject, x.Reports[id].converting)...)
	lines = append(lines, busiestClients(id, x.probes[id].busiest)...)
	if d := x.probes[id].slowest; d > time.Second {
		lines = append(lines, fmt.Sprintf("%s took %v for a trivial request, so the process or the network pauses.", subject, d.Round(100*time.Millisecond)))
	}
	return lines
}

// unreachable recognizes a leader from which several live followers, and all that it has, lag.
func (x *Diagnosis) unreachable(leaders []kafka.BrokerID) string {
	lagging := map[kafka.BrokerID]bool{}
	for _, p := range x.Partitions {
		if p.Leader != leaders[0] {
			continue
		}
		for _, id := range p.Replicas {
			b, _ := x.Broker(id)
			if id != p.Leader && slices.Contains(p.ISR, id) {
				return ""
			} else if id != p.Leader && b.Live && !slices.Contains(p.Adding, id) {
				lagging[id] = true
			}
		}
	}
	if len(leaders) > 1 || len(lagging) < 2 {
		return ""
	}
	return fmt.Sprintf("No follower keeps up with broker %d. Check that the other brokers can connect to its inter-broker listener.", leaders[0])
}

// oneLink recognizes a follower that lags behind one leader only, while both work with others.
func (x *Diagnosis) oneLink(id kafka.BrokerID, leaders []kafka.BrokerID) string {
	followsOthers, othersFollow := false, false
	for _, p := range x.Partitions {
		followsOthers = followsOthers || (p.Leader != id && p.Leader != leaders[0] && slices.Contains(x.InSync(p), id))
		othersFollow = othersFollow || (p.Leader == leaders[0] && len(p.ISR) > 1 && !slices.Contains(p.ISR, id))
	}
	if len(leaders) > 1 || !followsOthers || !othersFollow {
		return ""
	}
	return fmt.Sprintf("It lags only behind broker %d, whose other followers keep up. Check the network between the two, and this broker's log.", leaders[0])
}

// trend compares the two samples of a follower's and its leaders' log end offsets.
func (x *Diagnosis) trend(id kafka.BrokerID, lagging []safety.Partition, throttled bool) string {
	var lag [2]int64
	var copied int64
	for _, p := range lagging {
		k, own, leader := KeyOf(p.ID), x.probes[id], x.probes[p.Leader]
		if leader == nil || slices.ContainsFunc(append(own.ends[:], leader.ends[:]...), func(ends map[kafka.TopicPartition]int64) bool { _, ok := ends[k]; return !ok }) {
			continue
		}
		for i := range lag {
			lag[i] += max(leader.ends[i][k]-own.ends[i][k], 0)
		}
		copied += own.ends[1][k] - own.ends[0][k]
	}
	switch behind := fmt.Sprintf("It is %s behind", Many(int(lag[1]), "offset")); {
	case lag[1] == 0 && lag[0] == 0:
		return ""
	case lag[1] == 0:
		return "It has just caught up."
	case copied <= 0 && throttled:
		return fmt.Sprintf("%s. A throttled copy pauses between its fetches, so %v is too short to see whether it advances.", behind, x.interval)
	case copied <= 0:
		return fmt.Sprintf("%s and has copied nothing in %v.", behind, x.interval)
	case lag[1] < lag[0]:
		return behind + " and catching up" + TimeLeft(x.interval, lag[0]-lag[1], lag[1]) + "."
	default:
		return behind + " and copies no faster than the producers write."
	}
}
