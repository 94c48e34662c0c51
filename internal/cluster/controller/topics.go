package controller

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/positions"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/metadata/topicrules"
	"github.com/highwater/highwater/internal/schema"
)

// maxPartitionsPerRequest is Kafka's limit on the number of partitions that one request may create.
const maxPartitionsPerRequest = 10000

// CreateTopics handles API 19, versions 2 to 7. An invalid topic does not prevent the others from
// being created.
func (c *Controller) CreateTopics(x Context, req *kmsg.CreateTopicsRequest) Result {
	resp := req.ResponseKind().(*kmsg.CreateTopicsResponse)
	var total int64
	for i := range req.Topics {
		switch t := &req.Topics[i]; {
		case len(t.ReplicaAssignment) > 0:
			total += int64(len(t.ReplicaAssignment))
		case t.NumPartitions == -1:
			total += int64(c.opt.NumPartitions)
		case t.NumPartitions > 0:
			total += int64(t.NumPartitions)
		}
	}
	if total > maxPartitionsPerRequest {
		return Result{Response: schema.ErrorResponse(req, kerr.PolicyViolation.With("Excessively large number of partitions per request."))}
	}
	var records []Record
	seen := make(map[string]int)
	for i := range req.Topics {
		seen[req.Topics[i].Topic]++
	}
	reported := make(map[string]bool)
	var place *placer
	rules := c.rulesFor(&x, extension.CreatesRestored, &req.UnknownTags)
	for i := range req.Topics {
		t := &req.Topics[i]
		out := kmsg.NewCreateTopicsResponseTopic()
		out.Topic, out.Configs = t.Topic, []kmsg.CreateTopicsResponseTopicConfig{}
		var err error
		switch {
		case seen[t.Topic] > 1:
			if reported[t.Topic] {
				continue
			}
			reported[t.Topic] = true
			err = kerr.InvalidRequest.With("Duplicate topic name.")
		case t.Topic == kafka.ClusterMetadataTopic:
			err = kerr.InvalidRequest.With("Creation of internal topic %s is prohibited.", t.Topic)
		case !x.authorized(t.Topic):
			err = kerr.TopicAuthorizationFailed.With("Authorization failed.")
		default:
			if place == nil && len(t.ReplicaAssignment) == 0 {
				place = newPlacer(c.opt.Rand, c.usableBrokers())
			}
			var add []Record
			if add, err = c.createTopic(&x, rules, t, &out, place, c.randomID); err == nil {
				records = append(records, add...)
			}
			place = nil // Kafka uses a new placer for each topic
		}
		if err != nil {
			setError(&out.ErrorCode, &out.ErrorMessage, err)
			if err == error(kerr.UnknownTopicOrPartition) {
				out.ErrorMessage = nil // like Kafka
			}
		}
		resp.Topics = append(resp.Topics, out)
	}
	return together(req, records, resp, req.ValidateOnly)
}

// together returns a Result with atomically written records. It writes nothing if there are too
// many or if the request is validate-only.
func together(req kmsg.Request, records []Record, resp kmsg.Response, validateOnly bool) Result {
	if len(records) > MaxRecords {
		return Result{Response: schema.ErrorResponse(req, ErrTooLarge)}
	}
	if validateOnly {
		records = nil
	}
	return atomic(records, resp)
}

// ErrTooLarge is the error for operations whose records exceed one batch, either by number
// (MaxRecords) or by size.
var ErrTooLarge = kerr.PolicyViolation.With("Unable to perform excessively large batch operation.")

