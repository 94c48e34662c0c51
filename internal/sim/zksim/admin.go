package zksim

import (
	"crypto/hmac"
	"crypto/sha256"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// admin changes the metadata through random brokers, one change at a time. A broker forwards the
// change if it follows the quorum, and otherwise writes it to ZooKeeper.
type admin struct {
	process
	paused bool
	// The current change is over at this time, or when it is acknowledged.
	busyUntil time.Time
}

var (
	lastingTopics = []string{"a", "b"}
	passingTopics = []string{"x", "y"}
	settings      = []fact{
		{"topics/a", "retention.ms"}, {"topics/b", "retention.ms"}, {"brokers/<default>", "log.retention.ms"},
		{"users/alice", "producer_byte_rate"}, {"users/alice", scramKey}, {"users/bob/clients/app", "consumer_byte_rate"},
		{"clients/app", "producer_byte_rate"}, {"ips/192.0.2.1", "connection_creation_rate"},
		{"Topic/a", "User:alice"}, {"Topic/a", "User:bob"}, {"Topic/b", "User:bob"},
	}
)

func (a *admin) begin(c *Cluster) {
	a.c = c
	for _, name := range lastingTopics {
		c.check.must(c.zk.commit(nil, append(c.zk.put(configDir+"topics/"+name, c.zk.encode(configNode{1, map[string]string{}})),
			c.zk.put(topicsDir+name, c.zk.encodeTopic(c.uuid(), a.place(2)))...)...))
	}
	a.every(pick(c.rand, 100*time.Millisecond, 300*time.Millisecond, time.Second), a.change)
}

// place returns new partitions with one to three replicas each.
func (a *admin) place(partitions int) (out []state) {
	for n := pick(a.c.rand, 1, 2, 2, 3, 3); len(out) < partitions; {
		out = append(out, state{replicas: a.choose(n)})
	}
	return out
}

func (a *admin) choose(n int) (ids []int32) {
	for _, i := range a.c.rand.Perm(len(a.c.brokers))[:n] {
		ids = append(ids, int32(i+1))
	}
	return ids
}

func (a *admin) idle() bool { return !a.c.w.Now.Before(a.busyUntil) }

func (a *admin) change() {
	c := a.c
	b := pick(c.rand, c.brokers...)
	if a.paused || !a.idle() || !b.reachable() || len(b.leaders) == 0 || (!b.followsKRaft && !c.zk.up()) {
		return
	}
	topics := c.topics()
	t := named(topics, pick(c.rand, slices.Concat(lastingTopics, passingTopics)...))
	switch n := c.rand.IntN(12); {
	case n < 4:
		a.set(b, pick(c.rand, settings...))
	case n < 6:
		a.allocate(b)
	case !b.followsKRaft && c.broker(b.follows).controller == nil, !b.followsKRaft && !c.broker(b.follows).reachable():
		// Only ZooKeeper's controller accepts the other changes.
	case n < 10:
		if name := pick(c.rand, passingTopics...); named(topics, name) == nil {
			a.createTopic(b, name)
		} else {
			a.deleteTopic(b, named(topics, name))
		}
	case t == nil:
	case n < 11 && len(t.partitions) < 3:
		a.addPartition(b, t)
	default:
		a.reassign(b, pick(c.rand, t.partitions...))
	}
}

// forward sends a change to the quorum. done is called if code finds no error in the response.
func forward[R kmsg.Response](a *admin, b *broker, req kmsg.Request, code func(R) int16, done func(R)) {
	req.SetVersion(req.MaxVersion())
	a.busyUntil = a.c.w.Now.Add(requestTimeout + time.Second)
	a.c.ask(b.process, req, func(resp kmsg.Response) {
		a.busyUntil = time.Time{}
		if resp, ok := resp.(R); ok && code(resp) == 0 {
			a.c.Stats["changes in the log"]++
			done(resp)
		}
	})
}

func (a *admin) createTopic(b *broker, name string) {
	c, z, partitions := a.c, a.c.zk, a.place(1+a.c.rand.IntN(2))
	subject := "topics/" + name
	if b.followsKRaft {
		t := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
		for n, s := range partitions {
			t.ReplicaAssignment = append(t.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(n), Replicas: s.replicas})
		}
		change := c.check.attempt(fact{subject, exists}, "yes")
		forward(a, b, &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{t}},
			func(r *kmsg.CreateTopicsResponse) int16 { return r.Topics[0].ErrorCode }, func(*kmsg.CreateTopicsResponse) { c.check.inLog(change) })
		return
	}
	if z.claimed() || z.has(topicsDir+name) || z.has(deletionsDir+name) {
		return
	}
	// The config comes first, and only its write fails after a claim.
	c.check.must(z.commit(nil, z.put(configDir+subject, z.encode(configNode{1, map[string]string{}}))...))
	pause := c.latency()
	a.busyUntil = c.w.Now.Add(pause + 1)
	b.after(pause, func() {
		if z.up() && !z.has(topicsDir+name) {
			c.check.inZooKeeper(fact{subject, exists}, "yes")
			c.check.must(z.commit(nil, z.put(topicsDir+name, z.encodeTopic(c.uuid(), partitions))...))
		}
	})
}

