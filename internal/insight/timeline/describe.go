package timeline

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/schema"
)

// Describer turns the records of one batch into events.
type Describer struct {
	Time   time.Time
	Origin Origin
	Events []Event

	author    Author                // of the current record
	growing   map[kafka.TopicID]int // the index of the event that counts a topic's new partitions
	elections map[Action]int        // the index of the event that counts these elections
}

// Add describes a record. image is the state before it. A record that contradicts the image is
// ignored, because its replay reports that.
func (d *Describer) Add(image *metadata.Image, record schema.Record, author Author) {
	if _, idle := record.(*schema.NoOpRecord); idle {
		return
	}
	if d.growing == nil || author != d.author {
		d.author, d.growing, d.elections = author, map[kafka.TopicID]int{}, map[Action]int{}
	}
	switch r := record.(type) {
	case *schema.TopicRecord:
		action := CreateTopic
		if undelete.Has(image, r.TopicID) || author.API == kmsg.AlterPartitionAssignments.Name() {
			action = UndeleteTopic
		}
		d.growing[r.TopicID] = len(d.Events)
		d.emit(topicEvent(action, r.Name, r.TopicID, None, "0"))
	case *schema.RemoveTopicRecord:
		if t := image.TopicByID(r.TopicID); t != nil {
			d.emit(topicEvent(DeleteTopic, t.Name, t.ID, number(t.Len()), None))
		}
	case *schema.PartitionRecord:
		d.addPartition(image.TopicByID(r.TopicID), r)
	case *schema.PartitionChangeRecord:
		d.changePartition(image.TopicByID(r.TopicID), r)
	case *schema.ConfigRecord:
		d.alterConfig(image, r)
	case *schema.FeatureLevelRecord:
		was, is := featureLevel(r.Name, image.FeatureLevel(r.Name)), featureLevel(r.Name, r.FeatureLevel)
		if was != is {
			d.emit(Event{Action: AlterFeature, Kind: Feature, Name: r.Name, Old: was, New: is})
		}
	default:
		d.addSecurity(image, record)
		d.addNode(image, record)
	}
}

func (d *Describer) emit(e Event) {
	e.Time, e.Origin, e.Author = d.Time, d.Origin, d.author
	d.Events = append(d.Events, e)
}

func topicEvent(a Action, name string, id kafka.TopicID, was, is string) Event {
	return Event{Action: a, Kind: Topic, Name: name, Key: "partitions", Old: was, New: is, Detail: "id " + id.String()}
}

func (d *Describer) addPartition(t *metadata.Topic, r *schema.PartitionRecord) {
	if t == nil || t.Has(r.PartitionID) {
		return
	}
	i, ok := d.growing[t.ID]
	if !ok {
		i = len(d.Events)
		d.growing[t.ID] = i
		d.emit(topicEvent(AddPartitions, t.Name, t.ID, number(t.Len()), ""))
	}
	e := &d.Events[i]
	if !ok || t.Len() == 0 {
		e.Detail += ", replicas"
	}
	if len(e.Detail) <= maxText {
		e.Detail += " " + brokerList(r.Replicas)
	}
	e.New = number(t.Len() + 1)
}

func (d *Describer) changePartition(t *metadata.Topic, r *schema.PartitionChangeRecord) {
	if t == nil {
		return
	}
	was, ok := t.Partition(r.PartitionID)
	if !ok {
		return
	}
	is, err := was.Changed(r)
	if err != nil {
		return
	}
	if action, from, to := reassignment(&was, &is); action != "" {
		d.emit(OfPartition(action, t.Name, r.PartitionID, brokerList(from), brokerList(to)))
	}
	if is.Leader == was.Leader {
		return
	}
	action := election(&was, &is)
	i, ok := d.elections[action]
	if !ok {
		i = len(d.Events)
		d.elections[action] = i
		d.emit(Event{Action: action})
	}
	d.Events[i].add(1, Partition{t.Name, r.PartitionID, NodeName(was.Leader), NodeName(is.Leader)})
}

// reassignment returns no action if the partition's replicas and their target stay the same.
func reassignment(was, is *metadata.Partition) (action Action, from, to []kafka.BrokerID) {
	original, oldTarget := without(was.Replicas, was.Adding), without(was.Replicas, was.Removing)
	target, ended := without(is.Replicas, is.Removing), was.Reassigning() && !is.Reassigning()
	switch {
	case ended && slices.Equal(target, oldTarget):
		return FinishReassignment, nil, target // the metadata no longer has the original order
	case ended && slices.Equal(target, original):
		return CancelReassignment, oldTarget, target
	case !slices.Equal(target, oldTarget):
		return Reassign, oldTarget, target
	}
	return "", nil, nil
}

func election(was, is *metadata.Partition) Action {
	wasComplete := was.InISR(is.Leader) || slices.Contains(was.ELR, is.Leader)
	switch {
	case is.Leader == kafka.NoBroker:
		return LoseLeader
	case !wasComplete && is.Recovery == metadata.Recovering:
		return ElectUnclean
	}
	return ElectLeader
}

