package zkclient

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/highwater/highwater/internal/zookeeper/znode"
)

// wantError fails the test unless the error contains all the parts.
func wantError(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Fatalf("got the error %v, want one with %q", err, part)
		}
	}
}

func pathsOf(requests []request) string {
	var paths []string
	for _, r := range requests {
		paths = append(paths, r.path)
	}
	slices.Sort(paths)
	return strings.Join(paths, " ")
}

func TestRead(t *testing.T) {
	s := &server{nodes: map[string]string{
		"/k/t/a": "A", "/k/t/a/p/0": "unread", "/k/t/a/p/0/state": "S", "/k/t/a/p/1": "", "/k/t/b": "B", "/k/t/gone/p/0/state": "",
		"/k/acl/other": "", "/k/id": "I", "/t/outside": "",
	}}
	s.answer = func(r request) (int32, []byte, bool) { return codeNoNode, nil, r.path == "/k/t/gone" }
	got, err := s.start(t, "/k").Read(t.Context(), "/t/*", "/t/*/p/*/state", "/t/a", "/acl/prefixed/*", "/id", "/no/such/node")
	if err != nil {
		t.Fatal(err)
	}
	node := func(data string) znode.Node {
		return znode.Node{Data: []byte(data), Version: 3, Changed: 9, ChildrenChanged: 7}
	}
	want := znode.Tree{
		"/t": {}, "/t/a": node("A"), "/t/a/p": {}, "/t/a/p/0": {}, "/t/a/p/0/state": node("S"), "/t/a/p/1": {}, "/t/b": node("B"),
		"/acl": {}, "/id": node("I"),
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	if got, want := pathsOf(s.seen(opGetChildren)), "/k/acl/prefixed /k/t /k/t/a/p"; got != want {
		t.Errorf("listed %s, want %s", got, want)
	}
	if got, want := pathsOf(s.seen(opGetData)), "/k/id /k/t/a /k/t/a/p/0/state /k/t/a/p/1/state /k/t/b /k/t/gone"; got != want {
		t.Errorf("read %s, want %s", got, want)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.requests[0].opcode != opSync {
		t.Errorf("the first request is %v, want a sync", s.requests[0])
	}
}

func TestReadNeverReturnsAPart(t *testing.T) {
	f := func(chroot string, code int32, body []byte, want ...string) {
		t.Helper()
		s := &server{nodes: map[string]string{"/users/a": "", "/users/b": ""}}
		s.answer = func(r request) (int32, []byte, bool) { return code, body, r.path == "/users/b" }
		tree, err := s.start(t, chroot).Read(t.Context(), "/users/*")
		wantError(t, err, append(want, "zookeeper.connect=127.0.0.1:")...)
		if tree != nil {
			t.Errorf("got the tree %v", tree)
		}
	}
	f("", codeNoAuth, nil, "read /users/b: no permission", "JAAS")
	f("", codeNeedsLogin, nil, "requires a login")
	f("", -1, nil, "read /users/b")
	f("", 0, encode(1<<31-1), "not in ZooKeeper's protocol")
	f("/kafka", 0, nil, "the chroot /kafka doesn't exist")
}
