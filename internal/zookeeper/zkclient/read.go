package zkclient

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/go-zookeeper/zk"

	"github.com/highwater/highwater/internal/zookeeper/znode"
)

// inFlight is the number of requests that a read keeps in flight. An ensemble slows all its
// clients down at 1,000, which its followers share among them.
const inFlight = 128

// Read returns the nodes that match the patterns, and all their ancestors that exist, as znode.Tree
// describes. It sees every change that was committed before the call. It is no snapshot: it may
// also see some later changes. After an error it returns no tree.
func (c *Client) Read(ctx context.Context, patterns ...string) (znode.Tree, error) {
	root := visit{path: "/"}
	for _, pattern := range patterns {
		if len(pattern) < 2 || pattern[0] != '/' || path.Clean(pattern) != pattern {
			return nil, fmt.Errorf("%q is not a pattern of znodes", pattern)
		}
		root.patterns = append(root.patterns, strings.Split(pattern[1:], "/"))
	}
	tree := znode.Tree{}
	if err := c.use(ctx, func(s *session) error { return s.read(root, tree) }); err != nil {
		return nil, err
	}
	return tree, nil
}

// visit is a node on the way of some patterns.
type visit struct {
	path     string
	patterns [][]string // what is left of each below path; an empty one matches this node
	exists   bool       // the parent's list or a request has shown the node

	node     znode.Node
	children []visit
}

// read walks down from the root, one level at a time.
func (s *session) read(root visit, tree znode.Tree) error {
	if _, err := s.zk.Sync(s.path("/")); err != nil { // a follower may be behind the leader
		return s.explain("sync", "/", err)
	}
	if err := s.visit(&root); err != nil {
		return err
	}
	if !root.exists {
		return fmt.Errorf("the chroot %s doesn't exist; use the brokers' value", s.chroot)
	}
	for level := root.children; len(level) > 0; {
		if err := s.visitAll(level); err != nil {
			return err
		}
		var below []visit
		for _, v := range level {
			if v.exists {
				tree[v.path] = v.node
				below = append(below, v.children...)
			}
		}
		level = below
	}
	return nil
}

// visitAll visits the nodes concurrently, and stops at the first error.
func (s *session) visitAll(level []visit) error {
	var (
		workers sync.WaitGroup
		taken   atomic.Int64
		failure atomic.Pointer[error]
	)
	for range min(inFlight, len(level)) {
		workers.Go(func() {
			for failure.Load() == nil {
				i := int(taken.Add(1)) - 1
				if i >= len(level) {
					return
				}
				if err := s.visit(&level[i]); err != nil {
					failure.CompareAndSwap(nil, &err)
				}
			}
		})
	}
	workers.Wait()
	if err := failure.Load(); err != nil {
		return *err
	}
	return nil
}

// visit fills in a node, and the children to visit next.
func (s *session) visit(v *visit) error {
	err := s.fetch(v)
	v.exists = err == nil
	if v.exists || errors.Is(err, zk.ErrNoNode) {
		return nil
	}
	return s.explain("read", v.path, err)
}

func (s *session) fetch(v *visit) error {
	var matches, lists bool
	var names []string
	for _, p := range v.patterns {
		switch {
		case len(p) == 0:
			matches = true
		case p[0] == "*":
			lists = true
		case !slices.Contains(names, p[0]):
			names = append(names, p[0])
		}
	}
	if matches {
		data, stat, err := s.zk.Get(s.path(v.path))
		if err != nil {
			return err
		}
		v.node = znode.Node{Data: data, Version: stat.Version, Changed: stat.Mzxid, ChildrenChanged: stat.Pzxid}
		if stat.NumChildren == 0 {
			return nil
		}
	}
	var err error
	if lists {
		names, _, err = s.zk.Children(s.path(v.path))
	} else if !matches && !v.exists {
		if v.exists, _, err = s.zk.Exists(s.path(v.path)); err == nil && !v.exists {
			err = zk.ErrNoNode
		}
	}
	if err != nil {
		return err
	}
	for _, name := range names {
		child := visit{path: strings.TrimSuffix(v.path, "/") + "/" + name, exists: lists}
		for _, p := range v.patterns {
			if len(p) > 0 && (p[0] == "*" || p[0] == name) {
				child.patterns = append(child.patterns, p[1:])
			}
		}
		v.children = append(v.children, child)
	}
	return nil
}
