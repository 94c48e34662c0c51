package client

import "github.com/twmb/franz-go/pkg/kgo"

// The tests that need a node are in package client_test, because the test node imports this one.

var ErrNoCoordinator = errNoCoordinator

func (p *Producer) Hook() kgo.HookBrokerConnect { return p.hook }
