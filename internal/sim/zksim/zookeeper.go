package zksim

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/zookeeper/migration"
	"github.com/highwater/highwater/internal/zookeeper/znode"
	"github.com/highwater/highwater/internal/zookeeper/znode/znodetest"
)

// zooKeeper adds sessions, outages and latency to a Store. The models of Kafka use it directly,
// between pauses of their own. A Driver uses read and write.
type zooKeeper struct {
	c         *Cluster
	store     *znodetest.Store
	downUntil time.Time
	sessions  []*session
	owners    map[string]*session // of the ephemeral nodes
	// loseAnswer makes the next write fail for its caller, and reach ZooKeeper all the same.
	loseAnswer bool

	commits int
	cached  znode.Tree // nil after a commit
	topics  []*topic   // sorted by name
}

type session struct {
	heard   time.Time
	expired bool
}

var errConnection = errors.New("the connection to ZooKeeper was lost")

func newZooKeeper(c *Cluster) *zooKeeper {
	tree := znode.Tree{"/cluster/id": {Data: []byte(`{"version":"1","id":"` + clusterID + `"}`)}, epochPath: {Data: []byte("0")}}
	for path := range strings.FieldsSeq(`/cluster /brokers /brokers/ids /brokers/topics /admin /admin/delete_topics /config /config/changes
		/config/topics /config/brokers /config/users /config/clients /config/ips /kafka-acl /kafka-acl/Topic /kafka-acl-changes ` + producerPath) {
		tree[path] = znode.Node{}
	}
	z := &zooKeeper{c: c, store: znodetest.New(tree), owners: map[string]*session{}}
	(&process{c: c}).every(500*time.Millisecond, z.expire)
	return z
}

func (z *zooKeeper) up() bool { return !z.c.w.Now.Before(z.downUntil) }

func (z *zooKeeper) tree() znode.Tree {
	if z.cached == nil {
		z.cached = z.store.Tree()
	}
	return z.cached
}

func (z *zooKeeper) has(path string) bool {
	_, ok := z.tree()[path]
	return ok
}

// claimed reports whether a KRaft controller holds /controller.
func (z *zooKeeper) claimed() bool { return z.has(controllerPath) && z.owners[controllerPath] == nil }

// commit applies a transaction. by is the *term or *zkController that has sent it, if any.
func (z *zooKeeper) commit(by any, ops ...znode.Op) error {
	before := z.topics
	if err := z.store.Commit(ops); err != nil {
		z.c.w.Log("ZooKeeper refuses %v: %v", by, err)
		return err
	}
	z.commits++
	z.cached = nil
	changed := map[string]bool{} // topics
	for _, op := range ops {
		for _, dir := range []string{topicsDir, deletionsDir} {
			if rest, ok := strings.CutPrefix(op.Path, dir); ok {
				name, _, _ := strings.Cut(rest, "/")
				changed[name] = true
			}
		}
		if op.Kind == znode.Delete {
			delete(z.owners, op.Path)
		}
		if op.Kind != znode.Check && z.c.w.Trace != nil {
			z.c.w.Log("ZooKeeper: %v: %s %s %.150s", by, op.Kind, op.Path, op.Data)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(changed)) {
		z.parse(name)
	}
	z.c.check.topicsKept(before)
	z.c.check.committed(by, ops)
	return nil
}

// put returns the operations that create or change a node, and create its missing ancestors.
func (z *zooKeeper) put(path string, data []byte) []znode.Op {
	if z.has(path) {
		return []znode.Op{{Kind: znode.Set, Path: path, Data: data, Version: z.tree()[path].Version}}
	}
	var ops []znode.Op
	if parent := path[:strings.LastIndexByte(path, '/')]; parent != "" && !z.has(parent) {
		ops = z.put(parent, nil)
	}
	return append(ops, znode.Op{Kind: znode.Create, Path: path, Data: data})
}

// remove returns the operations that delete a node and all below it.
func (z *zooKeeper) remove(path string) (ops []znode.Op) {
	for _, p := range slices.Backward(slices.Sorted(maps.Keys(z.tree()))) {
		if p == path || strings.HasPrefix(p, path+"/") {
			ops = append(ops, znode.Op{Kind: znode.Delete, Path: p, Version: znode.AnyVersion})
		}
	}
	return ops
}

func (z *zooKeeper) connect() *session {
	s := &session{heard: z.c.w.Now}
	z.sessions = append(z.sessions, s)
	return s
}

func (z *zooKeeper) close(s *session) {
	s.expired = true
	for _, path := range slices.Sorted(maps.Keys(z.owners)) {
		if z.owners[path] == s {
			z.c.check.must(z.commit(nil, z.remove(path)...))
		}
	}
}

// expire ends the silent sessions. After an outage, each gets a whole timeout again.
func (z *zooKeeper) expire() {
	limit := z.c.w.Now.Add(-sessionTimeout)
	for _, s := range z.sessions {
		if !s.expired && s.heard.Before(limit) && z.downUntil.Before(limit) {
			z.close(s)
		}
	}
}

// read is a client's read. That goes level by level, so the nodes above a random depth are from an
// earlier moment than those below it. At that depth, they are from either.
func (z *zooKeeper) read(from *process, patterns []string, done func(znode.Tree, error)) {
	c := z.c
	from.after(c.latency(), func() {
		first, commits, up := z.store.Read(patterns...), z.commits, z.up()
		from.after(c.latency()+c.upTo(time.Duration(len(patterns))*2*time.Millisecond), func() {
			switch {
			case !up || !z.up():
				from.after(c.upTo(requestTimeout), func() { done(nil, errConnection) })
			case z.commits == commits:
				done(first, nil)
			default:
				done(z.mix(first, z.store.Read(patterns...)), nil)
			}
		})
	})
}

func (z *zooKeeper) mix(first, second znode.Tree) znode.Tree {
	all, out, border := maps.Clone(first), znode.Tree{}, z.c.rand.IntN(7)
	maps.Copy(all, second)
	for _, path := range slices.Sorted(maps.Keys(all)) {
		source, depth := first, strings.Count(path, "/")
		if depth > border || (depth == border && z.c.chance(0.5)) {
			source = second
		}
		_, hasParent := out[path[:strings.LastIndexByte(path, '/')]]
		if node, ok := source[path]; ok && (hasParent || depth == 1) {
			out[path] = node
		}
	}
	return out
}

// write is a client's transaction. It arrives even if its sender has ended.
func (z *zooKeeper) write(t *term, ops []znode.Op, done func(error)) {
	c := z.c
	c.w.After(c.latency(), func() {
		switch {
		case !z.up():
			t.after(c.upTo(requestTimeout), func() { done(errConnection) })
		case z.loseAnswer:
			z.loseAnswer = false
			c.w.After(c.upTo(100*time.Millisecond), func() { _ = z.commit(t, ops...) })
			t.after(c.latency(), func() { done(errConnection) })
		default:
			err := z.commit(t, ops...)
			if err == nil && momentOf(&migration.Job{Commit: ops}) == atClaim {
				c.faults.afterClaim(t)
			}
			t.after(c.latency(), func() {
				if !z.up() {
					err = errConnection
				}
				done(err)
			})
		}
	})
}
