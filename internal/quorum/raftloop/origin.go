package raftloop

import (
	"fmt"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/schema"
)

// origin contains the random ids in a copy of the metadata. A later state of the same history
// nearly always has one of them too, and another history has none.
type origin struct {
	topics    map[kafka.UUID]bool
	processes map[kafka.UUID]bool // incarnations of brokers and controllers
	brokers   map[int32]bool
}

func newOrigin() *origin {
	return &origin{make(map[kafka.UUID]bool), make(map[kafka.UUID]bool), make(map[int32]bool)}
}

// note adds a record. It skips what it can't decode, which the node reports when it loads it.
func (o *origin) note(value []byte) {
	switch id, _, _, _ := schema.ReadFrameHeader(value); id {
	case schema.IDTopicRecord, schema.IDRemoveTopicRecord, schema.IDRegisterBrokerRecord, schema.IDUnregisterBrokerRecord, schema.IDRegisterControllerRecord:
	default:
		return
	}
	rec, _, err := schema.ReadFramed(schema.LogMetadata, value)
	if err != nil {
		return
	}
	switch rec := rec.(type) {
	case *schema.TopicRecord:
		o.topics[rec.TopicID] = true
	case *schema.RemoveTopicRecord:
		delete(o.topics, rec.TopicID)
	case *schema.RegisterBrokerRecord:
		o.processes[rec.IncarnationID], o.brokers[rec.BrokerID] = true, true
	case *schema.UnregisterBrokerRecord:
		delete(o.brokers, rec.BrokerID)
	case *schema.RegisterControllerRecord:
		o.processes[rec.IncarnationID] = true
	}
}

// leadsTo reports whether later may replace this state: they share an id, or no topic and no broker
// would be lost.
func (o *origin) leadsTo(later *origin) bool {
	if len(o.brokers) == 0 || common(o.topics, later.topics) > 0 || common(o.processes, later.processes) > 0 {
		return true
	}
	return len(o.topics) == 0 && common(o.brokers, later.brokers) == len(o.brokers)
}

func common[K comparable](a, b map[K]bool) (n int) {
	for k := range a {
		if b[k] {
			n++
		}
	}
	return n
}

// checkOrigin returns an error if a snapshot from the leader must not replace this node's metadata.
func (r *Replica) checkOrigin(d *download) error {
	if r.Status().Superseded {
		return nil
	}
	own, err := r.ownOrigin()
	if err != nil {
		return err
	}
	if !own.leadsTo(d.origin) {
		return r.otherHistory("its snapshot %v has none of the topics and registrations that this node knows", d.id)
	}
	return nil
}

func (r *Replica) ownOrigin() (*origin, error) {
	own := newOrigin()
	return own, r.scanAll(own.note)
}

// scanAll calls show for each record of this node's newest snapshot, and of the log after it.
func (r *Replica) scanAll(show func(value []byte)) error {
	from := r.log.StartOffset()
	if id, ok := r.LatestSnapshot(); ok {
		if _, err := verifySnapshot(r.opt.FS, r.dir+"/"+SnapshotName(id), id, show); err != nil {
			return fmt.Errorf("%w; move %s away, and the node fetches the metadata again", err, r.dir)
		}
		from = max(from, id.Offset)
	}
	_, err := r.scan(from, show)
	return err
}
