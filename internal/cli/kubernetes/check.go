package kubernetes

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/maintenance/safety"
	"github.com/highwater/highwater/internal/transport/kube"
)

// checkPatience is well below the five minutes for which Helm waits.
const checkPatience = 2 * time.Minute

// check runs before Helm changes anything. If it fails, the upgrade doesn't happen.
func (c *command) check() error {
	if c.nothingInstalled() {
		c.say("Nothing is installed yet.")
		return nil
	}
	if err := c.checkValues(); err != nil {
		return err
	}
	if err := c.retry(checkPatience, c.checkChange); err != nil {
		return fmt.Errorf("%w. If this was helm rollback, Helm accepts no upgrade until you roll back to the revision that helm history shows as deployed", err)
	}
	c.say("The upgrade may begin.")
	return nil
}

// nothingInstalled reports whether the release is known to have neither StatefulSets nor nodes.
// Argo CD runs check before the first installation too, when even the secrets may not exist.
func (c *command) nothingInstalled() bool {
	for _, name := range []string{c.Cluster, c.controllerSet()} {
		if _, err := c.statefulSet(name); !errors.Is(err, kube.ErrNotFound) {
			return false
		}
	}
	pods, err := c.pods()
	return err == nil && !slices.ContainsFunc(pods, func(p pod) bool { _, ok := c.idOf(p.Metadata.Name); return ok })
}

// checkValues begins both jobs, because only finish runs at the first installation.
func (c *command) checkValues() error {
	var s secrets
	// Something like cert-manager may still be creating a secret.
	if err := c.retry(checkPatience/2, func() (err error) { s, err = c.readSecrets(); return err }); err != nil {
		return err
	}
	voter := c.nodeProperties(c.voters()[0], place{}, s)
	if c.Separate {
		for key, value := range c.goal.ControllerConfig { // in any order
			voter[key] = fmt.Sprint(value)
		}
	}
	for _, properties := range []map[string]string{c.nodeProperties(0, place{}, s), voter} {
		node, err := validate(properties)
		if err != nil {
			return err
		}
		if unknown := node.Unknown(); len(unknown) > 0 {
			return fmt.Errorf("the chart's value config has the unknown key %s: %s", unknown[0].Key, cmp.Or(unknown[0].Hint, "nothing reads it"))
		}
	}
	return nil
}

func (c *command) checkChange() error {
	set, err := c.statefulSet(c.Cluster)
	if errors.Is(err, kube.ErrNotFound) {
		return c.checkOrphans()
	} else if err != nil {
		return err
	}
	old, err := releaseOf(set)
	switch {
	case err != nil:
		return refusal{err}
	case old.Separate != c.Separate:
		return refuse("controllers.separate can't change, because the metadata is on the controllers' volumes; install a second release, and mirror the topics")
	case old.Domain != c.Domain:
		return refuse("clusterDomain can't change, because the voters know each other by their names")
	case old.protocol() != c.protocol() && c.goal.Restart != allAtOnce:
		return refuse("nodes with %s can't talk to nodes with %s; accept an interruption with upgrade.restart=%s", old.protocol(), c.protocol(), allAtOnce)
	case set.Spec.Replicas <= c.goal.Nodes && old.Voters <= c.Voters:
		return c.recordNodes(set.Spec.Replicas)
	case old.protocol() != c.protocol():
		return refuse("remove nodes and change TLS or SASL in separate upgrades")
	}
	pods, err := c.pods()
	if err != nil {
		return err
	}
	for _, p := range pods {
		if p.Metadata.Labels["app.kubernetes.io/component"] == "finish" && p.Status.Phase != "Succeeded" && p.Status.Phase != "Failed" {
			return refuse("the previous upgrade is still at work, and would undo the removal; wait, or delete the job %s-finish", c.Cluster)
		}
	}
	return c.withCluster(set.Spec.Replicas, c.shrink)
}

// checkOrphans refuses to remove pods that have outlived their StatefulSet. The new one would adopt
// and delete them, although they may vote and have replicas.
func (c *command) checkOrphans() error {
	pods, err := c.pods()
	for _, p := range pods {
		if id, ok := c.idOf(p.Metadata.Name); ok && !slices.Contains(c.nodes(c.goal.Nodes), id) {
			return refuse("the StatefulSet %s is missing, and the upgrade would remove the pod %s; first upgrade with the present number of nodes",
				c.Cluster, p.Metadata.Name)
		}
	}
	return err
}