func (c *Controller) createTopic(x *Context, rules topicrules.Rules, t *kmsg.CreateTopicsRequestTopic, out *kmsg.CreateTopicsResponseTopic, place *placer, newID func() kafka.TopicID) ([]Record, error) {
	if err := c.names.checkNew(c.Image(), t.Topic); err != nil {
		return nil, err
	}
	configs, configRecords, err := c.creationConfigs(t)
	if err != nil {
		return nil, err
	}
	id := newID()
	records := append([]Record{c.version(&schema.TopicRecord{Name: t.Topic, TopicID: id})}, configRecords...)
	records = append(records, c.keeper.takeName(t.Topic, id)...)
	n := len(records)
	if len(t.ReplicaAssignment) > 0 {
		records, err = c.assignedPartitions(records, id, t)
	} else {
		records, err = c.placedPartitions(records, id, t, place)
	}
	if err != nil {
		return nil, err
	}
	partitions, factor := len(records)-n, len(records[n].Message.(*schema.PartitionRecord).Replicas)
	err = c.checkNewTopic(rules, t.Topic, configs, partitions, factor)
	if err == nil && !kafka.IsInternalTopic(t.Topic) { // all clients depend on the internal topics
		err = x.admit(partitions)
	}
	if err != nil {
		return nil, err
	}
	out.TopicID = id
	if !x.describable(t.Topic) {
		out.ConfigErrorCode = kerr.TopicAuthorizationFailed.Code
		return records, nil
	}
	out.NumPartitions, out.ReplicationFactor = int32(partitions), int16(factor)
	if c.topicDefaults == nil {
		c.topicDefaults = c.layers().ResolveAll()
	}
	out.Configs = make([]kmsg.CreateTopicsResponseTopicConfig, 0, len(c.topicDefaults))
	for _, e := range c.topicDefaults {
		if e.Name == minISRKey && c.minISRIn(c.Image(), t.Topic) == kafka.DefaultMinISR {
			e.SetDefault(kafka.DefaultMinISR.Of(int(out.ReplicationFactor), 0, 0))
		}
		o := kmsg.NewCreateTopicsResponseTopicConfig()
		o.Name, o.Value, o.ReadOnly, o.Source, o.IsSensitive = e.Name, e.Value, false, int8(e.Source), e.Sensitive
		if v, ok := configs[e.Name]; ok {
			o.Value, o.Source = new(v), int8(config.SourceTopic)
		}
		out.Configs = append(out.Configs, o)
	}
	return records, nil
}

// creationConfigs checks the configs of a new topic.
func (c *Controller) creationConfigs(t *kmsg.CreateTopicsRequestTopic) (map[string]string, []Record, error) {
	configs := make(map[string]string, len(t.Configs))
	var names, null []string
	for _, e := range t.Configs {
		if e.Value == nil {
			null = append(null, e.Name)
			continue
		}
		if _, ok := configs[e.Name]; !ok {
			names = append(names, e.Name)
		}
		configs[e.Name] = *e.Value
	}
	if null != nil {
		return nil, nil, kerr.InvalidConfig.With("Null value not supported for topic configs: %s", strings.Join(null, ","))
	}
	if len(configs) == 0 {
		return configs, nil, nil
	}
	res := metadata.Resource{Type: metadata.ResourceTopic, Name: t.Topic}
	var records []Record
	for _, n := range names {
		if len(configs[n]) > maxConfigValue {
			return nil, nil, errConfigTooLong
		}
		if err := c.pairing.checkTier(res, configChange{n, new(configs[n])}); err != nil {
			return nil, nil, err
		}
		records = append(records, configRecord(res, n, new(configs[n])))
	}
	return configs, records, c.validateConfigs(res, configs, nil)
}

func (c *Controller) assignedPartitions(records []Record, id kafka.TopicID, t *kmsg.CreateTopicsRequestTopic) ([]Record, error) {
	switch {
	case t.ReplicationFactor != -1:
		return nil, kerr.InvalidRequest.With("A manual partition assignment was specified, but replication factor was not set to -1.")
	case t.NumPartitions != -1:
		return nil, kerr.InvalidRequest.With("A manual partition assignment was specified, but numPartitions was not set to -1.")
	}
	factor := -1
	made := make([]Record, len(t.ReplicaAssignment))
	hole := false
	given := make(map[int32]bool)
	for _, a := range t.ReplicaAssignment {
		if given[a.Partition] {
			return nil, kerr.InvalidReplicaAssignment.With("Found multiple manual partition assignments for partition %d", a.Partition)
		}
		given[a.Partition] = true
		replicas := brokerIDs(a.Replicas)
		if err := c.checkAssignment(replicas, factor); err != nil {
			return nil, err
		}
		factor = len(replicas)
		isr := c.activeOf(replicas)
		if len(isr) == 0 {
			return nil, kerr.InvalidReplicaAssignment.With("All brokers specified in the manual partition assignment for partition %d are fenced or in controlled shutdown.", a.Partition)
		}
		if a.Partition < 0 || int(a.Partition) >= len(made) {
			hole = true
			continue
		}
		made[a.Partition] = c.partitionRecord(id, a.Partition, replicas, isr)
	}
	if hole {
		return nil, kerr.InvalidReplicaAssignment.With("partitions should be a consecutive 0-based integer sequence")
	}
	return append(records, made...), nil
}

