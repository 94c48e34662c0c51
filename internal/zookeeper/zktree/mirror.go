package zktree

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/zookeeper/znode"
)

// Mirror knows what ZooKeeper holds, and makes it follow the metadata log.
type Mirror struct {
	image     *metadata.Image  // the metadata in ZooKeeper
	versions  map[string]int32 // has every node that exists
	passwords *Passwords
	// read is the tree from which the Mirror started, until the first Update.
	read *Contents
	// locked has the nodes with passwords that this controller can't decrypt. Brokers could not
	// decrypt its own either.
	locked map[string]error
	// roomy is set if the tree shows that ZooKeeper's limit for a node has been raised.
	roomy bool
	// Skipped has an error for each node that Update has left different from the log, by path.
	Skipped map[string]error
}

// maxNode is a little less than the default of ZooKeeper's jute.maxbuffer. A longer node would make
// every later transaction fail.
const maxNode = 1<<20 - 4<<10

// NewMirror returns a Mirror for the contents of a read of Patterns.
func NewMirror(c *Contents, passwords *Passwords) *Mirror {
	m := &Mirror{image: c.Image, versions: make(map[string]int32, len(c.tree)), passwords: passwords, read: c,
		locked: map[string]error{}, Skipped: map[string]error{}}
	for path, node := range c.tree { // in any order
		m.versions[path] = node.Version
		m.roomy = m.roomy || len(node.Data) > 1<<20
	}
	for path, err := range c.unreadable { // in any order
		if errors.Is(err, errSecret) {
			m.locked[path] = err
		}
	}
	return m
}

// difference is a node that has to change. have is nil if it doesn't exist, and want if it should
// not. Both are nil for a document that was never written.
type difference struct {
	path       string
	have, want *document
}

// unknown stands for the contents of a node that Parse has not converted.
var unknown = document{text: "?"}

// compare returns the differences from an image, sorted by path.
func (m *Mirror) compare(to *metadata.Image) (out []difference) {
	var have, want map[string]document
	if m.read == nil {
		changes := metadata.Diff(m.image, to)
		have, want = viewOf(m.image, changes), viewOf(to, changes)
	} else {
		have, want = m.read.view(), viewOf(to, metadata.Diff(metadata.Empty(), to))
	}
	for path := range have { // in any order
		// The config of a user may have children, and brokers treat empty ones like none.
		if _, ok := want[path]; !ok && strings.HasPrefix(path, configDir) && owner(path) == path {
			want[path] = emptyConfig
		}
	}
	add := func(path string) {
		d := difference{path: path}
		if _, exists := m.versions[path]; exists {
			d.have = &unknown
			if doc, ok := have[path]; ok {
				d.have = &doc
			}
		}
		if doc, ok := want[path]; ok {
			d.want = &doc
		}
		if d.have == nil || d.want == nil || *d.have != *d.want {
			out = append(out, d)
		}
	}
	for path := range want { // in any order
		add(path)
	}
	for path := range have { // in any order
		if _, ok := want[path]; !ok {
			add(path)
		}
	}
	slices.SortFunc(out, func(a, b difference) int { return strings.Compare(a.path, b.path) })
	return out
}

// view returns all documents of a tree. It includes every node of a topic, also if the topic is
// damaged or waits for its deletion.
func (c *Contents) view() map[string]document {
	docs := viewOf(c.Image, metadata.Diff(metadata.Empty(), c.Image))
	for path := range c.tree { // in any order
		_, known := docs[path]
		_, hasOwner := c.tree[owner(path)]
		if !known && ((hasOwner && strings.HasPrefix(owner(path), topicsDir)) || strings.HasPrefix(path, deletionsDir)) {
			docs[path] = unknown
		}
	}
	return docs
}

// Differences describes how ZooKeeper differs from an image, one line for each node. It shows no
// secrets.
func (m *Mirror) Differences(to *metadata.Image) (lines []string) {
	for _, d := range m.compare(to) {
		switch {
		case d.have == nil && d.want == nil:
		case d.have == nil:
			lines = append(lines, d.path+" is missing in ZooKeeper")
		case d.want == nil:
			lines = append(lines, d.path+" is only in ZooKeeper")
		case m.locked[d.path] != nil:
			lines = append(lines, fmt.Sprintf("%s cannot be compared: %v", d.path, m.locked[d.path]))
		case secret(d.path) || *d.have == unknown:
			lines = append(lines, d.path+" differs")
		default:
			lines = append(lines, fmt.Sprintf("%s differs: ZooKeeper has %v, and the log has %v", d.path, d.have, d.want))
		}
	}
	return lines
}

