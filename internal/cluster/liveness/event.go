package liveness

import (
	"time"

	"github.com/highwater/highwater/internal/kafka"
)

// Kind is the type of an Event.
type Kind int8

// The kinds of event.
const (
	// Tick is required at the Deadline, and allowed at any time.
	Tick Kind = iota

	// Heartbeat, MetadataFetch and ReplicaFetch are requests that have arrived from Node on Conn. A
	// ping is a ReplicaFetch, and the requests of an election count as a MetadataFetch.
	Heartbeat
	MetadataFetch
	ReplicaFetch
	// Closed means that Conn has closed. The event has no Node.
	Closed

	// LeaderAnswered is a response to a replica fetch. MetadataAnswered is the quorum's leader's
	// response to a fetch, and QuorumAnswered any other response in the quorum: see KindOf.
	LeaderAnswered
	MetadataAnswered
	QuorumAnswered
	// Disconnected means that the other side has closed a connection for such requests.
	Disconnected

	// Each ping ends with one of these.
	PingAnswered
	PingRefused
	PingHungUp  // something took the connection, and closed it
	PingUnclear // it timed out, or failed for a reason that may be this node's
)

// Event is a piece of evidence.
type Event struct {
	Kind Kind
	Node kafka.BrokerID
	// Epoch is the broker epoch in a Heartbeat or a ReplicaFetch, or -1 if it has none.
	Epoch kafka.BrokerEpoch
	Conn  string // identifies an incoming connection
	// Sent is when this node sent the ping or the metadata fetch.
	Sent   time.Time
	Report []byte // of a Heartbeat; see ReportOf
	Disks  string // of a Heartbeat or a ping; see DisksOf and DisksInPing
	// Samples has this broker's directories, in a Tick. The Machine doesn't keep the slice.
	Samples []Sample
	Clients Clients // in a Tick
}

// Ready is the work for the caller after a Tick.
type Ready struct {
	// Ping lists the brokers to send a Machine.Ping to, at their inter-broker listener.
	Ping []kafka.BrokerID
	// Report, if not nil, belongs into all heartbeats from now on. One must be sent at once.
	Report []byte
	// Suspects, if not nil, replaces the list that the controller has.
	Suspects *Suspects
	// Followers, if not nil, is for the leaders on this broker. It is repeated while it names a
	// silent follower, because partitions change.
	Followers *Followers
	Verdicts  []Verdict

	// Disks is like Report; see SetDisks. Machine.Impaired must take effect before it or a ping is
	// sent.
	Disks []byte
	// Probe names the directories to probe. Each result goes to Machine.Probed.
	Probe []string
	// ReviewPauses is set if the replicas should check whether they must resume fetching.
	ReviewPauses bool
	// Resign is set if this node should give up the leadership of the quorum.
	Resign bool
}

// Suspects lists the brokers that the active controller has evidence against.
type Suspects struct {
	At      time.Time // a heartbeat after this time overrules the list
	Brokers []Suspect
	Disks   []Disks // empty while no directory is impaired
}

// Suspect is the state of the evidence against one broker process.
type Suspect struct {
	ID    kafka.BrokerID
	Epoch kafka.BrokerEpoch
	// Disconnected is set if the connections that identify the process have closed. Its successor
	// may register.
	Disconnected bool
	// Absent is set if its partitions should do without it. Witnesses are its neighbors that miss
	// it too. There are none while any neighbor hears it.
	Absent    bool
	Witnesses []kafka.BrokerID
	Ended     bool // its session is over
}

// Followers contains the verdicts on the followers of this broker.
type Followers struct {
	Silent []kafka.BrokerID // should leave the ISRs
	Lost   []kafka.BrokerID // have ended, and no controller is there to fence them
	// NotFetching are silent followers that answer pings, while no follower at all fetches. The
	// fault is then probably this broker's listener. Since is the time of the last fetch.
	NotFetching []kafka.BrokerID
	Since       time.Time
}

// Verdict is a change in what failure detection believes, for the log and the metrics.
type Verdict struct {
	Kind     VerdictKind
	Evidence []any // keys and values, as in slog
}

// VerdictKind is the type of a Verdict.
type VerdictKind int8

// The kinds of verdict.
const (
	BrokerSilent VerdictKind = iota
	BrokerDisconnected
	BrokerEnded
	BrokerReturned
	FollowerSilent
	FollowerLost
	FollowerReturned
	Isolated
	Reconnected
	DiskSlow
	DiskFull
	DiskRecovered
	ControllerSlow
	Unreachable
	DiskBusy
	ClientsStuck
	ClientsServed

	VerdictKinds
)

var verdicts = [VerdictKinds]struct {
	name, text string
	good       bool
}{
	BrokerSilent:       {"broker_silent", "broker is silent; partitions with enough other replicas in sync go on without it", false},
	BrokerDisconnected: {"broker_disconnected", "broker's connections have closed; partitions with enough other replicas in sync go on without it", false},
	BrokerEnded:        {"broker_ended", "broker process exited", true}, // also after a planned stop
	BrokerReturned:     {"broker_returned", "broker is back", true},
	FollowerSilent:     {"follower_silent", "follower is silent; it leaves the ISRs that have enough other members", false},
	FollowerLost:       {"follower_lost", "follower has exited, and no controller can fence it; writes that need it fail", false},
	FollowerReturned:   {"follower_returned", "follower is back", true},
	Isolated:           {"isolated", "this broker has reached neither the controller nor its followers; writes with acks=1 wait where it could have been replaced", false},
	Reconnected:        {"reconnected", "this broker reaches other nodes again", true},
	DiskSlow:           {"disk_slow", "log directory is slow; partitions with enough replicas on far faster disks go on without it", false},
	DiskFull:           {"disk_full", "log directory is full; partitions with enough replicas on disks with room go on without it", false},
	DiskRecovered:      {"disk_recovered", "log directory is well again", true},
	ControllerSlow:     {"controller_slow", "metadata log is slow; resigning in favor of a voter with a faster disk", false},
	Unreachable:        {"unreachable", "followers answer this broker, but none reaches it; check its inter-broker listener. If that lasts, it hands over the partitions that can spare it", false},
	DiskBusy:           {"disk_busy", "log directory is busy; its leaders stay, because the load would follow them", false},
	ClientsStuck:       {"clients_stuck", "this broker finishes no writes or no reads of clients; partitions with enough replicas on working brokers go on without it. Restart it if that lasts", false},
	ClientsServed:      {"clients_served", "this broker serves its clients again", true},
}

// String returns the name for metrics.
func (k VerdictKind) String() string { return verdicts[k].name }

// Text returns the message for the log, and whether it is a warning.
func (k VerdictKind) Text() (text string, warn bool) { return verdicts[k].text, !verdicts[k].good }