// checkAssignment checks the replicas that a client chose for a partition. factor is the
// replication factor of the other partitions, or -1 if it is not known yet.
func (c *Controller) checkAssignment(replicas []kafka.BrokerID, factor int) error {
	if len(replicas) == 0 {
		return kerr.InvalidReplicaAssignment.With("The manual partition assignment includes an empty replica list.")
	}
	sorted := slices.Sorted(slices.Values(replicas))
	for i, id := range sorted {
		b := c.registration(id)
		switch {
		case b == nil:
			return kerr.InvalidReplicaAssignment.With("The manual partition assignment includes broker %d, but no such broker is registered.", id)
		case allCordoned(b.LogDirs, b.CordonedDirs):
			return kerr.InvalidReplicaAssignment.With("The manual partition assignment includes broker %d, but all its log directories are cordoned.", id)
		case i > 0 && sorted[i-1] == id:
			return kerr.InvalidReplicaAssignment.With("The manual partition assignment includes the broker %d more than once.", id)
		}
	}
	if factor >= 0 && len(sorted) != factor {
		return kerr.InvalidReplicaAssignment.With("The manual partition assignment includes a partition with %d replica(s), but this is not consistent with previous partitions, which have %d replica(s).", len(sorted), factor)
	}
	return nil
}

func (c *Controller) placedPartitions(records []Record, id kafka.TopicID, t *kmsg.CreateTopicsRequestTopic, place *placer) ([]Record, error) {
	switch {
	case t.ReplicationFactor < -1 || t.ReplicationFactor == 0:
		return nil, kerr.InvalidReplicationFactor.With("Replication factor must be larger than 0, or -1 to use the default value.")
	case t.NumPartitions < -1 || t.NumPartitions == 0:
		return nil, kerr.InvalidPartitions.With("Number of partitions was set to an invalid non-positive value.")
	}
	n, factor := t.NumPartitions, t.ReplicationFactor
	if n == -1 {
		n = c.opt.NumPartitions
	}
	if factor == -1 {
		factor = c.opt.DefaultReplicationFactor
	}
	if factor == 0 {
		factor = int16(safeguard.DefaultFactor(c.Image()))
		if place.total < int(factor) {
			place = newPlacer(c.opt.Rand, c.withStopping(c.usableBrokers()))
		}
	}
	return c.place(records, id, 0, int(n), int(factor), place)
}

// place appends the records for n new partitions, numbered from start.
func (c *Controller) place(records []Record, id kafka.TopicID, start int32, n, factor int, place *placer) ([]Record, error) {
	if err := place.check(factor); err != nil {
		return nil, kerr.InvalidReplicationFactor.With("Unable to replicate the partition %d time(s): %s", factor, *kerr.Message(err))
	}
	for i := range n {
		replicas := place.place(factor)
		isr := c.activeOf(replicas)
		if len(isr) == 0 {
			return nil, kerr.InvalidReplicationFactor.With("Unable to replicate the partition %d time(s): All brokers are currently fenced or in controlled shutdown.", factor)
		}
		records = append(records, c.partitionRecord(id, start+int32(i), replicas, isr))
	}
	return records, nil
}

// DeleteTopics handles API 20, versions 1 to 6. A request identifies each topic by name or by ID.
func (c *Controller) DeleteTopics(x Context, req *kmsg.DeleteTopicsRequest) Result {
	resp := req.ResponseKind().(*kmsg.DeleteTopicsResponse)
	if !c.opt.DeleteTopicEnable {
		err := error(kerr.TopicDeletionDisabled)
		if req.Version < 3 {
			err = kerr.InvalidRequest.With("This version does not support topic deletion.")
		}
		return Result{Response: schema.ErrorResponse(req, err)}
	}
	var asked []kmsg.DeleteTopicsRequestTopic
	for _, name := range req.TopicNames {
		asked = append(asked, kmsg.DeleteTopicsRequestTopic{Topic: &name})
	}
	asked = append(asked, req.Topics...)
	lookup, deleted := newDeletionLookup(c.Image(), &x, asked, resp), newDeletions(c, &x)
	for _, a := range asked {
		if t := lookup.find(a.Topic, a.TopicID); t != nil {
			lookup.answer(new(t.Name), t.ID, deleted.add(t))
		}
	}
	if len(deleted.Records) > MaxRecords {
		return Result{Response: schema.ErrorResponse(req, ErrTooLarge)}
	}
	deleted.Atomic, deleted.Response = true, resp
	return deleted.Result
}

