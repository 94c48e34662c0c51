package dev

// This file makes the nodes of highwater dev fail, when the console's lab asks for it.

import (
	"context"
	"errors"
	"fmt"
)

// condition is what was done to a node.
type condition string

const (
	running  condition = "running"
	starting condition = "starting"
	dead     condition = "dead"
	frozen   condition = "frozen"
	cutOff   condition = "cut"
)

// fault is a request from the lab to the goroutine that owns the nodes.
type fault struct {
	action string
	node   int
	done   chan error // has room for the result
}

// inflict asks the cluster's goroutine to kill, freeze, thaw, cut or restart a node, or to heal all
// cuts.
func (c *devCluster) inflict(ctx context.Context, action string, node int) error {
	f := fault{action, node, make(chan error, 1)}
	select {
	case c.faults <- f:
		return <-f.done
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c *devCluster) apply(f fault) (err error) {
	if f.action == "heal" {
		c.heal()
		return nil
	} else if f.node < 1 || f.node > len(c.nodes) {
		return fmt.Errorf("there is no node %d", f.node)
	}
	v := c.nodes[f.node-1]
	if f.action == "restart" && !c.down[v] {
		return fmt.Errorf("node %d is running", v.id)
	} else if f.action != "restart" && !v.runs() {
		return fmt.Errorf("node %d is not running", v.id)
	}
	switch f.action {
	case "restart":
		return c.start(v)
	case "kill":
		return v.kill() // its exit is an event
	case "freeze":
		if err = v.freeze(); err == nil {
			c.set(v, frozen)
		}
	case "thaw":
		if err = v.thaw(); err == nil {
			c.set(v, running)
		}
	case "cut":
		c.cuts[v] = true
		for _, other := range c.nodes {
			c.tellCuts(other)
		}
		c.publish()
	default:
		err = errors.New("unknown action")
	}
	return err
}

// tellCuts tells a node which ports it can't reach.
func (c *devCluster) tellCuts(v *localNode) {
	for _, other := range c.nodes {
		if other != v && (c.cuts[v] || c.cuts[other]) {
			v.say(fmt.Sprintf("cut %d\ncut %d", other.port, other.controller))
		}
	}
}

func (c *devCluster) heal() {
	clear(c.cuts)
	for _, v := range c.nodes {
		v.say("heal")
	}
	c.publish()
}

func (c *devCluster) set(v *localNode, now condition) {
	c.conditions[v] = now
	c.publish()
}

// publish tells the lab the nodes' conditions.
func (c *devCluster) publish() {
	for _, v := range c.nodes {
		now := c.conditions[v]
		if c.cuts[v] && (now == running || now == starting) {
			now = cutOff
		}
		c.lab.setCondition(v.id, now)
	}
}
