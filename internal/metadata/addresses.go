package metadata

import "github.com/highwater/highwater/internal/kafka"

// SharedAddress is an endpoint of one broker that another one advertises too.
type SharedAddress struct {
	Endpoint
	Other kafka.BrokerID
}

// SharedAddresses returns the endpoints of a broker that other unfenced brokers advertise. A fenced
// broker doesn't count, because its replacement may have inherited the address.
func (i *Image) SharedAddresses(id kafka.BrokerID) (shared []SharedAddress) {
	own := i.Broker(id)
	if own == nil || own.Fenced {
		return nil
	}
	for other := range i.Brokers() {
		if other.ID == id || other.Fenced {
			continue
		}
		for _, e := range own.Endpoints {
			if theirs, ok := other.Endpoint(e.Name); ok && theirs.Host == e.Host && theirs.Port == e.Port {
				shared = append(shared, SharedAddress{e, other.ID})
			}
		}
	}
	return shared
}
