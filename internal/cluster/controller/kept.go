package controller

// This file protects topics from deletion, and maintains the entries of package undelete.

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/insight/timeline"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/schema"
)

func keptNote(text string, t undelete.Topic, args ...any) Notice {
	return Notice{text, append([]any{"topic", t.Name, "topicId", t.ID.String()}, args...)}
}

func appendConfigs(records []Record, configs ...*schema.ConfigRecord) []Record {
	for _, r := range configs {
		records = append(records, Record{r, 0})
	}
	return records
}

// maxKeptPartitions leaves space for the configs and the entry in the batch that restores a topic.
const maxKeptPartitions = MaxRecords - 200

// deletions collects what one request deletes.
type deletions struct {
	Result
	c          *Controller
	x          *Context
	keep       time.Duration
	entries    []string // of highwater.protected.topics
	protection undelete.Protection
	invalid    error // of the patterns; Kafka's controller stores any
}

func newDeletions(c *Controller, x *Context) *deletions {
	s := safeguard.Of(c.Image())
	d := &deletions{c: c, x: x, keep: s.KeepDeleted, entries: s.ProtectedTopics}
	d.protection, d.invalid = undelete.NewProtection(s.ProtectedTopics)
	return d
}

// add deletes a topic, unless it is protected or the client's quota is used up.
func (d *deletions) add(t *metadata.Topic) error {
	if d.invalid != nil {
		return kerr.PolicyViolation.With("Topic '%s' may be protected. Correct %s: %v", t.Name, safeguard.ProtectedTopicsKey, d.invalid)
	}
	if pattern := d.protection.Match(t.Name); pattern != "" {
		d.Notices = append(d.Notices, Notice{"refused to delete protected topic", []any{"topic", t.Name, "pattern", pattern, "principal", d.x.Principal}})
		return kerr.PolicyViolation.With("Topic '%s' is protected: it matches '%s' in the cluster's %s. Change that config to delete it.", t.Name, pattern, safeguard.ProtectedTopicsKey)
	}
	if release := undelete.Release(t.Name); kafka.IsInternalTopic(t.Name) && !slices.Contains(d.entries, release) {
		d.Notices = append(d.Notices, Notice{"refused to delete protected topic", []any{"topic", t.Name, "principal", d.x.Principal}})
		return kerr.PolicyViolation.With("Topic '%s' is protected: it has the state of all groups or transactions, and can't be undeleted. To delete it, first add '%s' to the cluster's %s.",
			t.Name, release, safeguard.ProtectedTopicsKey)
	}
	img := d.c.Image()
	if err := safeguard.CheckCatalog(img, t.Name); err != nil {
		return err
	}
	// The coordinators must be able to create their topics again.
	keeps := d.keep > 0 && !kafka.IsInternalTopic(t.Name) && !img.ZkMigration().Running()
	if keeps && t.Len() > maxKeptPartitions {
		return kerr.PolicyViolation.With("Topic '%s' has more than %d partitions, so it could not be undeleted. To delete it, remove %s for a moment.",
			t.Name, maxKeptPartitions, safeguard.KeepDeletedKey)
	}
	if err := d.x.admit(t.Len()); err != nil {
		return err
	}
	if earlier, ok := undelete.Get(img, t.ID); ok {
		d.Records = appendConfigs(d.Records, earlier.Erase(img)...)
	}
	if keeps {
		k, layout := undelete.Of(img, t, d.x.Now.UnixMilli())
		k.Retention, k.Unmixed = d.keep.Milliseconds(), safeguard.Ignoring(img) == nil
		d.Records = appendConfigs(d.Records, k.Write(layout)...)
		d.Notices = append(d.Notices, keptNote("keeping deleted topic for highwater undelete", k, "until", d.x.Now.Add(d.keep).UTC(), "principal", d.x.Principal))
	}
	d.Records = append(d.Records, d.c.version(&schema.RemoveTopicRecord{TopicID: t.ID}))
	return nil
}

// checkProtection checks only new patterns, so that any can be removed.
func checkProtection(ch configChange, before string) error {
	if ch.name != safeguard.ProtectedTopicsKey {
		return nil
	} else if ch.value != nil && len(*ch.value) > maxConfigValue {
		return errConfigTooLong
	}
	old := safeguard.Parse(ch.name, &before).List
	for _, pattern := range safeguard.Parse(ch.name, ch.value).List {
		if err := undelete.CheckPattern(pattern); err != nil && !slices.Contains(old, pattern) {
			return kerr.InvalidConfig.With("%s: %v", ch.name, err)
		}
	}
	return nil
}

// keeper restores and erases kept topics.
type keeper struct {
	c   *Controller
	due time.Time // of the next call of expire; zero while there is no entry
}

