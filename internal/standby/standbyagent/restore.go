package standbyagent

// This file is a broker's part in a restore from a backup. Package standby has the steps.

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/partition/replica"
	"github.com/highwater/highwater/internal/standby"
)

// syncLimit is how long a broker waits for another to sync its logs. The sync goes on after that,
// so a later attempt has less to do.
const syncLimit = 30 * time.Second

func (a *Agent) answerRestore(listener string, kind standby.Kind, q *standby.RestoreQuery) *standby.Answer {
	k := a.snapshot()
	out := &standby.Answer{ClusterID: a.o.Cluster, State: k.state}
	var err error
	switch {
	case q.TargetClusterID != "" && q.TargetClusterID != a.o.Cluster:
		err = fmt.Errorf("this broker belongs to cluster %s, not to %s", a.o.Cluster, q.TargetClusterID)
	case kind == standby.RestoreState:
		err = a.checkCurrent(&k)
		out.Restore.Empty, out.Restore.HoldsDeletions = standby.CheckEmpty(k.image) == nil, standby.HoldsDeletions(k.image)
		out.Brokers = slices.DeleteFunc(brokersOn(k.image, listener), func(b describe.Broker) bool { return k.image.Broker(b.ID).Fenced })
	case kind == standby.RestoreLogin:
		out.Restore.Sender = q.Sender
	case kind == standby.RestoreSurvey:
		out.Restore.Survey, err = a.survey(&k)
	case kind == standby.RestoreStep && q.Order != nil:
		err = a.restoreStep(&k, q, out)
	case k.state.Role != pair.Restoring || k.state.Restore.PointID != q.PointID:
		err = errors.New("the cluster is not being restored to this point")
	case kind == standby.RestoreEnds:
		out.Restore.Replicas = a.ledLogs()
	case kind == standby.RestoreAppend:
		err = a.appendAll(&k, q.Appends)
	case kind == standby.RestoreLag:
		out.Restore.Waiting = a.followerLag()
	case kind == standby.RestoreSync:
		out.Restore.Replicas, err = a.syncLogs()
	default:
		err = fmt.Errorf("this release doesn't know the query %q", kind)
	}
	if err != nil {
		return standby.Failed(err)
	}
	return out
}

func (a *Agent) restoreCommand(c *standby.Command) (standby.Outcome, error) {
	out, err := a.send(&standby.Command{Restore: c})
	// Every controller that knows the command sets Sender. Its check only guards against a nil
	// pointer from the network.
	if errors.Is(err, extension.ErrUnsupported) || (err == nil && out.Sender == nil) {
		err = fmt.Errorf("the active controller %w", standby.ErrCannotRestore)
	}
	return out, err
}

// checkCurrent returns an error unless this broker has the active controller's state.
func (a *Agent) checkCurrent(k *known) error {
	out, err := a.restoreCommand(&standby.Command{})
	if err == nil && out.State.Version != k.state.Version {
		err = errors.New("the broker doesn't have the newest metadata yet")
	}
	return err
}

func (a *Agent) restoreStep(k *known, q *standby.RestoreQuery, out *standby.Answer) error {
	if err := a.checkCurrent(k); err != nil {
		return err
	}
	v := &standby.RestoreView{View: a.view(k), Operator: q.Sender, SyncedLogs: map[kafka.BrokerID][]standby.ReplicaLog{}}
	err := a.askAll(k, standby.RestoreSurvey, slow, func(_ kafka.BrokerID, x *standby.RestoreAnswer) { v.Surveys = append(v.Surveys, x.Survey) })
	if err == nil && q.Order.Verb == standby.FinishRestore && k.state.Role == pair.Restoring {
		err = a.askAll(k, standby.RestoreSync, syncLimit, func(id kafka.BrokerID, x *standby.RestoreAnswer) { v.SyncedLogs[id] = x.Replicas })
	}
	if err != nil {
		return err
	}
	d := standby.DecideRestore(v, q.Order)
	out.Plan, out.Restore.Waiting = &d.Plan, d.Waiting
	if d.Command != nil {
		_, err = a.restoreCommand(d.Command)
	}
	return err
}

// askAll calls take with the answer of each unfenced broker. It fails unless all answer.
func (a *Agent) askAll(k *known, kind standby.Kind, limit time.Duration, take func(kafka.BrokerID, *standby.RestoreAnswer)) error {
	ids := unfenced(k.image)
	if !slices.Contains(ids, a.o.ID) {
		return errors.New("the broker is fenced")
	}
	answers, errs := make([]*standby.Answer, len(ids)), make([]error, len(ids))
	a.o.Network.Each(len(ids), func(i int) { answers[i], errs[i] = a.askBroker(k, ids[i], kind, limit) })
	if err := cmp.Or(errs...); err != nil {
		return err
	}
	for i, id := range ids {
		take(id, &answers[i].Restore)
	}
	return nil
}

func (a *Agent) askBroker(k *known, id kafka.BrokerID, kind standby.Kind, limit time.Duration) (*standby.Answer, error) {
	q := standby.Query{Kind: kind, Restore: standby.RestoreQuery{TargetClusterID: a.o.Cluster, PointID: k.state.Restore.PointID}}
	if id == a.o.ID { // an only broker may be unable to log in to itself
		answer := a.answerRestore("", kind, &q.Restore)
		if answer.Error != "" {
			return nil, answer.Code.Err(answer.Error)
		}
		return answer, nil
	}
	answer, err := standby.ForRestore(calls.Standby.Answer(a.o.Network.Broker(id, calls.Standby.Request(q), limit)))
	if err != nil {
		return nil, fmt.Errorf("broker %d: %w", id, err)
	}
	return answer, nil
}

