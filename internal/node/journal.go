package node

import (
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api"
	"github.com/highwater/highwater/internal/insight/timeline"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/observe/logging"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/security/audit"
	"github.com/highwater/highwater/internal/transport/peer"
)

// journal keeps this node's part of the timeline, and logs the changes that this node has made. So
// a change has one line in the whole cluster.
type journal struct {
	lines *changeLines

	mu      sync.Mutex // guards ring and authors
	ring    timeline.Ring
	authors timeline.Authors

	// The rest belongs to the quorum's goroutine.
	batch      timeline.Describer
	ownBatch   bool // this node's controller has written it
	controller raftloop.LeaderChange
}

func newJournal(log *slog.Logger) *journal {
	j := &journal{lines: newChangeLines(logging.Named(log, logging.Changes)), controller: raftloop.LeaderChange{Leader: kafka.NoBroker}}
	j.ring.MissUntil(time.Now())
	return j
}

// Record adds changes that have just taken effect, and have no metadata record.
func (j *journal) Record(author timeline.Author, events ...timeline.Event) {
	now := time.Now()
	for i := range events {
		events[i].Time, events[i].Author = now, author
	}
	j.add(events, true)
}

// Attribute implements controllerloop.Journal.
func (j *journal) Attribute(from timeline.Origin, author timeline.Author) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.authors.Mark(from, author)
}

// Report implements api.Journal.
func (j *journal) Report(from time.Time) timeline.Report {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.ring.Report(from)
}

// missUntil notes that a snapshot has replaced the records up to a time.
func (j *journal) missUntil(t time.Time) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.ring.MissUntil(t)
}

func (j *journal) beginBatch(b raftloop.Batch) {
	j.batch = timeline.Describer{Time: b.Timestamp, Origin: timeline.Origin{Epoch: b.Epoch, Offset: b.BaseOffset}}
}

// describe is called before the replay of each committed record.
func (j *journal) describe(before *metadata.Image, at metadata.Provenance, r schema.Record) {
	var author timeline.Author
	j.mu.Lock()
	author, j.ownBatch = j.authors.Take(timeline.Origin{Epoch: at.Epoch, Offset: at.Offset})
	j.mu.Unlock()
	j.batch.Add(before, r, author)
}

func (j *journal) endBatch() {
	for i := range j.batch.Events {
		e := &j.batch.Events[i]
		e.ByCluster = j.ownBatch && (e.Author == timeline.Author{} || createsInternalTopic(e))
		if !j.ownBatch && j.controller.Leader != kafka.NoBroker && j.controller.Epoch == e.Origin.Epoch {
			e.LoggedBy = new(j.controller.Leader)
		}
	}
	j.add(j.batch.Events, j.ownBatch)
	j.batch = timeline.Describer{}
}

// createsInternalTopic recognizes a broker that creates a topic for its own needs. The event keeps
// its author, because anybody can choose such a client id.
func createsInternalTopic(e *timeline.Event) bool {
	isInternal := kafka.IsInternalTopic(e.Name) || e.Name == kafka.RemoteLogMetadata
	return e.Author.API == kmsg.CreateTopics.Name() && isInternal && nodeClientID.MatchString(e.Author.ClientID)
}

// noteController adds an election. The first controller that a node hears of may be an old one.
func (j *journal) noteController(to raftloop.LeaderChange) {
	from := j.controller
	if to.Leader == kafka.NoBroker || to.Epoch == from.Epoch {
		return
	}
	j.controller = to
	if from.Leader == kafka.NoBroker && !to.Local {
		return
	}
	j.add([]timeline.Event{{
		Time: time.Now(), Action: timeline.ElectController, Kind: timeline.Cluster,
		Old: timeline.NodeName(from.Leader), New: timeline.NodeName(to.Leader), Detail: "epoch " + strconv.Itoa(int(to.Epoch)),
		Origin: timeline.Origin{Epoch: to.Epoch, Offset: kafka.NoOffset},
	}}, to.Local)
}

func (j *journal) add(events []timeline.Event, own bool) {
	if len(events) == 0 {
		return
	}
	j.mu.Lock()
	j.ring.Add(events)
	j.mu.Unlock()
	if own {
		for _, e := range events {
			j.lines.add(e.Bounded())
		}
	}
}

// attrsOf returns the facts of an event's line.
func attrsOf(e timeline.Event) []any {
	attrs := []any{"action", string(e.Action)}
	add := func(key, value string) {
		if value != "" {
			attrs = append(attrs, key, audit.Quoted(value))
		}
	}
	add(string(e.Kind), e.Name)
	if e.Count == 1 {
		p := e.Partitions[0]
		add("partition", partitionName(p))
		e.Old, e.New = p.Old, p.New
	} else if e.Count > 1 {
		var first []string
		for _, p := range e.Partitions {
			first = append(first, partitionName(p)+" from "+p.Old+" to "+p.New)
		}
		attrs = append(attrs, "partitions", e.Count)
		add("first", strings.Join(first, ", "))
	}
	add("key", e.Key)
	if e.Action == timeline.AlterConfig { // its values may be empty
		attrs = append(attrs, "old", audit.Quoted(e.Old), "new", audit.Quoted(e.New))
	} else {
		add("old", e.Old)
		add("new", e.New)
	}
	add("detail", e.Detail)
	add("principal", e.Author.Principal)
	add("address", e.Author.Address)
	add("client", e.Author.ClientID)
	return attrs
}

func partitionName(p timeline.Partition) string {
	return p.Topic + "-" + strconv.Itoa(int(p.Partition))
}

// voterReportTimeout is below the time for which the console waits for a broker.
const voterReportTimeout = 2 * time.Second

// otherVoters implements api.Broker.Voters.
func (n *Node) otherVoters() (voters []api.Voter) {
	set := n.quorum.Status().Voters
	for _, v := range set.Voters() {
		if to, ok := set.Node(v.Key.ID, n.controllerListener()); ok && to.ID != n.id {
			voters = append(voters, api.Voter{ID: to.ID, Ask: func(req kmsg.Request, done func(kmsg.Response, error)) {
				n.peers.send(forTimeline, to, peer.Role{}, req, voterReportTimeout, done)
			}})
		}
	}
	return voters
}
