package node

import (
	"fmt"
	"slices"
)

// warnOfSharedAddresses names each address that this broker has begun to share with another one.
// Kafka accepts such a registration, so it is no reason to refuse it.
func (n *Node) warnOfSharedAddresses(u *update) {
	for _, shared := range u.image.SharedAddresses(n.id) {
		if !slices.Contains(u.old.SharedAddresses(n.id), shared) {
			n.log.Warn("another broker advertises the same address, so requests for one of them reach the other",
				"listener", shared.Name, "address", fmt.Sprintf("%s:%d", shared.Host, shared.Port), "other", shared.Other,
				"fix", "give each broker its own address in advertised.listeners, and restart the one that you change")
		}
	}
}