func (d *Describer) alterConfig(image *metadata.Image, r *schema.ConfigRecord) {
	resource := metadata.Resource{Type: metadata.ResourceType(r.ResourceType), Name: r.ResourceName}
	kind, key := configKey(resource, r.Name)
	isNote := resource.Type == metadata.ResourceBroker && strings.HasPrefix(resource.Name, "-") // no client can write one
	isOwnState := isNote || (key == nil && strings.HasPrefix(r.Name, "highwater.") && !strings.HasSuffix(d.author.API, "AlterConfigs"))
	was, wasSet := image.ConfigValue(resource, r.Name)
	is, isSet := *cmp.Or(r.Value, new("")), r.Value != nil
	if isOwnState || (was == is && wasSet == isSet) {
		return
	}
	show := func(value string, set bool) string {
		switch {
		case !set:
			return None
		case key == nil || key.Type == config.Password:
			return Hidden
		}
		return config.HideURLSecrets(value)
	}
	d.emit(Event{Action: AlterConfig, Kind: kind, Name: r.ResourceName, Key: r.Name, Old: show(was, wasSet), New: show(is, isSet)})
}

// configKey returns a nil key if it is unknown. Its value is then a secret, as in Kafka.
func configKey(r metadata.Resource, name string) (Kind, *config.Key) {
	switch r.Type {
	case metadata.ResourceTopic:
		return Topic, config.TopicTable.Lookup(name)
	case metadata.ResourceGroup:
		return Group, config.GroupTable.Lookup(name)
	case metadata.ResourceClientMetrics:
		return ClientMetrics, config.ClientMetricsTable.Lookup(name)
	}
	if rest, ok := strings.CutPrefix(name, "listener.name."); ok {
		_, name, _ = strings.Cut(rest, ".")
	}
	key := cmp.Or(config.BrokerTable.Lookup(name), config.BrokerQuotaTable.Lookup(name))
	if r.Name == "" {
		return Cluster, key
	}
	return Broker, key
}

func featureLevel(name string, level int16) string {
	if v := metadata.Version(level); name == metadata.MetadataVersionFeature && v.Known() {
		return v.String()
	}
	return number(level)
}

// addNode describes the records about brokers and controllers.
func (d *Describer) addNode(image *metadata.Image, record schema.Record) {
	emit := func(a Action, kind Kind, id int32, detail string) {
		d.emit(Event{Action: a, Kind: kind, Name: number(id), Detail: detail})
	}
	switch r := record.(type) {
	case *schema.RegisterBrokerRecord:
		detail := fmt.Appendf(nil, "epoch %d, incarnation %v, rack %s", r.BrokerEpoch, r.IncarnationID, *cmp.Or(r.Rack, new(None)))
		for _, e := range r.EndPoints {
			detail = fmt.Appendf(detail, ", %s://%s:%d", e.Name, e.Host, e.Port)
		}
		emit(Register, Broker, r.BrokerID, string(detail))
	case *schema.RegisterControllerRecord:
		detail := fmt.Appendf(nil, "incarnation %v", r.IncarnationID)
		for _, e := range r.EndPoints {
			detail = fmt.Appendf(detail, ", %s://%s:%d", e.Name, e.Host, e.Port)
		}
		emit(Register, Controller, r.ControllerID, string(detail))
	case *schema.UnregisterBrokerRecord:
		emit(Unregister, Broker, r.BrokerID, "")
	case *schema.UnregisterControllerRecord:
		emit(Unregister, Controller, r.ControllerID, "")
	case *schema.FenceBrokerRecord:
		emit(Fence, Broker, r.ID, "")
	case *schema.UnfenceBrokerRecord:
		emit(Unfence, Broker, r.ID, "")
	case *schema.BrokerRegistrationChangeRecord:
		b := image.Broker(kafka.BrokerID(r.BrokerID))
		switch {
		case b == nil:
			return
		case r.Fenced > 0 && !b.Fenced:
			emit(Fence, Broker, r.BrokerID, "")
		case r.Fenced < 0 && b.Fenced:
			emit(Unfence, Broker, r.BrokerID, "")
		case r.InControlledShutdown > 0 && !b.ShuttingDown:
			emit(ShutDown, Broker, r.BrokerID, "")
		}
		if len(r.LogDirs) > 0 && !slices.Equal(r.LogDirs, b.LogDirs) {
			d.emit(Event{Action: AlterLogDirs, Kind: Broker, Name: number(r.BrokerID), Old: fmt.Sprint(b.LogDirs), New: fmt.Sprint(r.LogDirs)})
		}
	}
}

// NodeName returns a node's id as a value of an event.
func NodeName(id kafka.BrokerID) string {
	if id == kafka.NoBroker {
		return None
	}
	return number(id)
}

func number[N ~int | ~int16 | ~int32](n N) string { return strconv.Itoa(int(n)) }

func brokerList[N ~int32](ids []N) string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = number(id)
	}
	return strings.Join(names, ",")
}

func without(ids, others []kafka.BrokerID) []kafka.BrokerID {
	if len(others) == 0 {
		return ids
	}
	return slices.DeleteFunc(slices.Clone(ids), func(id kafka.BrokerID) bool { return slices.Contains(others, id) })
}
