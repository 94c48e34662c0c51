package zkclient

import (
	"bytes"
	"errors"
	"testing"

	"github.com/highwater/highwater/internal/zookeeper/znode"
)

var endOfMulti = encode(-1, true, -1)

func TestCommit(t *testing.T) {
	s := &server{answer: func(r request) (int32, []byte, bool) {
		return 0, append(bytes.Repeat(encode(opCheck, false, 0), 5), endOfMulti...), r.opcode == opMulti
	}}
	c := s.start(t, "/k")
	c.options.SetACL = true
	err := c.Commit(t.Context(), []znode.Op{
		{Kind: znode.Check, Path: "/a", Version: 4},
		{Kind: znode.Create, Path: "/b"},
		{Kind: znode.Append, Path: "/c_", Data: []byte("C"), Secret: true},
		{Kind: znode.Set, Path: "/d", Data: []byte("D"), Version: znode.AnyVersion},
		{Kind: znode.Delete, Path: "/e", Version: 5},
	})
	if err != nil {
		t.Fatal(err)
	}
	creator, world := encode(31, "auth", ""), encode(1, "world", "anyone")
	want := encode(
		opCheck, false, -1, "/k/a", 4,
		opCreate, false, -1, "/k/b", -1, 2, creator, world, 0,
		opCreate, false, -1, "/k/c_", "C", 1, creator, 2,
		opSetData, false, -1, "/k/d", "D", -1,
		opDelete, false, -1, "/k/e", 5, endOfMulti)
	if got := s.seen(opMulti)[0].body; !bytes.Equal(got, want) {
		t.Errorf("sent\n%q, want\n%q", got, want)
	}
}

func TestCommitFails(t *testing.T) {
	ops := []znode.Op{{Kind: znode.Check, Path: "/a"}, {Kind: znode.Delete, Path: "/b"}, {Kind: znode.Set, Path: "/c"}}
	f := func(code int, conflict bool, want string) {
		t.Helper()
		s := &server{answer: func(r request) (int32, []byte, bool) {
			return 0, encode(opError, false, 0, 0, opError, false, code, code, opError, false, -2, -2, endOfMulti), r.opcode == opMulti
		}}
		err := s.start(t, "").Commit(t.Context(), ops)
		wantError(t, err, "delete /b: "+want)
		if errors.Is(err, znode.ErrConflict) != conflict {
			t.Errorf("%v: want a conflict: %v", err, conflict)
		}
	}
	f(codeNoNode, true, "the node or its parent doesn't exist")
	f(-103, true, "the node has another version")
	f(-110, true, "the node exists")
	f(-111, true, "the node has children")
	f(codeNoAuth, false, "no permission")
	f(-114, false, "zookeeper.set.acl=true, but")

	huge := []znode.Op{{Kind: znode.Set, Path: "/a", Data: make([]byte, maxRequest)}}
	wantError(t, new(server).start(t, "").Commit(t.Context(), huge), "set /a", "the limit is")
}
