package node

import "github.com/highwater/highwater/internal/kafka"

// Applied returns the offset of the newest metadata that all parts of the node have applied.
func (n *Node) Applied() (offset kafka.Offset) {
	n.betweenImages(func() { offset = n.Image().Provenance().Offset })
	return offset
}

// Knows reports whether the node's metadata has the other one in service, in each of its roles.
func (n *Node) Knows(other *Node) bool {
	b, c := n.Image().Broker(other.id), n.Image().Controller(other.id)
	return (!other.static.IsBroker || (b != nil && b.Incarnation == other.incarnation && !b.Fenced)) &&
		(!other.static.IsController || (c != nil && c.Incarnation == other.incarnation))
}
