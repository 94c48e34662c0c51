package zkclient

import (
	"context"
	"fmt"

	"github.com/go-zookeeper/zk"

	"github.com/highwater/highwater/internal/zookeeper/znode"
)

const (
	// serverLimit is the default of jute.maxbuffer. A server answers a longer request by closing
	// the connection.
	serverLimit = 1<<20 - 1
	// opOverhead is more than an operation needs besides its path and data.
	opOverhead = 80
)

var conflicts = map[error]string{
	zk.ErrNoNode:     "the node or its parent doesn't exist",
	zk.ErrNodeExists: "the node exists",
	zk.ErrBadVersion: "the node has another version",
	zk.ErrNotEmpty:   "the node has children",
}

// Commit applies all operations or none. It never repeats them. An error that is not a
// znode.ErrConflict leaves open whether they were applied, or still will be.
func (c *Client) Commit(ctx context.Context, ops []znode.Op) error {
	if len(ops) == 0 {
		return nil
	}
	requests, size := make([]any, len(ops)), opOverhead
	for i, op := range ops {
		requests[i] = c.request(op)
		if requests[i] == nil {
			return fmt.Errorf("%q is not an operation on znodes", op.Kind)
		}
		size += opOverhead + len(c.options.Chroot) + len(op.Path) + len(op.Data)
	}
	last := ops[len(ops)-1]
	if size > maxRequest {
		return fmt.Errorf("%s %s: the transaction has about %d bytes, and the limit is %d", last.Kind, last.Path, size, maxRequest)
	}
	var conflict error
	err := c.use(ctx, func(s *session) error {
		results, err := s.zk.Multi(requests...)
		if err == nil && len(results) != len(ops) {
			err = errMalformed
		}
		if err == nil {
			return nil
		}
		// The operations before the one that has failed report no error.
		for i, result := range results[:min(len(results), len(ops))] {
			if reason, ok := conflicts[result.Error]; ok {
				conflict = znode.Conflict(ops[i], reason)
				return nil
			} else if result.Error != nil {
				return s.explain(string(ops[i].Kind), ops[i].Path, result.Error)
			}
		}
		err = s.explain(string(last.Kind), last.Path, err)
		if size > serverLimit {
			return fmt.Errorf("%w; the transaction has about %d bytes, so ZooKeeper may need a higher jute.maxbuffer", err, size)
		}
		return err
	})
	if conflict != nil {
		return conflict
	}
	return err
}

// request returns the library's form of an operation, or nil if there is none.
func (c *Client) request(op znode.Op) any {
	path := c.options.Chroot + op.Path
	switch op.Kind {
	case znode.Check:
		return &zk.CheckVersionRequest{Path: path, Version: op.Version}
	case znode.Create:
		return &zk.CreateRequest{Path: path, Data: op.Data, Acl: c.acl(op), Flags: zk.FlagPersistent}
	case znode.Append:
		return &zk.CreateRequest{Path: path, Data: op.Data, Acl: c.acl(op), Flags: zk.FlagSequence}
	case znode.Set:
		return &zk.SetDataRequest{Path: path, Data: op.Data, Version: op.Version}
	case znode.Delete:
		return &zk.DeleteRequest{Path: path, Version: op.Version}
	}
	return nil
}

// acl returns the permissions that Kafka gives a new node.
func (c *Client) acl(op znode.Op) []zk.ACL {
	switch {
	case !c.options.SetACL:
		return zk.WorldACL(zk.PermAll)
	case op.Secret:
		return zk.AuthACL(zk.PermAll)
	}
	return append(zk.AuthACL(zk.PermAll), zk.WorldACL(zk.PermRead)...)
}
