package node

import "github.com/highwater/highwater/internal/kafka"

// Applied returns the offset of the newest metadata that all parts of the node have applied.
func (n *Node) Applied() (offset kafka.Offset) {
	n.betweenImages(func() { offset = n.Image().Provenance().Offset })
	return offset
}
