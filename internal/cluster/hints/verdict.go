package hints

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

// Verdict is what one image says about hints. It is immutable.
type Verdict struct {
	Image  *metadata.Image
	On     bool             // see Setting.On
	Silent []kafka.BrokerID // empty unless On is set
	Round  kafka.Offset     // 0 if Silent is empty
	// silentRack is set if one of the silent brokers has a rack.
	silentRack bool
	// aliased has the brokers that have been silent in this verdict or an earlier one.
	aliased []kafka.BrokerID
}

// VerdictOf returns the verdict for the broker self.
func VerdictOf(image *metadata.Image, self kafka.BrokerID) *Verdict {
	v := &Verdict{Image: image, On: SettingOf(image).On()}
	note, _ := NoteOf(image)
	if !v.On || note.ControllerEpoch != image.Provenance().Epoch {
		return v
	}
	for _, p := range note.Brokers {
		// A broker that returns reads about its own silence.
		if p.ID != self && p.Registered(image) {
			v.Silent, v.Round = append(v.Silent, p.ID), note.Round
			v.silentRack = v.silentRack || image.Broker(p.ID).Rack != nil
		}
	}
	return v
}

// After returns the verdict with what it must remember of the one before, which may be nil.
func (v Verdict) After(previous *Verdict) *Verdict {
	if previous != nil {
		v.aliased = previous.aliased
	}
	for _, id := range v.Silent {
		if !slices.Contains(v.aliased, id) {
			v.aliased = append(slices.Clip(v.aliased), id)
		}
	}
	return &v
}

// IsSilent reports whether clients should leave a broker.
func (v *Verdict) IsSilent(id kafka.BrokerID) bool { return slices.Contains(v.Silent, id) }

// GetsNewEpoch reports whether a partition gets a new leader epoch in each round. franz-go takes an
// alias only together with one. It sends no Produce or Fetch to internal topics.
func GetsNewEpoch(topic string, p *metadata.Partition, silent []kafka.BrokerID) bool {
	goesOn := p.Leader != kafka.NoBroker && !slices.ContainsFunc(silent, p.InISR)
	return goesOn && slices.ContainsFunc(silent, p.HasReplica) && !kafka.IsInternalTopic(topic)
}

// SparesEpochs reports whether a consumer that gets no hints may go on fetching in an older epoch
// of the same leader. FENCED_LEADER_EPOCH would make it ask for metadata, perhaps the silent
// broker, and leave a healthy partition unread meanwhile. Java takes the new epoch from that error,
// and needs it for its commits. Our own clients get the truth: a standby relies on it.
func (v *Verdict) SparesEpochs(software string, fetchVersion int16) bool {
	learnsEpoch := software == javaSoftware && fetchVersion >= fetchWithEndpoints
	return v.On && !learnsEpoch && software != ownSoftware
}

// Substitute returns the address that stands in for the silent brokers. client is the same text on
// all brokers, and they must all choose the same address: each change aborts the client's requests.
// So the survivor with the highest hash wins. That also spreads the clients, and moves few of them
// when the survivors change.
func (v *Verdict) Substitute(listener, client string) (at metadata.Endpoint, ok bool) {
	var highest uint64
	for b := range v.Image.Brokers() {
		e, listens := b.Endpoint(listener)
		if !listens || !b.Active() || v.IsSilent(b.ID) {
			continue
		}
		if h := hash(client, b.ID); !ok || h > highest {
			at, ok, highest = e, true, h
		}
	}
	return at, ok
}

// hash must stay the same in all releases.
func hash(client string, id kafka.BrokerID) uint64 {
	sum := sha256.Sum256(binary.BigEndian.AppendUint32([]byte(client), uint32(id)))
	return binary.BigEndian.Uint64(sum[:])
}

// MayStandIn reports whether a broker may talk to a client that takes it for the broker id.
//
// The client may have its alias from a broker that has newer metadata, or may use it after the
// hints have ended. Neither does harm, until that broker coordinates again: franz-go would then
// keep asking the substitute for its group or transaction. Kafka's own check of the id ends that.
func (v *Verdict) MayStandIn(id kafka.BrokerID) bool {
	if v.IsSilent(id) {
		return true
	}
	noteMayFollow := v.On && v.Image.Broker(id) != nil
	return (noteMayFollow || slices.Contains(v.aliased, id)) && !coordinates(v.Image, id)
}

func coordinates(image *metadata.Image, id kafka.BrokerID) bool {
	for _, name := range []string{kafka.ConsumerOffsetsTopic, kafka.TransactionStateTopic} {
		t := image.Topic(name)
		if t == nil {
			continue
		}
		for _, p := range t.Partitions() {
			if p.Leader == id {
				return true
			}
		}
	}
	return false
}