// releaseOf returns the values with which a StatefulSet was installed.
func releaseOf(set statefulSet) (r release, err error) {
	text := ""
	for _, container := range set.Spec.Template.Spec.InitContainers {
		for _, v := range container.Env {
			if v.Name == releaseVariable {
				text = v.Value
			}
		}
	}
	err = decode(releaseVariable+" of the StatefulSet "+set.Metadata.Name, text, &r)
	return r, err
}

// recordNodes lowers the recorded number of brokers to n. For finish, all others are then new.
func (c *command) recordNodes(n int) error {
	s, err := c.readState()
	if errors.Is(err, kube.ErrNotFound) {
		return nil // the upgrade creates it again
	}
	if recorded, _ := strconv.Atoi(s.Data[nodesKey]); err != nil || (recorded > 0 && recorded <= n) {
		return err
	}
	return c.changeState(s, map[string]any{nodesKey: strconv.Itoa(n)})
}

// shrink makes the cluster independent of the pods that are about to go, one step at a time.
func (c *command) shrink(v *view) error {
	if err := cmp.Or(c.checkEmptied(v), c.checkNoLosses(v)); err != nil {
		return err
	}
	var open []kafka.BrokerID
	for _, b := range v.Brokers {
		if int(b.ID) >= c.goal.Nodes && b.Live && !b.Cordoned {
			open = append(open, b.ID)
		}
	}
	if err := c.recordNodes(c.goal.Nodes); err != nil {
		return err
	}
	if len(open) > 0 { // or a new topic could be placed there after this check
		c.say("Cordoning the brokers %v.", open)
		return progress(v.conn.Cordon(open, true))
	}
	// Try the voters that are down first: removing a live one could cost the majority.
	var against error
	for _, live := range []bool{false, true} {
		for _, voter := range slices.Backward(v.quorum.CurrentVoters) {
			id := kafka.BrokerID(voter.ReplicaID)
			if slices.Contains(c.voters(), id) || !slices.Contains(v.Voters, safety.Voter{ID: id, Live: live}) {
				continue
			}
			against = objection(fmt.Sprint("remove voter ", id), safety.RemoveController(v.Cluster, id))
			if against == nil {
				c.say("Removing node %d from the quorum.", id)
				return progress(v.conn.RemoveVoter(voter))
			}
		}
	}
	if against != nil {
		return against
	}
	for _, b := range v.Brokers {
		if int(b.ID) >= c.goal.Nodes && !b.Live {
			c.say("%s", clusterview.LossesUnknown(b.ID, "it is down"))
		}
	}
	return nil
}

// checkNoLosses refuses if a broker that would lose its pod reports lost records. finish can't ask
// any more, because it runs when the pod has gone.
func (c *command) checkNoLosses(v *view) error {
	var leaving []kafka.BrokerID
	for _, b := range v.Brokers {
		if int(b.ID) >= c.goal.Nodes {
			leaving = append(leaving, b.ID)
		}
	}
	lines := v.conn.LossLinesOf(leaving...)
	if len(lines) == 0 {
		return nil
	}
	return refuse("nodes=%d would remove a broker that reports lost records:\n  %s\n%s Then repeat the upgrade",
		c.goal.Nodes, strings.Join(lines, "\n  "), clusterview.RemovalAdvice)
}

// checkEmptied refuses if a broker without a pod has replicas.
func (c *command) checkEmptied(v *view) error {
	var ids []kafka.BrokerID
	var names []string
	tooMany := false
	for _, p := range v.Partitions {
		before := len(ids)
		for _, id := range p.Replicas {
			if int(id) >= c.goal.Nodes {
				ids = append(ids, id)
			}
		}
		if len(ids) > before {
			names, tooMany = append(names, p.ID.String()), tooMany || len(p.Target()) > c.goal.Nodes
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	fix := "move them away with `highwater drain " + tool.JoinInts(ids, " ") + "`"
	if tooMany {
		fix = fmt.Sprintf("give every partition at most %s with kafka-reassign-partitions.sh, and %s", tool.Many(c.goal.Nodes, "replica"), fix)
	}
	return refuse("nodes=%d leaves no pod for %s %s, with replicas of %s, such as %s; first %s, with nodes=%d", c.goal.Nodes, tool.Plural("broker", "brokers", len(ids)),
		tool.JoinInts(ids, ", "), tool.Many(len(names), "partition"), strings.Join(names[:min(len(names), 3)], ", "), fix, ids[len(ids)-1]+1)
}

// progress turns the success of a change into errProgress.
func progress(err error) error {
	if err == nil {
		return errProgress
	}
	return err
}