func (a *admin) deleteTopic(b *broker, t *topic) {
	c, f := a.c, fact{"topics/" + t.name, exists}
	if b.followsKRaft {
		c.check.doomed[t.id] = true
		change := c.check.attempt(f, "")
		forward(a, b, &kmsg.DeleteTopicsRequest{Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: t.id}}},
			func(r *kmsg.DeleteTopicsResponse) int16 { return r.Topics[0].ErrorCode }, func(*kmsg.DeleteTopicsResponse) { c.check.inLog(change) })
	} else {
		t = named(c.zk.topics, t.name)
		if t != nil && !t.marked {
			c.check.doomed[t.id] = true
			c.check.inZooKeeper(f, "")
			c.check.must(c.zk.commit(nil, c.zk.put(deletionsDir+t.name, nil)...))
		}
	}
}

func (a *admin) addPartition(b *broker, t *topic) {
	c, replicas := a.c, a.choose(len(t.partitions[0].replicas))
	if b.followsKRaft {
		forward(a, b, &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: t.name, Count: int32(len(t.partitions) + 1),
			Assignment: []kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: replicas}}}}},
			func(r *kmsg.CreatePartitionsResponse) int16 { return r.Topics[0].ErrorCode }, func(*kmsg.CreatePartitionsResponse) { c.Stats["partitions added in the log"]++ })
	} else {
		t = named(c.zk.topics, t.name)
		if t != nil && !t.marked && len(c.broker(b.follows).controller.plan) == 0 {
			c.check.direct("topics/" + t.name)
			c.check.must(c.zk.commit(nil, c.zk.put(topicsDir+t.name, c.zk.encodeTopic(t.id, append(slices.Clone(t.partitions), state{replicas: replicas})))...))
		}
	}
}

func (a *admin) reassign(b *broker, s state) {
	target := a.choose(len(s.replicas))
	switch {
	case s.moving():
	case b.followsKRaft:
		req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
		req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: s.Topic,
			Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Partition: s.Partition, Replicas: target}}}}
		forward(a, b, req, func(r *kmsg.AlterPartitionAssignmentsResponse) int16 { return r.ErrorCode },
			func(*kmsg.AlterPartitionAssignmentsResponse) { a.c.Stats["reassignments in the log"]++ })
	default:
		askZkController(b, func(k *zkController, _ func(bool)) { k.reassign(s.Topic, s.Partition, target) }, func(bool, bool) {})
	}
}

func (a *admin) allocate(b *broker) {
	if !b.followsKRaft {
		askZkController(b, func(k *zkController, _ func(bool)) { k.allocate(b.id) }, func(bool, bool) {})
		return
	}
	forward(a, b, &kmsg.AllocateProducerIDsRequest{BrokerID: b.id, BrokerEpoch: b.kraftEpoch},
		func(r *kmsg.AllocateProducerIDsResponse) int16 { return r.ErrorCode },
		func(r *kmsg.AllocateProducerIDsResponse) { a.c.check.allocated(r.ProducerIDStart) })
}