// deletionLookup finds the topics that a DeleteTopics request may delete, and refuses the others.
type deletionLookup struct {
	image *metadata.Image
	x     *Context
	resp  *kmsg.DeleteTopicsResponse
	// How often the request has each name and id. A duplicate is refused once, and is then -1.
	names map[string]int
	ids   map[kafka.TopicID]int
}

func newDeletionLookup(image *metadata.Image, x *Context, asked []kmsg.DeleteTopicsRequestTopic, resp *kmsg.DeleteTopicsResponse) *deletionLookup {
	l := &deletionLookup{image: image, x: x, resp: resp, names: map[string]int{}, ids: map[kafka.TopicID]int{}}
	for _, a := range asked {
		switch id := kafka.TopicID(a.TopicID); {
		case a.Topic != nil && id.IsZero():
			l.names[*a.Topic]++
		case a.Topic == nil && !id.IsZero():
			l.ids[id]++
		}
	}
	return l
}

// find returns nil if the topic must not be deleted.
func (l *deletionLookup) find(name *string, id kafka.TopicID) *metadata.Topic {
	switch {
	case name == nil && id.IsZero():
		l.answer(nil, id, kerr.InvalidRequest.With("Neither topic name nor id were specified."))
	case name == nil:
		return l.byID(id)
	case id.IsZero():
		return l.byName(*name)
	default:
		l.answer(name, id, kerr.InvalidRequest.With("You may not specify both topic name and topic id."))
	}
	return nil
}

func (l *deletionLookup) byName(name string) *metadata.Topic {
	var noID kafka.TopicID
	switch t := l.image.Topic(name); {
	case l.names[name] < 0:
	case l.names[name] > 1:
		l.names[name] = -1
		l.answer(&name, noID, kerr.InvalidRequest.With("Duplicate topic name."))
	case !l.x.describable(name):
		l.answer(&name, noID, kerr.TopicAuthorizationFailed)
	case t == nil:
		l.answer(&name, noID, kerr.UnknownTopicOrPartition)
	case !l.x.authorized(name):
		l.answer(&name, noID, kerr.TopicAuthorizationFailed)
	case l.ids[t.ID] != 0:
		l.answer(&name, t.ID, kerr.InvalidRequest.With("The provided topic name maps to an ID that was already supplied."))
	default:
		return t
	}
	return nil
}

func (l *deletionLookup) byID(id kafka.TopicID) *metadata.Topic {
	switch t := l.image.TopicByID(id); {
	case l.ids[id] < 0:
	case l.ids[id] > 1:
		l.ids[id] = -1
		l.answer(nil, id, kerr.InvalidRequest.With("Duplicate topic id."))
	case t == nil:
		l.answer(nil, id, kerr.UnknownTopicID)
	case !l.x.authorized(t.Name) && !l.x.describable(t.Name):
		l.answer(nil, id, kerr.TopicAuthorizationFailed)
	case !l.x.authorized(t.Name):
		l.answer(new(t.Name), id, kerr.TopicAuthorizationFailed)
	case l.names[t.Name] == 1:
		// The request also identifies this topic by name, and the error is returned there. Like
		// Kafka, delete neither.
	default:
		return t
	}
	return nil
}

func (l *deletionLookup) answer(name *string, id kafka.TopicID, err error) {
	out := kmsg.NewDeleteTopicsResponseTopic()
	out.Topic, out.TopicID = name, id
	setError(&out.ErrorCode, &out.ErrorMessage, err)
	l.resp.Topics = append(l.resp.Topics, out)
}