// takeName returns the records that go with giving a name to the topic id. From then on, that topic
// gets the transaction markers for the name.
func (k *keeper) takeName(name string, id kafka.TopicID) (records []Record) {
	for _, t := range undelete.Named(k.c.Image(), name) {
		if t.ID != id && !t.Untracked {
			t.Untracked = true
			records = appendConfigs(records, t.Record())
		}
	}
	return records
}

// stopTracking returns the records that go with becoming a standby. From then on, the coordinators
// of the other cluster end the transactions, and save no outcomes here.
func (k *keeper) stopTracking() (records []Record) {
	for entry := range undelete.All(k.c.Image()) {
		if !entry.Untracked {
			entry.Untracked = true
			records = appendConfigs(records, entry.Record())
		}
	}
	return records
}

// entry returns the entry of a deletion that has been neither undone nor made final.
func (k *keeper) entry(d undelete.Deletion) (undelete.Topic, bool) {
	t, ok := undelete.Get(k.c.Image(), d.ID)
	return t, ok && t.Epoch == d.Epoch && !t.Restoring
}

// handle handles the calls that carry a message of package undelete.
func (k *keeper) handle(x *Context, req kmsg.Request) (Result, bool) {
	var res Result
	resp, ok := calls.Undelete.Serve(req, calls.Listener{}, func(command undelete.Command, reply calls.Reply[calls.Done]) kmsg.Response {
		var err error
		res, err = k.undelete(x, command)
		return reply(calls.Done{}, err)
	})
	if !ok {
		resp, ok = calls.KeptOutcome.Serve(req, calls.Listener{}, func(e undelete.Ending, reply calls.Reply[calls.Code]) kmsg.Response {
			var err error
			e.Time = x.Now.UnixMilli()
			res.Records, err = k.saveOutcome(e)
			return reply(calls.Code{}, err)
		})
	}
	res.Response = resp
	return res, ok
}

// saveOutcome refuses a coordinator whose metadata is outdated. It tries again, and then finds the
// leaders of a restored topic.
func (k *keeper) saveOutcome(e undelete.Ending) (records []Record, _ error) {
	for _, d := range e.Topics {
		t, ok := k.entry(d)
		if !ok {
			return nil, kerr.LeaderNotAvailable
		}
		if r := t.Ended(k.c.Image(), e.Outcome); r != nil {
			records = appendConfigs(records, r)
		}
	}
	return records, nil
}

func (k *keeper) undelete(x *Context, command undelete.Command) (Result, error) {
	img := k.c.Image()
	t, ok := k.entry(command.Deletion)
	switch live := img.TopicByID(command.ID); {
	case live != nil && !command.Purge && live.Name == command.Name, live == nil && command.Purge && !undelete.Has(img, command.ID):
		return Result{}, nil // a repetition
	case live != nil:
		return Result{}, kerr.TopicAlreadyExists.With("The topic has been restored as '%s'.", live.Name)
	case !ok:
		return Result{}, kerr.InvalidRequest.With("This deletion of the topic is no longer kept.")
	case command.Purge:
		return Result{
			Records: appendConfigs(nil, t.Erase(img)...), Notices: []Notice{keptNote("purging deleted topic", t, "principal", x.Principal)},
			Changes: []timeline.Event{{Action: timeline.PurgeTopic, Kind: timeline.Topic, Name: t.Name, Detail: "id " + t.ID.String()}},
		}, nil
	}
	return k.restore(x, t, command.Name, command.Sources)
}

// restore creates a kept topic again, in one batch with its configs.
func (k *keeper) restore(x *Context, t undelete.Topic, name string, sources []undelete.Source) (Result, error) {
	img := k.c.Image()
	layout, ok := t.Layout(img)
	if !ok || len(sources) != len(layout.Partitions) {
		return Result{}, kerr.InvalidRequest.With("The plan doesn't fit the partitions of the topic.")
	} else if kafka.IsInternalTopic(name) || name == kafka.ClusterMetadataTopic {
		return Result{}, kerr.InvalidRequest.With("'%s' is the name of an internal topic.", name)
	} else if err := k.c.names.checkNew(img, name); err != nil {
		return Result{}, err
	}
	records := append(k.takeName(name, t.ID), k.c.version(&schema.TopicRecord{Name: name, TopicID: t.ID}))
	res := metadata.Resource{Type: metadata.ResourceTopic, Name: name}
	for _, e := range layout.Configs {
		if err := k.c.pairing.checkTier(res, configChange{e.Name, &e.Value}); err != nil {
			return Result{}, err
		}
		records = append(records, configRecord(res, e.Name, &e.Value))
	}
	if layout.Tiered() && !k.c.opt.tiering() {
		return Result{}, kerr.InvalidConfig.With("The topic is tiered. First set remote.log.storage.system.enable=true on all nodes again.")
	}
	incomplete := 0
	for i, p := range layout.Partitions {
		s := sources[i]
		if !s.Possible(t, p) {
			return Result{}, kerr.InvalidRequest.With("The plan doesn't fit partition %d.", i)
		}
		mayBeSource := s.Missing || slices.Contains(p.Replicas, s.Broker)
		if !k.c.active(s.Broker) || !mayBeSource {
			return Result{}, kerr.InvalidReplicaAssignment.With("Broker %d can't lead partition %d now. Repeat the command.", s.Broker, i)
		}
		// In a pair, the other cluster may have any epoch of an earlier term. The term's first one
		// would make the partition look new to the standby.
		epoch := max(t.Epoch, s.LastEpoch+1, k.c.pairing.state().FirstLeaderEpoch+1)
		records = append(records, k.partitionRecord(t.ID, int32(i), p, s, epoch))
		if !s.Complete {
			incomplete++
		}
	}
	t.Untracked = t.Untracked || name != t.Name || k.mayLackOutcomes(x.Now, t)
	t.Restoring, layout.Sources = true, sources
	records = appendConfigs(records, t.Write(layout)...)
	note := keptNote("restoring deleted topic", t, "as", name, "partitions", len(sources), "incomplete", incomplete, "principal", x.Principal)
	return Result{Records: records, Atomic: true, Notices: []Notice{note}}, nil
}

