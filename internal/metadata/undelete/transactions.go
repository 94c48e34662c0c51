package undelete

// A transaction may be open when its topic is deleted, and end while no log takes its marker. The
// coordinator then has the controller write the outcome into the entry, before it completes the
// transaction. The first leader of a restored partition writes the markers from these outcomes.
//
// Coordinators know topics only by name. So once another topic has had the name, or the topic has
// another name, they no longer end its transactions. The leader aborts those without an outcome.

import (
	"fmt"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
)

// Outcome is how a transaction has ended.
type Outcome struct {
	Producer         kafka.ProducerID    `json:"Producer"`
	Epoch            kafka.ProducerEpoch `json:"Epoch"`
	CoordinatorEpoch int32               `json:"CoordinatorEpoch"`
	Committed        bool                `json:"Committed"`
	// Time is when the controller has saved it, in milliseconds. A promotion's cut compares it like
	// the time of a marker.
	Time int64 `json:"Time,omitempty"`
}

// Tracking returns the entry that takes the outcomes for a name that no topic has.
func Tracking(img *metadata.Image, name string) (Topic, bool) {
	for _, t := range Named(img, name) {
		if !t.Untracked {
			return t, true
		}
	}
	return Topic{}, false
}

func (t Topic) outcomeKey(p kafka.ProducerID) string {
	return fmt.Sprintf("%s%v/%019d", outcomeKeys, t.ID, p)
}

// Ended returns the record that saves an outcome, or nil if the entry has one that is as new.
func (t Topic) Ended(img *metadata.Image, o Outcome) *schema.ConfigRecord {
	if old := (Outcome{}); decode(under(img, t.outcomeKey(o.Producer)), &old) && old.CoordinatorEpoch >= o.CoordinatorEpoch {
		return nil
	}
	return set(t.outcomeKey(o.Producer), encode(o))
}

// Marker returns the marker for a transaction that is open in a source. open has the epochs that
// the log knows. ok is false if the transaction is alive, and its coordinator will end it.
func (r Restoration) Marker(img *metadata.Image, s Source, open Outcome) (_ Outcome, ok bool) {
	if !s.Complete { // the outcome may be that of a later transaction
		return open, true
	}
	var o Outcome
	if !decode(under(img, r.outcomeKey(open.Producer)), &o) {
		return open, r.Untracked
	}
	// The end of a transaction raises the producer's epoch by one at most.
	if o.CoordinatorEpoch < open.CoordinatorEpoch || o.Epoch < open.Epoch || o.Epoch-open.Epoch > 1 {
		return open, true
	}
	return o, true
}