// CreatePartitions handles API 37, versions 0 to 3.
func (c *Controller) CreatePartitions(x Context, req *kmsg.CreatePartitionsRequest) Result {
	resp := req.ResponseKind().(*kmsg.CreatePartitionsResponse)
	seen := make(map[string]int)
	var total int64
	for i := range req.Topics {
		t := &req.Topics[i]
		seen[t.Topic]++
		if m := c.Image().Topic(t.Topic); m != nil {
			total += max(0, int64(t.Count)-int64(m.Len()))
		}
	}
	if total > maxPartitionsPerRequest {
		return Result{Response: schema.ErrorResponse(req, kerr.PolicyViolation.With("Excessively large number of additional partitions per request."))}
	}
	var records []Record
	reported := make(map[string]bool)
	facts, rules := positions.NewWriter(c.Image(), x.Now), c.topicRules()
	for i := range req.Topics {
		t := &req.Topics[i]
		out := kmsg.NewCreatePartitionsResponseTopic()
		out.Topic = t.Topic
		var err error
		switch {
		case seen[t.Topic] > 1:
			if reported[t.Topic] {
				continue
			}
			reported[t.Topic] = true
			err = kerr.InvalidRequest.With("Duplicate topic name.")
		case !x.authorized(t.Topic):
			err = kerr.TopicAuthorizationFailed
		default:
			var add []Record
			if add, err = c.createPartitions(&x, rules, t); err == nil {
				records = append(records, add...)
				m := c.Image().Topic(t.Topic)
				facts.Addition(m.ID, int32(m.Len()))
			}
		}
		if err != nil {
			setError(&out.ErrorCode, &out.ErrorMessage, err)
			if err == error(kerr.UnknownTopicOrPartition) || err == error(kerr.TopicAuthorizationFailed) {
				out.ErrorMessage = nil // like Kafka
			}
		}
		resp.Topics = append(resp.Topics, out)
	}
	res := together(req, records, resp, req.ValidateOnly)
	if res.Records != nil { // the facts don't count against the limit of a request
		res.Records = append(res.Records, configRecords(facts.Records())...)
		res.Atomic = len(res.Records) <= MaxRecords
	}
	return res
}

func (c *Controller) createPartitions(x *Context, rules topicrules.Rules, t *kmsg.CreatePartitionsRequestTopic) ([]Record, error) {
	m := c.Image().Topic(t.Topic)
	if m == nil {
		return nil, kerr.UnknownTopicOrPartition
	}
	start := m.Len()
	switch {
	case int(t.Count) == start:
		return nil, kerr.InvalidPartitions.With("Topic already has %d partition(s).", start)
	case int(t.Count) < start:
		return nil, kerr.InvalidPartitions.With("The topic %s currently has %d partition(s); %d would not be an increase.", t.Topic, start, t.Count)
	case kafka.IsInternalTopic(t.Topic):
		// Kafka accepts this, and loses the state at the next restart.
		return nil, kerr.InvalidPartitions.With("The internal topic %s must keep its %d partition(s). "+
			"With another number, groups and transactions would no longer find their state.", t.Topic, start)
	case t.Topic == kafka.RemoteLogMetadata:
		return nil, kerr.InvalidPartitions.With("The topic %s must keep its %d partition(s). "+
			"With another number, brokers would no longer find their remote segments.", t.Topic, start)
	}
	n := int(t.Count) - start
	if t.Assignment != nil && len(t.Assignment) != n {
		return nil, kerr.InvalidReplicaAssignment.With("Attempted to add %d additional partition(s), but only %d assignment(s) were specified.", n, len(t.Assignment))
	}
	p, ok := m.Partition(0)
	if !ok {
		return nil, kerr.UnknownServerError.With("Invalid state: topic %s appears to have no partitions.", t.Topic)
	}
	factor := len(p.Replicas)
	if err := c.checkNewLayout(rules, m, int(t.Count), factor, factor); err != nil {
		return nil, err
	}
	if err := x.admit(n); err != nil {
		return nil, err
	}
	var records []Record
	if t.Assignment == nil {
		place := newPlacer(c.opt.Rand, c.usableBrokers())
		if err := place.check(factor); err != nil {
			return nil, err
		}
		return c.place(nil, m.ID, int32(start), n, factor, place)
	}
	for i, a := range t.Assignment {
		replicas := brokerIDs(a.Replicas)
		if err := c.checkAssignment(replicas, factor); err != nil {
			return nil, err
		}
		isr := c.activeOf(replicas)
		if len(isr) == 0 {
			return nil, kerr.InvalidReplicaAssignment.With("All brokers specified in the manual partition assignment for partition %d are fenced or in controlled shutdown.", start+i)
		}
		records = append(records, c.partitionRecord(m.ID, int32(start+i), replicas, isr))
	}
	return records, nil
}