// survey asks other nodes for this broker's logins, because only they know the principals.
func (a *Agent) survey(k *known) (standby.Survey, error) {
	s := standby.SurveyOf(a.o.ID, k.image, a.o.Static)
	if !s.HasAuthorizer() {
		return s, nil
	}
	out, err := a.restoreCommand(&standby.Command{})
	if err != nil {
		return s, err
	}
	s.Logins = append(s.Logins, *out.Sender)
	if others := slices.DeleteFunc(unfenced(k.image), func(id kafka.BrokerID) bool { return id == a.o.ID }); len(others) > 0 {
		answer, err := a.askBroker(k, others[0], standby.RestoreLogin, slow)
		if err != nil {
			return s, err
		}
		s.Logins[0].Host = answer.Restore.Sender.Host // the controller doesn't say
		s.Logins = append(s.Logins, answer.Restore.Sender)
	}
	return s, nil
}

// ledLogs describes the logs that this broker leads.
func (a *Agent) ledLogs() (logs []standby.ReplicaLog) {
	all, _ := a.o.Replicas().Standings()
	for _, s := range all {
		if !s.Resigned {
			extent := standby.Extent{TopicIDPartition: idOf(s.Replica), LogStartOffset: s.LogStart, EndOffset: s.Offset}
			logs = append(logs, standby.ReplicaLog{Extent: extent, LeaderEpoch: s.LeaderEpoch, LastEpoch: s.LastEpoch, FullyCommitted: s.FullyCommitted})
		}
	}
	return logs
}

// followerLag returns "" if all followers in the ISRs have what this broker has as their leader.
func (a *Agent) followerLag() string {
	all, _ := a.o.Replicas().Standings()
	for _, s := range all {
		if !s.ISRCaughtUp && !s.Resigned {
			return fmt.Sprintf("the followers of %v are behind", s.Partition())
		}
	}
	return ""
}

// appendAll stops at the first error. The sender then asks for the ends again.
func (a *Agent) appendAll(k *known, encoded []byte) error {
	for len(encoded) > 0 {
		next, rest, err := standby.NextAppend(encoded)
		if err != nil {
			return err
		}
		if err := a.appendRestored(&next); err != nil {
			return fmt.Errorf("append to %s: %w", standby.Name(k.image, next.TopicIDPartition), err)
		}
		encoded = rest
	}
	return nil
}

// appendRestored only changes a log that ends where the sender expects. A log may have gaps, so the
// batches' offsets wouldn't show that it has lost its end.
func (a *Agent) appendRestored(q *standby.Append) error {
	r, err := a.o.Replicas().LookupID(q.TopicID, q.Partition)
	if err != nil {
		return err
	}
	leader := replica.Copy{Replica: r}
	at, leads := leader.Next()
	switch {
	case !leads:
		return errors.New("its leader has changed")
	case len(r.Log().Damage()) > 0:
		return errors.New("it has damaged records; if no other replica repairs them, stop this broker, and remove the partition's directory")
	case at.Offset != q.EndOffset:
		return fmt.Errorf("its log ends at %d, not at %d", at.Offset, q.EndOffset)
	case q.Admits(at.LogStart, at.Offset):
		return leader.TakeAll(a.o.Now(), at, replica.Fetched{Records: q.Batches, LogStart: q.LogStartOffset})
	case len(q.Batches) > 0:
		return fmt.Errorf("its log starts at %d, not at %d", at.LogStart, q.LogStartOffset)
	}
	return leader.StartAt(a.o.Now(), at, q.LogStartOffset)
}

// renewResigned asks for the leader epochs that this broker needs after replica.Copy.StartAt.
func (a *Agent) renewResigned(k *known) {
	c := &standby.Command{State: &k.state}
	all, _ := a.o.Replicas().Standings()
	for _, s := range all {
		if s.Resigned {
			c.Resigned = append(c.Resigned, standby.Report{Fork: pair.Fork{TopicIDPartition: idOf(s.Replica)}, LeaderEpoch: s.LeaderEpoch})
		}
	}
	if c.Resigned != nil {
		_, _ = a.restoreCommand(c) // the next round tries again, and the tool names the partitions
	}
}

// syncLogs describes what all of this broker's replicas would have after a power failure.
func (a *Agent) syncLogs() ([]standby.ReplicaLog, error) {
	led := map[kafka.TopicIDPartition]standby.ReplicaLog{}
	for _, l := range a.ledLogs() {
		led[l.TopicIDPartition] = l
	}
	replicas := slices.DeleteFunc(a.o.Replicas().All(), func(r *replica.Replica) bool { return r.Log() == nil || r.Log().Err() != nil })
	slices.SortFunc(replicas, func(a, b *replica.Replica) int { return cmp.Compare(a.Log().Path(), b.Log().Path()) })
	logs, errs := make([]standby.ReplicaLog, len(replicas)), make([]error, len(replicas))
	a.forEachLog(len(replicas), func(i int) {
		id, log := idOf(replicas[i]), replicas[i].Log()
		l := led[id]
		extent := standby.Extent{TopicIDPartition: id, LogStartOffset: log.LogStartOffset(), EndOffset: log.EndOffset()}
		l.FullyCommitted = l.FullyCommitted && l.Extent == extent
		l.Extent, l.Damaged = extent, len(log.Damage()) > 0
		logs[i], errs[i] = l, log.Flush(l.EndOffset)
	})
	written := map[*storage.Dir]bool{}
	for _, r := range replicas {
		if dir := r.Log().Dir(); !written[dir] {
			written[dir] = true
			c := dir.Checkpoints()
			errs = append(errs, c.WriteRecoveryPoints(), c.WriteStartOffsets(), c.WriteHighWatermarks())
		}
	}
	return logs, cmp.Or(errs...)
}
