package node

import "github.com/highwater/highwater/internal/vfs/osfs"

// descriptorShares divides the file descriptors that the logs don't keep open.
type descriptorShares struct {
	broker, controller, http int // connections to the listeners of each kind
	// own is for connections to other nodes, listening sockets, and files that are open briefly.
	own int
}

// shareDescriptors divides a number of descriptors. The shares are guesses. Those of the node
// itself and of the controller grow with the number of nodes, which is small.
func shareDescriptors(left int, broker, controller, http bool) (s descriptorShares) {
	take := func(part, least, most int) int {
		n := max(min(max(left/part, least), most, left/2), 1)
		left -= n
		return n
	}
	s.own = take(8, 128, 4096)
	if http {
		s.http = take(32, 16, 128)
	}
	if controller && broker {
		s.controller = take(16, 96, 4096)
	}
	const fewest = 16 // a node with a tiny limit should still be usable
	if broker {
		s.broker = max(left, fewest)
	} else {
		s.controller = max(left, fewest)
	}
	return s
}

// descriptors returns the shares for this process. They are zero, and so limit nothing, if its
// limit is unknown.
func (n *Node) descriptors() descriptorShares {
	limit, err := osfs.Descriptors()
	if err != nil {
		return descriptorShares{}
	}
	return shareDescriptors(limit-FilesOf(limit), n.static.IsBroker, n.static.IsController, n.monitor.Enabled())
}