// partitionRecord creates a kept partition again, with only its source in sync.
func (k *keeper) partitionRecord(id kafka.TopicID, n int32, p undelete.Partition, s undelete.Source, epoch kafka.LeaderEpoch) Record {
	replicas := withoutAll(p.Replicas, p.Adding) // this cancels a reassignment
	if !slices.Contains(replicas, s.Broker) {
		replicas = append(replicas, s.Broker)
	}
	record := k.c.partitionRecord(id, n, replicas, []kafka.BrokerID{s.Broker})
	r := record.Message.(*schema.PartitionRecord)
	r.LeaderEpoch, r.PartitionEpoch, r.LeaderRecoveryState = int32(epoch), int32(epoch), int8(metadata.Recovering)
	return record
}

// mayLackOutcomes reports whether a transaction without an outcome can't be taken to be alive.
// Time alone proves nothing: its coordinator may have been down with a commit under way.
func (k *keeper) mayLackOutcomes(now time.Time, t undelete.Topic) bool {
	allTimedOut := k.c.opt.Config != nil && now.Sub(time.UnixMilli(t.Deleted)) > k.c.opt.Config.TransactionMaxTimeout()
	mayHaveEndedUnnoted := !t.Unmixed && allTimedOut
	return mayHaveEndedUnnoted || safeguard.Ignoring(k.c.Image()) != nil
}

// keptInterval is how often the entries are checked while there are any. The value is a guess.
const keptInterval = 5 * time.Second

// watch starts these checks if there is an entry.
func (k *keeper) watch(now time.Time) {
	if k.due.IsZero() && undelete.Any(k.c.Image()) {
		k.due = now.Add(keptInterval)
	}
}

// noticeNodes makes the check due at once if a node saves no outcomes. That node may be gone before
// the next regular check.
func (k *keeper) noticeNodes(now time.Time) {
	if img := k.c.Image(); undelete.Any(img) && safeguard.Ignoring(img) != nil {
		k.due = now
	}
}

// expire erases the entries whose time is up, and those of finished restorations.
func (k *keeper) expire(now time.Time) (res Result) {
	k.due = time.Time{}
	k.watch(now)
	img := k.c.Image()
	wanted, mixed := safeguard.Of(img).KeepDeleted, safeguard.Ignoring(img) != nil
	text, set := img.ConfigValue(clusterDefaults, safeguard.KeepDeletedKey)
	_, invalid := config.BrokerTable.Lookup(safeguard.KeepDeletedKey).Parse(text)
	unreadable := set && invalid != nil // Kafka stores any value, and it may mean longer
	for t := range undelete.All(img) {
		// A lower value is for later deletions. Only a purge erases a topic before its time.
		keep := max(wanted, duration.Millis(t.Retention))
		switch {
		case t.Restoring && !recovers(img.TopicByID(t.ID)):
		case t.Restoring:
			continue
		case !unreadable && now.Sub(time.UnixMilli(t.Deleted)) >= keep && !HoldsDeletions(img) && now.UnixMilli()-t.Deleted >= t.AtLeast:
			res.Notices = append(res.Notices, keptNote("erasing deleted topic, because its time is up", t, "retention", keep))
		default:
			before := t
			t.Retention, t.Unmixed = keep.Milliseconds(), t.Unmixed && !mixed
			if t != before {
				res.Records = appendConfigs(res.Records, t.Record())
			}
			continue
		}
		res.Records = appendConfigs(res.Records, t.Erase(img)...)
	}
	return res
}

// recovers reports whether a leader of a topic has yet to report. t may be nil.
func recovers(t *metadata.Topic) bool {
	if t != nil {
		for _, p := range t.Partitions() {
			if p.Recovery == metadata.Recovering {
				return true
			}
		}
	}
	return false
}
