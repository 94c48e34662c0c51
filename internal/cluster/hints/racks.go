package hints

import (
	"regexp"

	"github.com/highwater/highwater/internal/metadata"
)

// A consumer with client.rack compares the racks of its partitions' replicas after each Metadata
// response, and begins a rebalance if they differ (KIP-881). A broker that the response leaves out
// takes its rack along. If that broker is the silent coordinator, Java sends it the JoinGroup, and
// reads nothing until it is back or max.poll.interval.ms has passed.
//
// Giving such a consumer no hints isn't enough. The new leader epochs of a round make it ask for
// metadata too, and it may ask on a connection that has never fetched, and so never named its rack.
//
// The rules:
//  1. A connection that may be such a consumer's sees a broker with a rack until it is fenced, as
//     in Kafka, even if the failure detection has hidden it.
//  2. Java sees a silent broker even after that, because a round may follow the fencing. A new
//     connection must name a rack first. It may be a new producer's, which would wait for that
//     broker.
//  3. A Java consumer that names a rack gets no hints about a broker with a rack.
//  4. None of this applies to librdkafka from 2.10 on. It leaves a coordinator that Metadata leaves
//     out, so it goes on sooner without the broker.

// rackUse is what a connection has shown about its client's client.rack.
type rackUse int8

const (
	rackUnknown rackUse = iota
	rackNamed
	rackUnused // or the client can't be a member of a consumer group
)

// comparesRacks reports whether a release may rebalance through a broker that is missing from
// Metadata. Java does from 3.5 to 4.3. Vendors number their builds differently, so only a known
// release is exempt.
func comparesRacks(library Library, version string) bool {
	if library == Librdkafka {
		return !leavesOmitted.MatchString(version)
	}
	return library == Java && !isRelease(version, "4.4")
}

// leavesOmitted matches librdkafka from 2.10 on.
var leavesOmitted = regexp.MustCompile(`^(2\.\d\d|[3-9]\.)`)

// NoteRack notes the rack in a consumer's Fetch request.
func (c *Connection) NoteRack(rack string) {
	c.rack = rackUnused
	if rack != "" {
		c.rack = rackNamed
	}
}

// NoteNoConsumer notes a request that no member of a consumer group sends.
func (c *Connection) NoteNoConsumer() { c.rack = rackUnused }

// NeedsRackOf reports whether Metadata must list a broker that is hidden or fenced.
func (c *Connection) NeedsRackOf(b *metadata.Broker, v *Verdict) bool {
	switch {
	case !c.comparesRacks || c.rack == rackUnused || b.Rack == nil:
		return false
	case !b.Fenced:
		return true
	}
	olderThanRound := v.Round > c.opened
	return c.Library == Java && v.IsSilent(b.ID) && (c.rack == rackNamed || olderThanRound)
}

// stalledByHints reports whether hints would make the client wait for a silent coordinator.
func (c *Connection) stalledByHints(v *Verdict) bool {
	return c.Library == Java && c.comparesRacks && c.rack == rackNamed && v.silentRack
}
