package zksim

// The metadata on both sides, in one form. This file knows Kafka's znodes by itself and doesn't use
// package zktree, so that a mistake there can't cancel itself out.

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
)

const (
	controllerPath = "/controller"
	epochPath      = "/controller_epoch"
	migrationPath  = "/migration"
	producerPath   = "/latest_producer_id_block"
	brokersDir     = "/brokers/ids/"
	topicsDir      = "/brokers/topics/"
	deletionsDir   = "/admin/delete_topics/"
	configDir      = "/config/"
	aclDir         = "/kafka-acl/"
)

type topic struct {
	name       string
	id         kafka.TopicID
	partitions []state
	marked     bool // for deletion, in ZooKeeper
}

// state is a partition as a controller sees it.
type state struct {
	kafka.TopicPartition
	id                          kafka.TopicID
	replicas, adding, removing  []int32
	isr                         []int32 // nil if ZooKeeper has no state yet
	leader                      int32
	leaderEpoch, partitionEpoch int32
	controllerEpoch             int32 // in ZooKeeper
}

func (s *state) moving() bool { return len(s.adding)+len(s.removing) > 0 }

func (s *state) describe() string {
	return fmt.Sprintf("%v has the replicas %v +%v -%v, the ISR %v, the leader %d, the leader epoch %d and the partition epoch %d",
		s.TopicPartition, s.replicas, s.adding, s.removing, s.isr, s.leader, s.leaderEpoch, s.partitionEpoch)
}

func (s *state) path() string {
	return topicsDir + s.Topic + "/partitions/" + strconv.Itoa(int(s.Partition)) + "/state"
}

type (
	topicNode struct {
		Version  int             `json:"version"`
		ID       string          `json:"topic_id"`
		Replicas map[int][]int32 `json:"partitions"`
		Adding   map[int][]int32 `json:"adding_replicas"`
		Removing map[int][]int32 `json:"removing_replicas"`
	}
	stateNode struct {
		Version         int     `json:"version"`
		ControllerEpoch int32   `json:"controller_epoch"`
		Leader          int32   `json:"leader"`
		LeaderEpoch     int32   `json:"leader_epoch"`
		ISR             []int32 `json:"isr"`
	}
	configNode struct {
		Version int               `json:"version"`
		Config  map[string]string `json:"config"`
	}
	aclNode struct {
		Version int        `json:"version"`
		ACLs    []aclEntry `json:"acls"`
	}
	aclEntry struct {
		Principal  string `json:"principal"`
		Permission string `json:"permissionType"`
		Operation  string `json:"operation"`
		Host       string `json:"host"`
	}
	producerNode struct {
		Version int   `json:"version"`
		Broker  int32 `json:"broker"`
		First   int64 `json:"block_start,string"`
		Last    int64 `json:"block_end,string"`
	}
	migrationNode struct {
		Offset kafka.Offset `json:"kraft_metadata_offset"`
	}
)

// decode leaves v as it is if the node is missing or has no data.
func (z *zooKeeper) decode(path string, v any) {
	if data := z.tree()[path].Data; len(data) > 0 {
		z.c.check.must(json.Unmarshal(data, v))
	}
}

func (z *zooKeeper) encode(v any) []byte {
	data, err := json.Marshal(v)
	z.c.check.must(err)
	return data
}

func (z *zooKeeper) encodeTopic(id kafka.TopicID, partitions []state) []byte {
	node := topicNode{3, id.String(), map[int][]int32{}, map[int][]int32{}, map[int][]int32{}}
	for n, s := range partitions {
		node.Replicas[n] = s.replicas
		if len(s.adding) > 0 {
			node.Adding[n] = s.adding
		}
		if len(s.removing) > 0 {
			node.Removing[n] = s.removing
		}
	}
	return z.encode(node)
}

func (z *zooKeeper) nextProducerID() int64 {
	block := producerNode{Last: -1}
	z.decode(producerPath, &block)
	return block.Last + 1
}

// parse replaces z.topics with a list that has the current nodes of one topic.
func (z *zooKeeper) parse(name string) {
	z.topics = slices.DeleteFunc(slices.Clone(z.topics), func(t *topic) bool { return t.name == name })
	if !z.has(topicsDir + name) {
		return
	}
	var node topicNode
	z.decode(topicsDir+name, &node)
	id, err := kafka.ParseUUID(node.ID)
	z.c.check.must(err)
	t := &topic{name: name, id: id, marked: z.has(deletionsDir + name)}
	for n := range len(node.Replicas) {
		s := state{TopicPartition: kafka.TopicPartition{Topic: name, Partition: int32(n)}, id: id,
			replicas: node.Replicas[n], adding: node.Adding[n], removing: node.Removing[n]}
		stored := stateNode{Leader: -1}
		z.decode(s.path(), &stored)
		s.leader, s.leaderEpoch, s.isr, s.controllerEpoch = stored.Leader, stored.LeaderEpoch, stored.ISR, stored.ControllerEpoch
		s.partitionEpoch = z.tree()[s.path()].Version
		t.partitions = append(t.partitions, s)
	}
	z.topics = append(z.topics, t)
	slices.SortFunc(z.topics, func(a, b *topic) int { return cmp.Compare(a.name, b.name) })
}

