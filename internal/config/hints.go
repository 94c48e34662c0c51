package config

import (
	"slices"
	"strings"
)

const hintsListenersKey = "highwater.failover.client.hints.listeners"

// AllowsHintsOn reports whether the clients of a listener get hints while those are on.
func (b *Broker) AllowsHintsOn(listener string) bool {
	names := b.HighwaterFailoverClientHintsListeners()
	return len(names) == 0 || slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, listener) })
}

// checkHintsListeners refuses a name that is no listener for clients. A controller has none, and
// may share its file with brokers.
func (b *Broker) checkHintsListeners() *Error {
	if !b.IsBroker {
		return nil
	}
	for _, name := range b.HighwaterFailoverClientHintsListeners() {
		if _, ok := find(b.AdvertisedBroker, name); !ok {
			return configError(hintsListenersKey, "%s: this broker has no listener %s for clients. Choose from %s, or leave the key empty for all of them.",
				hintsListenersKey, name, strings.Join(listenerNames(b.AdvertisedBroker), ", "))
		}
	}
	return nil
}

// validateHints checks only a file by itself. A stored value stays in force on a broker that lacks
// one of its listeners, because without it all listeners would get hints.
func (b *validation) validateHints() {
	if len(b.cluster) > 0 || len(b.node) > 0 || misplace(b.errs) {
		return
	}
	if err := b.checkHintsListeners(); err != nil {
		b.fail(err)
	}
}

func (b *Broker) changeHints(n *Broker) *Error {
	if slices.Equal(b.HighwaterFailoverClientHintsListeners(), n.HighwaterFailoverClientHintsListeners()) {
		return nil
	}
	return n.checkHintsListeners()
}
