package standby

import (
	"fmt"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata/pair"
)

// verdict says whether a standby's copy of a partition is whole, and if not, why. A whole copy may
// still lag. The status, a switch and a promotion all take it from here, and doctor and the alerts
// take it from the status. The first verdict that applies counts.
type verdict int8

const (
	leaderless verdict = iota
	rewinding
	damaged
	shrunk
	stuck
	belowMinISR
	startsLater
	fewReplicas
	throttled
	fewBrokers
	whole
)

// weight is what a verdict means for a command.
type weight int8

const (
	harmless weight = iota
	risky           // the command needs --force
	blocking
)

// consequence is a row of the table below.
type consequence struct {
	forSwitch, forPromotion weight
	// text takes the names of the partitions. It is empty if Report.Problem says more.
	text string
	// calm is set if nobody has to act, so that the status has only a note.
	calm bool
}

var consequences = [whole]consequence{
	leaderless: {forSwitch: blocking, forPromotion: risky,
		text: "Some partitions of this cluster have no leader that answers: %s. A promotion would leave them out of its receipt, and wouldn't correct the groups' offsets for them."},
	rewinding: {forSwitch: blocking}, // see describeRewinds; State.CopyIncomplete stops a promotion
	damaged: {forSwitch: blocking, forPromotion: risky,
		text: "Records are damaged or missing in this cluster: %s. The brokers fetch them again from other replicas or the primary. If this lasts, run highwater doctor here."},
	shrunk: {forSwitch: blocking, forPromotion: risky,
		text: "This cluster lacks records that it had copied before: %s."},
	stuck: {forSwitch: blocking},
	belowMinISR: {forSwitch: blocking,
		text: "Too few replicas are in sync in this cluster for writes with acks=all: %s. Start their brokers."},
	startsLater: {forSwitch: risky, calm: true,
		text: "This cluster has deleted old records that the primary still has, and a switch would delete them there too: %s. Wait until they expire."},
	fewReplicas: {forSwitch: risky,
		text: "Partitions have fewer replicas here than on the source: %s. Add replicas with kafka-reassign-partitions.sh, and client.id=" + extension.LocalClient + "."},
	throttled: {calm: true,
		text: "A quota on the source throttles the copy of: %s. Give the link's user or client id a higher consumer_byte_rate and request_percentage there. The default client id is highwater-standby."},
	fewBrokers: {calm: true,
		text: "This cluster has too few brokers for as many replicas as the source has: %s."},
}

// judge has what a verdict needs besides the leader's report.
type judge struct {
	*View
	rewinds pair.Forks
	sources map[kafka.TopicID]*describe.Topic // nil if the source's metadata is unknown
	brokers int
}

func (j *judge) verdict(r Report) verdict {
	_, rewinds := j.rewinds[r.TopicIDPartition]
	p, source := j.placement(r), j.sources[r.TopicID]
	replicas := len(p.Replicas) - len(p.Adding)
	fewer := source != nil && replicas < source.Factor
	switch {
	case r.LeaderEpoch == kafka.NoLeaderEpoch:
		return leaderless
	case rewinds:
		return rewinding
	case r.Damaged:
		return damaged
	case r.LostRecords:
		return shrunk
	case r.Problem != "":
		return stuck
	case r.BelowMinISR:
		return belowMinISR
	case r.StartsLater:
		return startsLater
	case fewer && replicas < j.brokers:
		return fewReplicas
	case r.Throttled:
		return throttled
	case fewer:
		return fewBrokers
	}
	return whole
}

// verdicts has the names of the partitions that aren't whole, by verdict.
type verdicts [whole][]string

func (v *View) verdicts() *verdicts {
	j := judge{View: v, rewinds: pair.Index(pair.Rewinds.Read(v.Image))}
	if MayCopyFrom(v.Peer, v.State) {
		j.sources = v.Peer.Catalog.ByID()
	}
	for range v.Image.Brokers() {
		j.brokers++
	}
	all := new(verdicts)
	for _, r := range v.Reports {
		if x := j.verdict(r); x != whole {
			all[x] = append(all[x], Name(v.Image, r.TopicIDPartition))
		}
	}
	return all
}

// lacksOldRecords reports whether records of any age may be missing.
func (all *verdicts) lacksOldRecords() bool { return all[damaged] != nil || all[shrunk] != nil }

// sentences describes the verdicts whose consequences match.
func (all *verdicts) sentences(match func(consequence) bool) (out []string) {
	for x, c := range consequences {
		if all[x] != nil && c.text != "" && match(c) {
			out = append(out, fmt.Sprintf(c.text, few(all[x])))
		}
	}
	return out
}

func blocksSwitch(c consequence) bool   { return c.forSwitch == blocking }
func risksSwitch(c consequence) bool    { return c.forSwitch == risky }
func risksPromotion(c consequence) bool { return c.forPromotion == risky }
func needsLook(c consequence) bool      { return c.forSwitch != blocking && !c.calm }
func isCalm(c consequence) bool         { return c.calm }
