package highwatertest

import (
	"context"
	"fmt"

	"github.com/highwater/highwater/internal/node"
)

// member is one node of a cluster, through all its restarts.
type member struct {
	id      int
	options node.Options
	run     *run  // nil while the node is down
	failure error // why an earlier run has ended by itself
}

// run is one life of a node. Its start takes until the quorum has a leader.
type run struct {
	cancel  context.CancelFunc
	started chan struct{} // closed when node or err is set
	node    *node.Node
	err     error
}

func (m *member) start() {
	ctx, cancel := context.WithCancel(context.Background())
	r := &run{cancel: cancel, started: make(chan struct{})}
	m.run = r
	go func() {
		defer close(r.started)
		r.node, r.err = node.Start(ctx, m.options)
	}()
}

// serving returns nil unless the node has started. The error says why it can't, or why it has
// ended by itself.
func (m *member) serving() (*node.Node, error) {
	r := m.run
	if r == nil {
		return nil, nil
	}
	select {
	case <-r.started:
	default:
		return nil, nil
	}
	if r.err == nil {
		select {
		case r.err = <-r.node.Failed():
		default:
			return r.node, nil
		}
	}
	return nil, fmt.Errorf("node %d: %w", m.id, r.err)
}

// end takes the node down with one of its methods, if it has started.
func (m *member) end(how func(*node.Node) error) error {
	r := m.run
	if r == nil {
		return nil
	}
	if _, err := m.serving(); err != nil {
		m.failure = err
	}
	m.run = nil
	r.cancel()
	<-r.started
	if r.node == nil {
		return nil
	}
	return how(r.node)
}

func kill(n *node.Node) error {
	n.Kill()
	return nil
}