func (d *document) String() string {
	if d.epoch > 0 {
		return fmt.Sprintf("%s in version %d", d.text, d.epoch)
	}
	return d.text
}

// Ahead returns evidence that the tree has changes which an image lacks, or "" if there is none.
// Writing the image to ZooKeeper would undo them. It must be called before Update.
func (m *Mirror) Ahead(image *metadata.Image, c *Control) string {
	at := image.Provenance()
	if g := c.Migration; g.Epoch > at.Epoch || g.Offset > at.Offset {
		return fmt.Sprintf("%s is at offset %d in epoch %d, but the metadata log only at offset %d in epoch %d", MigrationPath, g.Offset, g.Epoch, at.Offset, at.Epoch)
	}
	for t := range m.image.Topics() {
		ours := image.TopicByID(t.ID)
		if ours == nil {
			continue
		}
		for n, p := range t.Partitions() {
			if q, ok := ours.Partition(n); ok && p.LeaderEpoch > q.LeaderEpoch {
				return fmt.Sprintf("%v has the leader epoch %d in ZooKeeper, but %d in the metadata log", kafka.TopicPartition{Topic: t.Name, Partition: n}, p.LeaderEpoch, q.LeaderEpoch)
			}
		}
	}
	if c.Interrupted() {
		for _, d := range m.compare(image) {
			if m.read.tree[d.path].Changed > c.Migration.changed {
				return d.path + " has changed while a broker was the controller"
			}
			if m.mayBeDeleted(d, c) {
				return d.path + " is missing, and its directory has changed while a broker was the controller"
			}
		}
	}
	return ""
}

// mayBeDeleted reports whether a broker may have deleted a node that the log has. Changes after a
// claim don't count, because Kafka's controller writes before it sets /migration.
func (m *Mirror) mayBeDeleted(d difference, c *Control) bool {
	if d.have != nil || d.want == nil || *d.want == emptyConfig || !storable(d.path) {
		return false
	}
	for path := parent(d.path); path != ""; path = parent(path) { // Kafka deletes empty parents too
		if dir, exists := m.read.tree[path]; exists {
			return dir.ChildrenChanged > c.Migration.changed && (!c.Controller.KRaft() || dir.ChildrenChanged < c.Controller.changed)
		}
	}
	return false
}

// Write is a group of operations that must be in one transaction.
type Write []znode.Op

// Update returns the writes that make ZooKeeper hold an image, in order. The Mirror assumes that
// they succeed. If one fails, the caller must read the tree again.
func (m *Mirror) Update(to *metadata.Image, c *Control) (writes []Write) {
	differences := m.compare(to)
	for i, d := range slices.Backward(differences) { // children first
		delete(m.Skipped, d.path)
		if d.have != nil && ((d.want == nil && m.mayRemove(d.path, c)) || (d.want != nil && m.replacedState(d.path, to))) {
			differences[i].have = nil
			delete(m.versions, d.path)
			writes = append(writes, m.notify(Write{{Kind: znode.Delete, Path: d.path, Version: znode.AnyVersion}}, d.path))
		}
	}
	for _, d := range differences {
		if d.want != nil {
			writes = m.put(writes, d, to, c)
		}
	}
	m.image, m.read = to, nil
	return writes
}

// replacedState reports whether a node is the state of a partition whose topic has a new id. It
// must be gone before the topic's node gets that id, or Ahead would take it for a newer state.
func (m *Mirror) replacedState(path string, to *metadata.Image) bool {
	return znode.Matches(statePattern, path) && m.isNew(base(owner(path)), to)
}

// isNew reports whether ZooKeeper lacks a topic of an image, or has another one of its name.
func (m *Mirror) isNew(name string, to *metadata.Image) bool {
	old := m.image.Topic(name)
	return old == nil || old.ID != to.Topic(name).ID
}

// mayRemove reports whether the log is the reason why a node is not wanted. That is so if the log
// has held it: it has been converted, and it is not newer than a controller's last write.
func (m *Mirror) mayRemove(path string, c *Control) bool {
	if m.read == nil || strings.HasPrefix(path, deletionsDir) {
		return true
	}
	of := owner(path)
	if m.read.unreadable[of] == nil && m.read.tree[of].Changed <= c.Migration.changed {
		return true
	}
	m.Skipped[of] = errors.New("it is not in the metadata log, and no controller is known to have written it")
	return false
}

