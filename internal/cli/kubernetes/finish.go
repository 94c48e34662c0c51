package kubernetes

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

// finisher brings the running cluster to the goal. Each step looks at the pods and the cluster, and
// makes at most one change.
type finisher struct {
	*command
	restarted []kafka.BrokerID               // the nodes that have not got their leaders back yet
	deleted   map[kafka.BrokerID]bool        // the nodes that this process has restarted
	chains    map[string][]*x509.Certificate // by a pod's name and UID
	began     string                         // the job's UID and the StatefulSets' generations at its first step
}

func (c *command) finish() error {
	f := &finisher{command: c, deleted: map[kafka.BrokerID]bool{}, chains: map[string][]*x509.Certificate{}}
	if err := c.retry(duration.Of(c.goal.TimeoutSeconds, time.Second), f.step); err != nil {
		return fmt.Errorf("%w. Repeat the upgrade to continue", err)
	}
	c.say("All nodes are up to date and in sync.")
	return nil
}

// member is the pod of a node.
type member struct {
	objectMeta
	id                       kafka.BrokerID
	outdated, running, ready bool
}

func (f *finisher) step() error {
	members, err := f.members()
	if err != nil {
		return err
	}
	if err := f.checkCertificates(members); err != nil {
		return err
	}
	// A node that doesn't run can't be harmed, and this upgrade may be its cure.
	for _, m := range members {
		if m.outdated && m.DeletionTimestamp == "" && (!m.running || f.goal.Restart == allAtOnce) {
			if err := f.restart(m); err != nil {
				return err
			}
			err = errProgress
		}
	}
	if err != nil {
		return err
	}
	wanted := f.nodes(f.goal.Nodes)
	for _, m := range members {
		if m.DeletionTimestamp != "" || !slices.Contains(wanted, m.id) {
			return fmt.Errorf("pod %s has not stopped yet", m.Name)
		}
	}
	if i := slices.IndexFunc(members, func(m member) bool { return m.outdated && !m.ready }); i >= 0 {
		return f.withCluster(f.goal.Nodes, func(v *view) error { return f.restartIfSafe(v, members[i]) })
	}
	for _, id := range wanted {
		if !slices.ContainsFunc(members, func(m member) bool { return m.id == id && m.ready }) {
			// A new pod can't become ready if the state has lost the cluster's id.
			return errors.Join(fmt.Errorf("pod %s is not ready; if it runs, its replicas may be catching up, and `highwater doctor` may know more", f.podOf(id)), f.restoreID(members))
		}
	}
	return f.withCluster(f.goal.Nodes, func(v *view) error { return f.stepCluster(v, members) })
}

// members returns the pods of the nodes, the highest id first.
func (f *finisher) members() (members []member, err error) {
	var current []string
	now := f.getenv("JOB_UID")
	for _, name := range f.sets() {
		set, err := f.statefulSet(name)
		if err != nil {
			return nil, err
		}
		now += fmt.Sprint(" ", set.Metadata.Generation)
		if set.Status.ObservedGeneration < set.Metadata.Generation {
			return nil, fmt.Errorf("the change of the StatefulSet %s has not been noticed yet", name)
		}
		current = append(current, set.Status.UpdateRevision)
	}
	resumed, err := f.checkGenerations(now)
	if err != nil {
		return nil, err
	}
	pods, err := f.pods()
	for _, p := range pods {
		id, ok := f.idOf(p.Metadata.Name)
		if !ok {
			continue
		}
		m := member{objectMeta: p.Metadata, id: id, outdated: !slices.Contains(current, p.Metadata.Labels["controller-revision-hash"])}
		for _, s := range p.Status.ContainerStatuses {
			if s.Name == "highwater" {
				m.running, m.ready = s.State.Running != nil, s.Ready
			}
		}
		// If its machine doesn't report, the pod may well run.
		m.running = m.running || p.Status.Phase == "Unknown"
		members = append(members, m)
		if resumed && !m.outdated {
			f.restarted = append(f.restarted, id) // the job's last pod may have ended before their elections
		}
	}
	slices.SortFunc(members, func(a, b member) int { return int(b.id - a.id) })
	return members, err
}

// checkGenerations refuses if a StatefulSet has changed. The job goes on when Helm gives up, but
// its goal doesn't apply to a later upgrade. The state has the generations too, for the pod that
// replaces this one after an eviction. That pod's first call returns true.
func (f *finisher) checkGenerations(now string) (resumed bool, err error) {
	if job := f.getenv("JOB_UID"); f.began == "" && job != "" {
		s, err := f.readState()
		resumed = strings.HasPrefix(s.Data[finishKey], job+" ")
		if resumed {
			f.began = s.Data[finishKey]
		} else if err == nil {
			err = f.changeState(s, map[string]any{finishKey: now})
		}
		if err != nil {
			return false, err
		}
	}
	f.began = cmp.Or(f.began, now)
	if f.began != now {
		return false, refuse("the StatefulSet %s has changed since this job began", strings.Join(f.sets(), " or "))
	}
	return resumed, nil
}

// restoreID records the id of a running cluster if the state has none.
func (f *finisher) restoreID(members []member) error {
	s, err := f.readState()
	if err != nil || s.Data[clusterIDKey] != "" || !slices.ContainsFunc(members, func(m member) bool { return m.ready }) {
		return err
	}
	return f.withCluster(f.goal.Nodes, func(v *view) error {
		id, err := v.conn.ID()
		if err != nil {
			return err
		}
		return f.recordID(id)
	})
}