// set changes or removes a config, a quota, a user or an ACL.
func (a *admin) set(b *broker, f fact) {
	c, number := a.c, 1000+a.c.rand.IntN(1e6)
	value, isACL := strconv.Itoa(number), strings.HasPrefix(f.subject, "Topic/")
	switch {
	case c.chance(0.4):
		value = ""
	case isACL:
		value = "Allow Read *"
	case f.key == scramKey:
		stored := sha256.Sum256(scramKeyFor("Client Key"))
		value = scramText([]byte(value), stored[:], scramKeyFor("Server Key"), 4096)
	}
	switch {
	case b.followsKRaft:
		change := c.check.attempt(f, value)
		forward(a, b, requestFor(f, number, value == ""), codeOf, func(kmsg.Response) { c.check.inLog(change) })
	case isACL: // Kafka's authorizer doesn't look at /controller
		var node aclNode
		c.zk.decode(aclDir+f.subject, &node)
		node.ACLs = slices.DeleteFunc(node.ACLs, func(e aclEntry) bool { return e.Principal == f.key })
		node.Version = 1
		if value != "" {
			node.ACLs = append(node.ACLs, aclEntry{f.key, "Allow", "Read", "*"})
		}
		ops := c.zk.put(aclDir+f.subject, c.zk.encode(node))
		if len(node.ACLs) == 0 {
			ops = c.zk.remove(aclDir + f.subject)
		}
		c.check.inZooKeeper(f, value)
		c.check.must(c.zk.commit(nil, ops...))
	case !c.zk.claimed():
		node := configNode{1, map[string]string{}}
		c.zk.decode(configDir+f.subject, &node)
		node.Config[f.key] = value
		if value == "" {
			delete(node.Config, f.key)
		}
		c.check.inZooKeeper(f, value)
		c.check.must(c.zk.commit(nil, c.zk.put(configDir+f.subject, c.zk.encode(node))...))
	}
}

var saltedPassword = make([]byte, sha256.Size)

func scramKeyFor(purpose string) []byte {
	h := hmac.New(sha256.New, saltedPassword)
	h.Write([]byte(purpose))
	return h.Sum(nil)
}

func requestFor(f fact, number int, remove bool) kmsg.Request {
	path, text := strings.Split(f.subject, "/"), strconv.Itoa(number)
	switch name := path[1]; {
	case path[0] == "Topic" && remove:
		return &kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{{ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: &name,
			ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Principal: &f.key, Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny}}}
	case path[0] == "Topic":
		return &kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{{ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: name,
			ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Principal: f.key, Host: "*", Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAllow}}}
	case f.key == scramKey && remove:
		return &kmsg.AlterUserSCRAMCredentialsRequest{Deletions: []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: name, Mechanism: 1}}}
	case f.key == scramKey:
		return &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{
			Name: name, Mechanism: 1, Iterations: 4096, Salt: []byte(text), SaltedPassword: saltedPassword}}}
	case path[0] == "topics" || path[0] == "brokers":
		r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: f.key, Value: &text}}}
		if path[0] == "brokers" {
			r.ResourceType, r.ResourceName = kmsg.ConfigResourceTypeBroker, ""
		}
		if remove {
			r.Configs[0].Op = kmsg.IncrementalAlterConfigOpDelete
		}
		return &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{r}}
	}
	entry := kmsg.AlterClientQuotasRequestEntry{Ops: []kmsg.AlterClientQuotasRequestEntryOp{{Key: f.key, Value: float64(number), Remove: remove}}}
	for pair := range slices.Chunk(path, 2) {
		for entity, dir := range quotaDirs { // in any order
			if dir == pair[0] {
				entry.Entity = append(entry.Entity, kmsg.AlterClientQuotasRequestEntryEntity{Type: entity, Name: &pair[1]})
			}
		}
	}
	return &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{entry}}
}

func codeOf(resp kmsg.Response) int16 {
	switch r := resp.(type) {
	case *kmsg.DeleteACLsResponse:
		return r.Results[0].ErrorCode
	case *kmsg.CreateACLsResponse:
		return r.Results[0].ErrorCode
	case *kmsg.AlterUserSCRAMCredentialsResponse:
		return r.Results[0].ErrorCode
	case *kmsg.IncrementalAlterConfigsResponse:
		return r.Resources[0].ErrorCode
	}
	return resp.(*kmsg.AlterClientQuotasResponse).Entries[0].ErrorCode
}