func (m *Mirror) put(writes []Write, d difference, to *metadata.Image, c *Control) []Write {
	if *d.want == emptyConfig && owner(d.path) == d.path && (d.have == nil || !m.mayRemove(d.path, c)) {
		return writes
	}
	data, err := m.data(d.path, d.want, c)
	if err == nil && len(data) > maxNode && !m.roomy {
		err = fmt.Errorf("it would have %d bytes, which is too much for ZooKeeper; use fewer ACLs or configs for one resource", len(data))
	}
	if err != nil {
		m.Skipped[d.path] = err
		return writes
	}
	var w Write
	// A broker may have asked just after the claim to delete an older topic of this name. Creating
	// that request fails then, so the tree is read again, and the request is removed.
	if name := base(d.path); d.path == topicsDir+name && m.isNew(name, to) {
		w = append(m.set(w, deletionsDir+name, nil), znode.Op{Kind: znode.Delete, Path: deletionsDir + name, Version: znode.AnyVersion})
		delete(m.versions, deletionsDir+name)
	}
	isState := znode.Matches(statePattern, d.path)
	// Under a ZooKeeper controller, the version of a state is the partition epoch. Brokers ignore a
	// state with a lower epoch than they know, so it must be right when the cluster goes back.
	if d.have != nil && isState && m.versions[d.path] >= d.want.epoch {
		delete(m.versions, d.path)
		w = append(w, znode.Op{Kind: znode.Delete, Path: d.path, Version: znode.AnyVersion})
	}
	writes = append(writes, m.notify(m.set(w, d.path, data), d.path))
	for isState && m.versions[d.path] < d.want.epoch {
		writes = append(writes, m.set(nil, d.path, data))
	}
	return writes
}

func (m *Mirror) data(path string, doc *document, c *Control) ([]byte, error) {
	switch {
	case !storable(path):
		return nil, errors.New("ZooKeeper cannot hold this name; delete the quota, user or ACL")
	case m.locked[path] != nil:
		return nil, m.locked[path]
	case doc.text == "":
		return nil, nil
	case znode.Matches(statePattern, path):
		// A ZooKeeper controller refuses to change a state with a higher epoch than its own, so the
		// quorum's epoch must not be used here.
		return fmt.Appendf(nil, `{"controller_epoch":%d,%s`, c.Epoch, doc.text[1:]), nil
	case !strings.HasPrefix(path, nodeConfigs):
		return []byte(doc.text), nil
	}
	var node configNode
	err := decode([]byte(doc.text), &node)
	for _, key := range slices.Sorted(maps.Keys(node.Config)) {
		if isPassword(key) && err == nil {
			node.Config[key], err = m.passwords.encrypt(node.Config[key])
		}
	}
	return []byte(encode(node)), err
}

// set appends the operations that create or change a node.
func (m *Mirror) set(w Write, path string, data []byte) Write {
	if version, exists := m.versions[path]; exists {
		m.versions[path]++
		return append(w, znode.Op{Kind: znode.Set, Path: path, Data: data, Version: version})
	}
	w = m.ensure(w, parent(path))
	m.versions[path] = 0
	return append(w, znode.Op{Kind: znode.Create, Path: path, Data: data, Secret: secret(path)})
}

func (m *Mirror) ensure(w Write, path string) Write {
	if _, exists := m.versions[path]; exists || path == "" {
		return w
	}
	return m.set(w, path, nil)
}

// notify appends the notification that makes brokers read a node again, if they keep a copy of it.
func (m *Mirror) notify(w Write, path string) Write {
	var prefix, data string
	resource := resourceConstants.name(resourceTypes.value(base(parent(path))))
	switch {
	case strings.HasPrefix(path, configDir) && w[0].Kind != znode.Delete:
		prefix, data = configChanges+"/config_change_", fmt.Sprintf(`{"version":2,"entity_path":%s}`, encode(strings.TrimPrefix(path, configDir)))
	case strings.HasPrefix(path, literalACLs):
		prefix, data = literalChanges+"/acl_changes_", resource+":"+base(path)
	case strings.HasPrefix(path, prefixedACLs):
		prefix, data = prefixedChanges+"/acl_changes_", fmt.Sprintf(`{"version":1,"resourceType":%q,"name":%s,"patternType":"PREFIXED"}`, resource, encode(base(path)))
	case strings.HasPrefix(path, tokensDir):
		prefix, data = tokenChanges+"/token_change_", base(path)
	default:
		return w
	}
	return append(m.ensure(w, parent(prefix)), znode.Op{Kind: znode.Append, Path: prefix, Data: []byte(data)})
}

// Removals returns the topics, ACLs and tokens that some writes delete, by their paths.
func Removals(writes []Write) (paths []string) {
	for _, w := range writes {
		if op := w[0]; op.Kind == znode.Delete && owner(op.Path) == op.Path {
			paths = append(paths, op.Path)
		}
	}
	return paths
}