// stepCluster is the part of a step in which all pods are ready. Growth comes before restarts,
// because it is what makes the restart of a former single node safe.
func (f *finisher) stepCluster(v *view, members []member) error {
	s, err := f.readState()
	if err != nil {
		return err
	}
	grownFrom, _ := strconv.Atoi(s.Data[nodesKey]) // 0 if it is unknown
	for _, step := range []func(*view) error{
		f.checkEmptied, f.addVoters, f.awaitSync, f.giveLeadersBack,
		func(v *view) error { return f.addReplicas(v, grownFrom) },
		func(v *view) error { return f.setMinISR(v, s) },
		func(v *view) error { return f.restartNext(v, members) },
		f.unregister,
	} {
		if err := step(v); err != nil {
			return err
		}
	}
	id, err := v.conn.ID()
	if err != nil {
		return err
	}
	return f.changeState(s, map[string]any{nodesKey: strconv.Itoa(f.goal.Nodes), clusterIDKey: id})
}

func (f *finisher) awaitSync(v *view) error {
	for _, id := range series(0, f.goal.Nodes) {
		if b, _ := v.Broker(id); !b.Live {
			return fmt.Errorf("broker %d is not in service", id)
		}
	}
	for _, voter := range v.Voters {
		if !voter.Live {
			return fmt.Errorf("voter %d has not caught up", voter.ID)
		}
	}
	for _, p := range v.Partitions {
		if len(v.InSync(p)) < len(p.Replicas) || p.Moving() {
			return fmt.Errorf("%s is not in sync; `highwater doctor` may know why", p.ID)
		}
	}
	return nil
}

func (f *finisher) giveLeadersBack(v *view) error {
	if len(f.restarted) == 0 {
		return nil
	}
	if err := f.sleep(f.Context, safety.LeadAfter); err != nil {
		return err
	}
	for _, id := range f.restarted {
		if err := v.conn.GiveLeadersBack(id); err != nil {
			return err
		}
		f.say("Node %d is back and in sync.", id)
	}
	f.restarted = nil
	return progress(f.sleep(f.Context, safety.RestartPause))
}

// restartNext leaves the active controller for last, so that there is only one election.
func (f *finisher) restartNext(v *view, members []member) error {
	outdated := slices.DeleteFunc(slices.Clone(members), func(m member) bool { return !m.outdated })
	if len(outdated) == 0 {
		return nil
	}
	if len(outdated) > 1 && int32(outdated[0].id) == v.quorum.LeaderID {
		outdated = outdated[1:]
	}
	return f.restartIfSafe(v, outdated[0])
}

// restartIfSafe asks the question of highwater safe stop. It accepts the harm that follows from the
// size of the cluster, because a single broker or voter could otherwise never be upgraded.
func (f *finisher) restartIfSafe(v *view, m member) error {
	c := *v.Cluster
	fragile := func(p safety.Partition) bool {
		others := slices.DeleteFunc(slices.Clone(p.Replicas), func(id kafka.BrokerID) bool { return id == m.id })
		return slices.Contains(p.Replicas, m.id) && (len(others) < p.Required() || !c.Racks.Met(p.Replicas, p.Adding, others))
	}
	if f.goal.Nodes == 1 || f.goal.Restart == evenIfUnreplicated {
		c.Partitions = slices.DeleteFunc(slices.Clone(c.Partitions), fragile)
	}
	verdict := safety.Stop(&c, m.id)
	verdict.Reasons = slices.DeleteFunc(verdict.Reasons, func(r safety.Reason) bool {
		return r.Kind == safety.Invalid || (r.Kind == safety.NoQuorum && f.Voters == 1) // Invalid: it has never joined
	})
	verdict.Safe = len(verdict.Reasons) == 0
	if err := objection("restart pod "+m.Name, verdict); err != nil && slices.ContainsFunc(c.Partitions, fragile) {
		return fmt.Errorf("%w; add replicas, or accept an interruption with upgrade.restart=%s", err, evenIfUnreplicated)
	} else if err != nil {
		return err
	}
	v.conn.AnnounceRestart(m.id)
	return progress(f.restart(m))
}

func (f *finisher) restart(m member) error {
	if err := f.deletePod(m.objectMeta); err != nil {
		return err
	}
	f.say("Restarting pod %s.", m.Name)
	f.restarted, f.deleted[m.id] = append(f.restarted, m.id), true
	return nil
}

// unregister makes the cluster forget removed nodes, which would get new replicas and hold back
// upgrades of features.
func (f *finisher) unregister(v *view) error {
	wanted := f.nodes(f.goal.Nodes)
	for _, b := range v.Brokers {
		if !slices.Contains(wanted, b.ID) {
			f.say("Unregistering broker %d.", b.ID)
			return progress(v.conn.UnregisterBroker(b.ID))
		}
	}
	controllers, err := v.conn.Controllers()
	for _, id := range controllers {
		if !slices.Contains(wanted, id) {
			f.say("Unregistering controller %d.", id)
			return progress(v.conn.UnregisterController(id))
		}
	}
	return err
}
