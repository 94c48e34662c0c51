// Package znodetest has a ZooKeeper in memory, and the trees that were recorded from a real one.
package znodetest

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/zookeeper/znode"
)

// Store is a ZooKeeper without sessions and permissions. It is not safe for concurrent use.
type Store struct {
	tree znode.Tree
	zxid int64
}

// New returns a Store with a copy of a tree, which must have the parent of each node.
func New(tree znode.Tree) *Store {
	s := &Store{tree: znode.Tree{}}
	for path, node := range tree {
		s.tree[path], s.zxid = node, max(s.zxid, node.Changed, node.ChildrenChanged)
	}
	return s
}

// Recorded returns a tree in testdata/zk, such as "2-dual".
func Recorded(t testing.TB, name string) znode.Tree {
	t.Helper()
	var nodes map[string]struct {
		Data    string
		Version int32
		Mzxid   int64
	}
	fixture.JSON(t, "zk/tree-"+name+".json.gz", &nodes)
	tree := znode.Tree{}
	for path, n := range nodes {
		tree[path] = znode.Node{Data: []byte(n.Data), Version: n.Version, Changed: n.Mzxid}
	}
	delete(tree, "/")
	return tree
}

// Tree returns a copy of all nodes.
func (s *Store) Tree() znode.Tree { return maps.Clone(s.tree) }

// Read returns what a client's read of some patterns does.
func (s *Store) Read(patterns ...string) znode.Tree {
	var ancestors []string
	for _, pattern := range patterns {
		for p := parent(pattern); p != "" && !slices.Contains(ancestors, p); p = parent(p) {
			ancestors = append(ancestors, p)
		}
	}
	out := znode.Tree{}
	for path, node := range s.tree {
		matches := func(pattern string) bool { return znode.Matches(pattern, path) }
		if slices.ContainsFunc(patterns, matches) {
			out[path] = node
		} else if slices.ContainsFunc(ancestors, matches) {
			out[path] = znode.Node{}
		}
	}
	return out
}

func parent(path string) string { return path[:strings.LastIndexByte(path, '/')] }

// Commit applies all operations, or none.
func (s *Store) Commit(ops []znode.Op) error {
	before := map[string]*znode.Node{}
	s.zxid++
	for i, op := range ops {
		if op.Kind == znode.Append {
			op.Kind, op.Path = znode.Create, fmt.Sprintf("%s%06d%04d", op.Path, s.zxid, i)
		}
		if _, saved := before[op.Path]; !saved {
			before[op.Path] = nil
			if node, ok := s.tree[op.Path]; ok {
				before[op.Path] = &node
			}
		}
		if err := s.apply(op); err != nil {
			for path, node := range before {
				delete(s.tree, path)
				if node != nil {
					s.tree[path] = *node
				}
			}
			return err
		}
	}
	for _, op := range ops {
		if dir, exists := s.tree[parent(op.Path)]; exists && op.Kind != znode.Set && op.Kind != znode.Check {
			dir.ChildrenChanged = s.zxid
			s.tree[parent(op.Path)] = dir
		}
	}
	return nil
}

func (s *Store) apply(op znode.Op) error {
	if slices.ContainsFunc(strings.Split(op.Path, "/")[1:], func(name string) bool { return !znode.ValidName(name) }) {
		return fmt.Errorf("the path %q is invalid", op.Path)
	}
	node, exists := s.tree[op.Path]
	_, hasParent := s.tree[parent(op.Path)]
	switch {
	case op.Kind == znode.Create && exists:
		return znode.Conflict(op, "it exists")
	case op.Kind == znode.Create && !hasParent && parent(op.Path) != "":
		return znode.Conflict(op, "its parent doesn't exist")
	case op.Kind == znode.Create:
		s.tree[op.Path] = znode.Node{Data: op.Data, Changed: s.zxid, ChildrenChanged: s.zxid}
	case !exists:
		return znode.Conflict(op, "it doesn't exist")
	case op.Version != znode.AnyVersion && op.Version != node.Version:
		return znode.Conflict(op, "it has another version")
	case op.Kind == znode.Set:
		s.tree[op.Path] = znode.Node{Data: op.Data, Version: node.Version + 1, Changed: s.zxid, ChildrenChanged: node.ChildrenChanged}
	case op.Kind == znode.Delete:
		for path := range s.tree {
			if parent(path) == op.Path {
				return znode.Conflict(op, "it has children")
			}
		}
		delete(s.tree, op.Path)
	}
	return nil
}
