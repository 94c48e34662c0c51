package hints

import (
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

// Connection is the state of the hints on one connection of a known library.
//
// The rules:
//  1. Only a connection that is older than the round gets its hints, and each of them once. So
//     the connections that a hint causes don't cause further hints.
//  2. librdkafka and franz-go get an alias. Java would keep its dead connection, and gets none.
//  3. A consumer gets a refresh, unless it has asked for metadata by itself. The alias comes
//     first, or the client might ask the silent broker.
//  4. Metadata leaves the silent broker out, so that it doesn't take a hint back. It never has an
//     alias: a proxy may take any Metadata response as its routes for all clients.
//  5. Some consumers with client.rack must not see a broker vanish; see racks.go.
type Connection struct {
	Library Library
	// Tested is false for a release that gets no hints. Only the rules for racks apply to it.
	Tested bool
	// StandsInFor is the other broker that the client takes this one for, or NoBroker.
	StandsInFor kafka.BrokerID

	fetches       bool
	comparesRacks bool
	rack          rackUse
	opened        kafka.Offset // the round at that time

	round                kafka.Offset
	began                time.Time // the first request or response in this round
	aliasDue, refreshDue bool
}

// Kind is a kind of hint.
type Kind int8

// The kinds of hint.
const (
	Alias Kind = iota
	Refresh
	Kinds // their number
)

func (k Kind) String() string { return [...]string{"alias", "refresh"}[k] }

const (
	// usualFetchWait is the default of Java and librdkafka.
	usualFetchWait = 500 * time.Millisecond
	// aliasTime is how long a refresh waits for the alias, which may come from another broker.
	aliasTime = usualFetchWait
	// resendTime is how long librdkafka's producer gets to repeat its writes through the alias.
	// With this value it was measured to go on as soon as with an alias in Metadata.
	resendTime = 150 * time.Millisecond
)

// The first versions that can carry a hint.
const (
	produceWithEndpoints = 10
	fetchWithEndpoints   = 16
	fetchWithTopicIDs    = 13
)

// NewConnection returns the state of a connection that has just been opened, or nil if its library
// is unknown. software, version and requestVersion are those of its ApiVersions request.
func NewConnection(software, version string, requestVersion int16, v *Verdict) *Connection {
	library, version, known := recognize(software, version)
	if !known {
		return nil
	}
	c := &Connection{Library: library, StandsInFor: kafka.NoBroker, opened: v.Round, round: v.Round}
	c.Tested, c.comparesRacks = library.isTested(version, requestVersion), comparesRacks(library, version)
	return c
}

// follow makes the hints due when a round begins, and cancels them when the silence ends.
func (c *Connection) follow(now time.Time, v *Verdict) {
	switch {
	case len(v.Silent) == 0 || c.stalledByHints(v):
		c.aliasDue, c.refreshDue = false, false
	case v.Round > c.round:
		c.round, c.began = v.Round, now
		c.aliasDue, c.refreshDue = c.Library != Java, true
	}
}

// Produces notes a Produce request, and reports whether its response should carry an alias.
func (c *Connection) Produces(now time.Time, v *Verdict, version int16, transactional bool) (alias bool) {
	if transactional && c.Library == Librdkafka {
		// It would use the alias for its coordinator after the broker's return. And it names no id,
		// so the substitute couldn't send it away.
		return false
	}
	c.follow(now, v)
	return c.aliasDue && version >= produceWithEndpoints
}

// Fetches notes a consumer's Fetch request, and returns the hints for its response.
func (c *Connection) Fetches(now time.Time, v *Verdict, version int16) (alias, refresh bool) {
	c.fetches = true
	c.follow(now, v)
	aliasHadTime := c.Library == Java || now.Sub(c.began) >= aliasTime
	refresh = c.refreshDue && aliasHadTime && version >= fetchWithTopicIDs
	return c.aliasDue && version >= fetchWithEndpoints, refresh
}

// FetchWait returns how long a fetch may wait for records. franz-go takes partitions with a new
// epoch out of its fetches for a moment. If the others are idle, it would then read none for 5 s.
func (c *Connection) FetchWait(v *Verdict, asked time.Duration) time.Duration {
	if c.Library == FranzGo && len(v.Silent) > 0 {
		return min(asked, usualFetchWait)
	}
	return asked
}

// TakesFence reports whether a consumer's fetch should fail in an older epoch of the same leader.
// franz-go then leaves the partition unread until it has new metadata. It may ask the silent broker
// for that, unless the error carries the alias.
func (c *Connection) TakesFence(now time.Time, v *Verdict, version int16) bool {
	alias, _ := c.Fetches(now, v, version)
	return c.Library != FranzGo || alias
}

// Gave notes that a response has carried a hint. After a refresh, only franz-go still needs its
// alias: a busy broker may apply the new epochs so late that the refresh has come first.
func (c *Connection) Gave(k Kind) {
	if k == Alias || c.Library != FranzGo {
		c.aliasDue = false
	}
	if k == Refresh {
		c.refreshDue = false
	}
}

// MetadataWait returns how long a Metadata request should wait. The response makes librdkafka drop
// the alias. If its producer is still repeating its writes there, it goes on up to a second later.
func (c *Connection) MetadataWait(now time.Time, v *Verdict) time.Duration {
	c.follow(now, v)
	if c.Library != Librdkafka || c.fetches || len(v.Silent) == 0 {
		return 0
	}
	return max(c.began.Add(resendTime).Sub(now), 0)
}

// AsksMetadata notes a Metadata request, and reports whether its response leaves the silent brokers
// out, as it will after their fencing. That makes librdkafka's consumer leave a silent coordinator.
// It holds even while they lead partitions that wait for the fencing: with their addresses, the
// client would wait for them again. namesTopics is false if the request asks for all topics or for
// none, as admin clients do.
func (c *Connection) AsksMetadata(now time.Time, v *Verdict, namesTopics bool) (omitsSilent bool) {
	c.follow(now, v)
	if namesTopics {
		c.refreshDue = false
	}
	return len(v.Silent) > 0 && (c.Library != Java || c.fetches) && !c.stalledByHints(v)
}