func topicsOf(image *metadata.Image) (out []*topic) {
	for from := range image.Topics() {
		t := &topic{name: from.Name, id: from.ID}
		for n, p := range from.Partitions() {
			t.partitions = append(t.partitions, state{TopicPartition: kafka.TopicPartition{Topic: t.name, Partition: n}, id: t.id,
				replicas: kafka.Int32s(p.Replicas), adding: kafka.Int32s(p.Adding), removing: kafka.Int32s(p.Removing), isr: kafka.Int32s(p.ISR),
				leader: int32(p.Leader), leaderEpoch: int32(p.LeaderEpoch), partitionEpoch: int32(p.PartitionEpoch)})
		}
		out = append(out, t)
	}
	return out
}

func named(topics []*topic, name string) *topic {
	if i := slices.IndexFunc(topics, func(t *topic) bool { return t.name == name }); i >= 0 {
		return topics[i]
	}
	return nil
}

// stateOf returns nil if the partition doesn't exist.
func stateOf(topics []*topic, id kafka.TopicID, n int32) *state {
	for _, t := range topics {
		if t.id == id && int(n) < len(t.partitions) {
			return &t.partitions[n]
		}
	}
	return nil
}

// fact names one value in the metadata. subject is a path below /config or /kafka-acl, such as
// topics/a, users/alice or Topic/a.
type fact struct{ subject, key string }

type facts map[fact]string

const (
	exists    = "exists"
	scramKey  = "SCRAM-SHA-256"
	producers = "producer ids" // a subject
)

func (f facts) addTopics(topics []*topic) {
	for _, t := range topics {
		subject := "topics/" + t.name
		f[fact{subject, exists}], f[fact{subject, "id"}] = "yes", t.id.String()
		if t.marked {
			f[fact{subject, "marked for deletion"}] = "yes"
		}
		for _, s := range t.partitions {
			f[fact{subject, strconv.Itoa(int(s.Partition))}] = s.describe()
		}
	}
}

func (z *zooKeeper) facts() facts {
	f := facts{{producers, "next"}: fmt.Sprint(z.nextProducerID())}
	f.addTopics(z.topics)
	for path := range z.tree() { // in any order
		if subject, ok := strings.CutPrefix(path, aclDir); ok {
			var node aclNode
			z.decode(path, &node)
			for _, a := range node.ACLs {
				f[fact{subject, a.Principal}] = a.Permission + " " + a.Operation + " " + a.Host
			}
		}
		subject, ok := strings.CutPrefix(path, configDir)
		// A broker writes the config before the topic, so one without a topic means nothing.
		if !ok || strings.HasPrefix(subject, "changes") || (strings.HasPrefix(subject, "topics/") && f[fact{subject, exists}] == "") {
			continue
		}
		var node configNode
		z.decode(path, &node)
		for key, value := range node.Config { // in any order
			f[fact{subject, key}] = value
		}
	}
	return f
}

var quotaDirs = map[string]string{"user": "users", "client-id": "clients", "ip": "ips"}

func factsOf(image *metadata.Image) facts {
	f := facts{{producers, "next"}: fmt.Sprint(max(image.NextProducerID(), 0))}
	f.addTopics(topicsOf(image))
	for c := range image.Configs() {
		subject := "topics/" + c.Resource.Name
		if c.Resource.Type == metadata.ResourceBroker {
			subject = "brokers/" + cmp.Or(c.Resource.Name, "<default>")
		}
		for _, e := range c.Entries {
			f[fact{subject, e.Name}] = e.Value
		}
	}
	for q := range image.ClientQuotas() {
		var path []string
		for _, e := range slices.Backward(q.Entity) { // the user first
			path = append(path, quotaDirs[e.Type], *e.Name)
		}
		for _, v := range q.Values {
			f[fact{strings.Join(path, "/"), v.Key}] = fmt.Sprint(int64(v.Value))
		}
	}
	for s := range image.Scrams() {
		f[fact{"users/" + s.User, scramKey}] = scramText(s.Salt, s.StoredKey, s.ServerKey, s.Iterations)
	}
	for a := range image.ACLs() {
		f[fact{"Topic/" + a.ResourceName, a.Principal}] = map[[2]int8]string{{3, 3}: "Allow Read "}[[2]int8{a.Permission, a.Operation}] + a.Host
	}
	return f
}

func scramText(salt, storedKey, serverKey []byte, iterations int32) string {
	b64 := base64.StdEncoding.EncodeToString
	return fmt.Sprintf("salt=%s,stored_key=%s,server_key=%s,iterations=%d", b64(salt), b64(storedKey), b64(serverKey), iterations)
}
