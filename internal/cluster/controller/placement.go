package controller

import (
	"cmp"
	"slices"

	"github.com/highwater/highwater/internal/java"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// usable is a broker that may receive replicas.
type usable struct {
	id         kafka.BrokerID
	rack       *string
	fenced     bool
	nearlyFull bool
}

// placer distributes replicas like Kafka's StripedReplicaPlacer: first across the racks, then
// across the brokers of each rack. This balances leaders and replicas, and no rack has two replicas
// of a partition while another rack has none.
//
// Every rack has a ring of its live brokers and a ring of its fenced ones, each starting at a
// random position. The racks themselves form a ring too. The leader of the next partition is the
// next live broker of the next rack, and the other replicas come from the subsequent racks. Fenced
// brokers are only used when a rack has no live ones left. Since the pattern repeats after as many
// partitions as there are live brokers, all rings are then reshuffled.
type placer struct {
	random Rand
	racks  []*rack // in the order in which they are used
	// hashed contains the racks in the order in which Java iterates over a hash map of their names.
	// As in Kafka, random numbers are drawn in this order.
	hashed []*rack
	total  int
	live   int
	epoch  int
	offset int
	relief *relief // nil unless some brokers are nearly full, and others are not
}

type rack struct {
	name         *string
	live, fenced ring
}

type ring struct {
	brokers              []kafka.BrokerID
	index, offset, epoch int
}

func (r *ring) begin(random Rand) {
	if len(r.brokers) > 0 {
		slices.Sort(r.brokers)
		r.offset = random.IntN(len(r.brokers))
	}
}

// next returns each broker once per epoch. Each new epoch starts one broker further along.
func (r *ring) next(epoch int) (kafka.BrokerID, bool) {
	if len(r.brokers) == 0 {
		return 0, false
	}
	if r.epoch != epoch {
		r.epoch, r.index = epoch, 0
		r.offset = (r.offset + 1) % len(r.brokers)
	}
	if r.index >= len(r.brokers) {
		return 0, false
	}
	b := r.brokers[(r.index+r.offset)%len(r.brokers)]
	r.index++
	return b, true
}

func newPlacer(random Rand, brokers []usable) *placer {
	p := &placer{random: random, relief: newRelief(random, brokers)}
	for _, b := range brokers {
		i := slices.IndexFunc(p.hashed, func(r *rack) bool { return sameText(r.name, b.rack) })
		if i < 0 {
			i = len(p.hashed)
			p.hashed = append(p.hashed, &rack{name: b.rack})
		}
		r := p.hashed[i]
		if b.fenced {
			r.fenced.brokers = append(r.fenced.brokers, b.id)
		} else {
			r.live.brokers = append(r.live.brokers, b.id)
			p.live++
		}
		p.total++
	}
	p.racks = slices.Clone(p.hashed)
	buckets := java.Buckets(len(p.hashed), 0)
	slices.SortStableFunc(p.hashed, func(a, b *rack) int { return cmp.Compare(a.bucket(buckets), b.bucket(buckets)) })
	for _, r := range p.hashed {
		r.fenced.begin(random)
		r.live.begin(random)
	}
	slices.SortFunc(p.racks, func(a, b *rack) int {
		switch {
		case a.name == nil:
			return -1
		case b.name == nil:
			return 1
		}
		return cmp.Compare(*a.name, *b.name)
	})
	if len(p.racks) > 0 {
		p.offset = random.IntN(len(p.racks))
	}
	return p
}

func sameText(a, b *string) bool { return a == b || (a != nil && b != nil && *a == *b) }

// bucket returns the index of the bucket where java.util.HashMap stores the name.
func (r *rack) bucket(buckets int) int {
	if r.name == nil {
		return 0
	}
	return java.Bucket(java.Hash(*r.name), buckets)
}

// check returns an error if a replication factor is impossible.
func (p *placer) check(factor int) error {
	switch {
	case factor <= 0:
		return kerr.InvalidReplicationFactor.With("Invalid replication factor %d: the replication factor must be positive.", factor)
	case p.live == 0:
		return kerr.InvalidReplicationFactor.With("All brokers are currently fenced, or have all their log directories cordoned.")
	case factor > p.total:
		return kerr.InvalidReplicationFactor.With("The target replication factor of %d cannot be reached because only %d broker(s) are registered or some brokers have all their log directories cordoned.", factor, p.total)
	}
	return nil
}

// place returns the replicas of the next partition. The caller must have called check for this
// factor.
func (p *placer) place(factor int) []kafka.BrokerID {
	if p.epoch == p.live && p.live > 1 {
		p.shuffle()
		p.epoch = 0
	}
	if p.offset == len(p.racks) {
		p.offset = 0
	}
	out := make([]kafka.BrokerID, 0, factor)
	first := p.offset
	for {
		if b, ok := p.racks[first].live.next(p.epoch); ok {
			out = append(out, b)
			break
		}
		first = (first + 1) % len(p.racks)
	}
	at := p.offset
	for len(out) < factor {
		if at == first {
			first = -1 // this rack provided the leader; later rounds include it again
		} else if b, ok := p.racks[at].next(p.epoch); ok {
			out = append(out, b)
		}
		at = (at + 1) % len(p.racks)
	}
	p.epoch++
	p.offset++
	if p.relief != nil {
		p.relief.apply(out)
	}
	return out
}

func (r *rack) next(epoch int) (kafka.BrokerID, bool) {
	if b, ok := r.live.next(epoch); ok {
		return b, true
	}
	return r.fenced.next(epoch)
}

func (p *placer) shuffle() {
	shuffle(p.random, p.racks)
	for _, r := range p.hashed {
		shuffle(p.random, r.fenced.brokers)
		shuffle(p.random, r.live.brokers)
	}
}

// shuffle draws random numbers in the same order as java.util.Collections.shuffle.
func shuffle[T any](random Rand, list []T) {
	for i := len(list); i > 1; i-- {
		j := random.IntN(i)
		list[i-1], list[j] = list[j], list[i-1]
	}
}

// Site is a broker that Place may use, with its rack. Rack is nil if racks are irrelevant.
type Site struct {
	ID   kafka.BrokerID
	Rack *string
}

// Place returns the replicas of each partition of a topic, as the controller would choose them for
// a new topic.
func Place(random Rand, sites []Site, partitions, factor int) ([][]kafka.BrokerID, error) {
	brokers := make([]usable, len(sites))
	for i, s := range sites {
		brokers[i] = usable{id: s.ID, rack: s.Rack}
	}
	p := newPlacer(random, brokers)
	if err := p.check(factor); err != nil {
		return nil, err
	}
	out := make([][]kafka.BrokerID, partitions)
	for i := range out {
		out[i] = p.place(factor)
	}
	return out, nil
}

// usableBrokers returns the brokers that may receive replicas: those that are not shutting down and
// have a directory that isn't cordoned.
func (c *Controller) usableBrokers() []usable {
	var out []usable
	for b := range c.Image().Brokers() {
		if c.heart.shuttingDown(b.ID) || allCordoned(b.LogDirs, b.CordonedDirs) {
			continue
		}
		out = append(out, usable{b.ID, b.Rack, b.Fenced, c.heart.nearlyFull(b.ID)})
	}
	return out
}

// withStopping adds the brokers that are shutting down, as if they were down already.
func (c *Controller) withStopping(brokers []usable) []usable {
	for b := range c.Image().Brokers() {
		if c.heart.shuttingDown(b.ID) && !allCordoned(b.LogDirs, b.CordonedDirs) {
			brokers = append(brokers, usable{b.ID, b.Rack, true, c.heart.nearlyFull(b.ID)})
		}
	}
	return brokers
}

func allCordoned(dirs, cordoned []kafka.DirectoryID) bool {
	if len(dirs) == 0 {
		return false
	}
	for _, d := range dirs {
		if !slices.Contains(cordoned, d) {
			return false
		}
	}
	return true
}
