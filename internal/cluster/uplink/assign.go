package uplink

import (
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/backoff"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
)

const (
	// maxAssignments is the maximum number of replicas per request, as in Kafka.
	maxAssignments = 2250

	assignTimeout = 30 * time.Second
)

// assignBackoff begins with Kafka's pause.
var assignBackoff = backoff.Backoff{First: 100 * time.Millisecond, Max: 10 * time.Second}

// assignments contains the replicas' log directories that have yet to be reported to the controller
// (KIP-858). One request is in flight at a time. The next one contains everything that has been
// added since, and whatever the controller did not accept.
type assignments struct {
	uplink *Uplink

	mu       sync.Mutex // guards the fields below
	ready    map[kafka.TopicIDPartition]assignment
	busy     bool          // a request is in flight, or the backoff after a failed one has not ended
	backoff  time.Duration // the backoff after the last failure; 0 after a success
	inFlight int           // replicas in the request
}

type assignment struct {
	dir      kafka.DirectoryID
	accepted func()
	sameLog  bool
}

// Assign reports to the controller which log directory contains, or will contain, a replica of this
// broker. It doesn't wait.
//
// accepted, if not nil, is called once, from any goroutine, when the controller has committed the
// assignment. It is never called if a later call for the same replica has replaced this one, or if
// the replica is no longer known to the controller.
func (u *Uplink) Assign(p kafka.TopicIDPartition, dir kafka.DirectoryID, accepted func()) {
	u.assignments.add(p, assignment{dir: dir, accepted: accepted})
}

// AssignSameLog is Assign for a replica that was reported as lost, but has kept its log.
func (u *Uplink) AssignSameLog(p kafka.TopicIDPartition, dir kafka.DirectoryID) {
	u.assignments.add(p, assignment{dir: dir, sameLog: true})
}

// QueuedAssignments returns the number of assignments that the controller has yet to accept.
func (u *Uplink) QueuedAssignments() int {
	u.assignments.mu.Lock()
	defer u.assignments.mu.Unlock()
	return len(u.assignments.ready) + u.assignments.inFlight
}

func (a *assignments) add(p kafka.TopicIDPartition, as assignment) {
	a.mu.Lock()
	if a.ready == nil {
		a.ready = make(map[kafka.TopicIDPartition]assignment)
	}
	a.ready[p] = as
	a.mu.Unlock()
	a.send()
}

func (a *assignments) send() {
	a.mu.Lock()
	if a.busy || len(a.ready) == 0 {
		a.mu.Unlock()
		return
	}
	sent := make(map[kafka.TopicIDPartition]assignment, min(len(a.ready), maxAssignments))
	for p, as := range a.ready {
		if len(sent) == maxAssignments {
			break
		}
		sent[p] = as
		delete(a.ready, p)
	}
	a.busy, a.inFlight = true, len(sent)
	a.mu.Unlock()
	a.uplink.assignDirectories(sent, func(resp *kmsg.AssignReplicasToDirsResponse, err error) { a.answered(sent, resp, err) })
}

// answered handles the controller's response. Accepted replicas are done, those unknown to the
// controller are dropped, and the rest are resent.
func (a *assignments) answered(sent map[kafka.TopicIDPartition]assignment, resp *kmsg.AssignReplicasToDirsResponse, err error) {
	var accepted []func()
	if err == nil {
		for _, d := range resp.Directories {
			for _, t := range d.Topics {
				for _, q := range t.Partitions {
					p := kafka.TopicIDPartition{TopicID: t.TopicID, Partition: q.Partition}
					as, ok := sent[p]
					if !ok {
						continue
					}
					switch q.ErrorCode {
					case 0:
						if as.accepted != nil {
							accepted = append(accepted, as.accepted)
						}
						delete(sent, p)
					case kerr.UnknownTopicID.Code, kerr.UnknownTopicOrPartition.Code, kerr.NotLeaderOrFollower.Code:
						delete(sent, p) // newer metadata will reflect this
					default:
						err = kerr.ForCode(q.ErrorCode)
					}
				}
			}
		}
		if err == nil && len(sent) > 0 {
			err = errors.New("some replicas are missing from the response")
		}
	}
	a.mu.Lock()
	a.inFlight = 0
	for p, as := range sent {
		if _, newer := a.ready[p]; !newer {
			a.ready[p] = as
		}
	}
	if err == nil {
		a.busy, a.backoff = false, 0
		a.mu.Unlock()
		for _, f := range accepted {
			f()
		}
		a.send()
		return
	}
	a.backoff = assignBackoff.Next(a.backoff)
	wait := a.backoff
	a.mu.Unlock()
	for _, f := range accepted {
		f()
	}
	select {
	case <-a.uplink.stop:
		return
	default:
	}
	a.uplink.log.Warn("controller rejected replica directories; retrying", "replicas", len(sent), "error", err)
	time.AfterFunc(wait, func() {
		select {
		case <-a.uplink.stop:
			return
		default:
		}
		a.mu.Lock()
		a.busy = false
		a.mu.Unlock()
		a.send()
	})
}

// assignDirectories sends one request.
func (u *Uplink) assignDirectories(where map[kafka.TopicIDPartition]assignment, done func(*kmsg.AssignReplicasToDirsResponse, error)) {
	req := kmsg.NewPtrAssignReplicasToDirsRequest()
	_, epoch := u.State()
	req.BrokerID, req.BrokerEpoch = u.opts.Registration.BrokerID, int64(epoch)
	type place struct {
		dir   kafka.DirectoryID
		topic kafka.TopicID
	}
	dirs := make(map[kafka.DirectoryID]int)
	topics := make(map[place]int)
	for p, as := range where {
		i, ok := dirs[as.dir]
		if !ok {
			i = len(req.Directories)
			dirs[as.dir] = i
			d := kmsg.NewAssignReplicasToDirsRequestDirectory()
			d.ID = as.dir
			req.Directories = append(req.Directories, d)
		}
		d := &req.Directories[i]
		j, ok := topics[place{as.dir, p.TopicID}]
		if !ok {
			j = len(d.Topics)
			topics[place{as.dir, p.TopicID}] = j
			t := kmsg.NewAssignReplicasToDirsRequestDirectoryTopic()
			t.TopicID = p.TopicID
			d.Topics = append(d.Topics, t)
		}
		q := kmsg.NewAssignReplicasToDirsRequestDirectoryTopicPartition()
		q.Partition = p.Partition
		extension.SameLog.SetIf(&q.UnknownTags, as.sameLog)
		d.Topics[j].Partitions = append(d.Topics[j].Partitions, q)
	}
	u.Ask(req, time.Now().Add(assignTimeout), func(m kmsg.Response, err error) {
		resp, ok := m.(*kmsg.AssignReplicasToDirsResponse)
		switch {
		case err != nil:
		case !ok:
			err = errors.New("the response to AssignReplicasToDirs has the wrong type")
		default:
			err = kerr.ForCode(resp.ErrorCode)
		}
		done(resp, err)
	})
}
