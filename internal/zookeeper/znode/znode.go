package znode

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Node is one znode.
type Node struct {
	Data    []byte
	Version int32 // counts the changes of Data
	Changed int64 // the zxid of the last change of Data, or of the creation
	// ChildrenChanged is the zxid when a child was last created or deleted, or of the creation.
	ChildrenChanged int64
}

// Tree contains nodes by their paths.
//
// A read takes patterns such as /brokers/topics/*/partitions/*/state, in which * stands for every
// child. Its Tree has each node that matches a pattern. It also has the ancestors that the read has
// found to exist, except the root. Those are zero Nodes unless they match a pattern too.
type Tree map[string]Node

// Match returns the paths that match a pattern, sorted.
func (t Tree) Match(pattern string) (paths []string) {
	for path := range t { // in any order
		if Matches(pattern, path) {
			paths = append(paths, path)
		}
	}
	slices.Sort(paths)
	return paths
}

// Matches reports whether a path matches a pattern.
func Matches(pattern, path string) bool {
	for {
		want, patternRest, patternGoesOn := strings.Cut(pattern, "/")
		name, pathRest, pathGoesOn := strings.Cut(path, "/")
		if (want != name && want != "*") || patternGoesOn != pathGoesOn {
			return false
		}
		if !pathGoesOn {
			return true
		}
		pattern, path = patternRest, pathRest
	}
}

// ValidName reports whether ZooKeeper accepts a name as one part of a path.
func ValidName(name string) bool {
	return name != "" && name != "." && name != ".." && !strings.ContainsFunc(name, func(r rune) bool {
		return r == '/' || r < 0x20 || (r >= 0x7f && r <= 0x9f) || (r >= 0xd800 && r <= 0xf8ff) || r >= 0xfff0
	})
}

// Kind is the type of an Op.
type Kind string

// The operations. Created nodes are persistent.
const (
	Check  Kind = "check"
	Create Kind = "create"
	Append Kind = "append" // creates a node whose name is Path and a sequence number
	Set    Kind = "set"
	Delete Kind = "delete"
)

// AnyVersion makes an Op unconditional.
const AnyVersion = -1

// Op is one operation of a transaction.
type Op struct {
	Kind    Kind
	Path    string
	Data    []byte
	Version int32 // that the node must have, except for Create and Append
	Secret  bool  // with zookeeper.set.acl, only the creator may read the new node
}

// ErrConflict means that a transaction had no effect, because a node is missing, exists already,
// has children or has another version. After other errors it is unknown whether it had an effect.
var ErrConflict = errors.New("ZooKeeper has changed")

// Conflict returns the error for the operation that has made a transaction fail.
func Conflict(op Op, reason string) error {
	return fmt.Errorf("%w: %s %s: %s", ErrConflict, op.Kind, op.Path, reason)
}
