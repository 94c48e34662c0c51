package node

import (
	"context"
	"fmt"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/ops/monitor"
)

// startMonitor opens the HTTP listener. Later steps add the sources that they create.
func (n *Node) startMonitor(context.Context) error {
	err := n.monitor.Listen(monitor.Sources{
		Starting: func() bool { return n.phase.is(starting) },
		Stopping: func() bool { return n.phase.is(stopping) },
		Failed:   func() bool { return n.life.Err() != nil },
		Config:   n.Config, Image: n.Image,
		MinISR:   func(image *metadata.Image, topic string) int { return topicConfig(n.Config(), image, topic).MinISR },
		Verdicts: n.liveness.Verdicts, Server: n.server, Quotas: n.quotas, Certificates: n.security.expiries,
		Dirs: n.brokerDirs(), LostDirs: n.lostDirs(), AllDirs: n.dirs,
	}, n.descriptors().http, n.log)
	if err != nil {
		return &StartError{Class: config.ConfigException, Text: fmt.Sprintf("highwater.http.listener: %v", err), Err: err}
	}
	return nil
}

func (n *Node) stopMonitor(context.Context) error { return n.monitor.Close() }

// HTTPAddr returns the address of the HTTP listener, or "" if there is none.
func (n *Node) HTTPAddr() string { return n.monitor.Addr() }
