package sim

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/vfs/memfs"
)

// reconfigurations adds and removes voters at random. It never removes one of the last two. If
// disks are replaced, it removes only voters whose disk is lost, so that those never are the
// majority.
func (c *RaftCluster) reconfigurations(until time.Time) {
	c.inject("reconfigure", c.cfg.ReconfigureEvery, until, func(r *rand.Rand) {
		l := c.leader()
		if l == nil {
			return
		}
		n := c.nodes[r.IntN(len(c.nodes))]
		old, ok := l.role.Voters.Get(n.id)
		lost := ok && old.Key != n.key()
		switch {
		case !ok || (lost && r.IntN(3) == 0):
			// If the lost voter is still there, the leader must refuse.
			c.addVoter(l, n, r.IntN(2) == 0, func(int16) {})
		case lost || (l.role.Voters.Len() > 2 && c.cfg.ReplaceEvery == 0):
			c.removeVoter(l, old.Key, func(int16) {})
		}
	})
}

// lastChange changes the voters once more after the faults have ended. It tries again until that
// succeeds. It doesn't remove the leader, because there should be no more elections.
func (c *RaftCluster) lastChange() {
	c.change = "there is no leader"
	done := func(code int16) {
		c.change = ""
		if code != 0 {
			c.change = fmt.Sprint(kerr.ForCode(code))
			c.w.After(time.Second, c.lastChange)
		}
	}
	l := c.leader()
	if l == nil {
		c.w.After(time.Second, c.lastChange)
		return
	}
	c.change = "the leader doesn't answer"
	for _, v := range l.role.Voters.Voters() {
		if v.Key != c.node(v.Key.ID).key() {
			c.removeVoter(l, v.Key, done) // its disk is lost
			return
		}
	}
	for _, n := range c.nodes {
		if _, ok := l.role.Voters.Get(n.id); !ok {
			c.addVoter(l, n, true, done)
			return
		}
	}
	for _, v := range l.role.Voters.Voters() {
		if v.Key.ID != l.id && l.role.Voters.Len() > 2 {
			c.removeVoter(l, v.Key, done)
			return
		}
	}
	done(0) // there is nothing to change
}

func (c *RaftCluster) addVoter(l, n *raftNode, ack bool, done func(code int16)) {
	m := kmsg.NewPtrAddRaftVoterRequest()
	m.Version = 1
	m.ClusterID, m.VoterID, m.VoterDirectoryID, m.AckWhenCommitted = kmsg.StringPtr(clusterID), int32(n.id), n.dir, ack
	e := n.endpoint()
	m.Listeners = append(m.Listeners, kmsg.AddRaftVoterRequestListener{Name: e.Listener, Host: e.Host, Port: e.Port})
	c.w.Log("n%d is asked to add %v", l.id, n.key())
	c.voters.asked[n.key()] = true
	c.changeVoters(l, m, "voters added", done)
}

func (c *RaftCluster) removeVoter(l *raftNode, key raft.ReplicaKey, done func(code int16)) {
	m := kmsg.NewPtrRemoveRaftVoterRequest()
	m.ClusterID, m.VoterID, m.VoterDirectoryID = kmsg.StringPtr(clusterID), int32(key.ID), key.Directory
	c.w.Log("n%d is asked to remove %v", l.id, key)
	c.changeVoters(l, m, "voters removed", done)
}

func (c *RaftCluster) changeVoters(l *raftNode, req kmsg.Request, stat string, done func(code int16)) {
	c.administrator(l.id).request(req, req.GetVersion(), 30*time.Second, func(resp kmsg.Response, err error) {
		if err != nil {
			done(kerr.RequestTimedOut.Code)
			return
		}
		code := schema.ErrorCode(resp)
		c.w.Log("n%d answers about %s: %v", l.id, stat, kerr.ForCode(code))
		if code == 0 {
			c.Stats[stat]++
		}
		done(code)
	})
}

// replaceDisk gives a voter an empty disk, as after a disk failure. The voter with the old
// directory never comes back, so replaceDisk does nothing if the quorum could then lose its
// majority for ever, or if it has not removed the last lost voter yet.
func (c *RaftCluster) replaceDisk(n *raftNode) {
	for _, m := range c.nodes {
		if m.log == nil {
			return // it has not started yet with its present disk
		}
		set := m.voters()
		alive := 0
		for _, v := range set.Voters() {
			if v.Key == c.node(v.Key.ID).key() && v.Key.ID != n.id {
				alive++
			}
		}
		if !set.Contains(n.key()) || alive <= set.Len()/2 || alive < set.Len()-1 {
			return
		}
	}
	n.kill()
	c.w.Log("n%d loses its disk", n.id)
	c.Stats["disks replaced"]++
	c.commit.lost[n.key()] = n.durable
	n.disk, n.log, n.durable = memfs.New(), nil, nil
	n.dir[1]++
	c.format(n)
	n.startAfter(upTo(c.w.Rand("replacements"), time.Second))
}
