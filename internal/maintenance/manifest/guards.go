package manifest

// This file keeps the nodes, and the run itself, able to work. Brokers show that super.users and
// allow.everyone.if.no.acl.found are set, but not their values. So it reasons from the ACLs.

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/security/auth"
)

// Logins is what the brokers reveal about logins.
type Logins struct {
	Self             string // the user of this run; "" if unknown
	MayAllowEveryone bool   // allow.everyone.if.no.acl.found is set, perhaps to false
	// NodeMechanisms are those with which nodes may log in to each other.
	NodeMechanisms []string
	NodeUsers      []string // as the operator has named them
}

const (
	isSelf           = "this command logs in with it"
	hasClusterAction = "it has ClusterAction, as nodes do"
)

// protects returns why a user must keep its credentials, or "".
//
// No request names the nodes' user. But a node needs ClusterAction. It has that ACL, or else it is
// a super user, which needs no ACLs. guardNodes is for a super user that has some anyway.
func (c *Cluster) protects(name string) string {
	u := c.Users[name]
	switch {
	case name == c.Logins.Self:
		return isSelf
	case u == nil:
		return ""
	case coveredFromAnyHost(u.ACLs, clusterACL(kmsg.ACLOperationClusterAction)):
		return hasClusterAction
	case slices.Contains(c.Logins.NodeUsers, name):
		return "--node-user names it"
	case len(u.ACLs) == 0 && slices.ContainsFunc(u.Mechanisms, c.Logins.mayBeOfNodes):
		return "the nodes log in with SCRAM, and a user without ACLs may be theirs, unless --node-user names another"
	}
	return ""
}

// mayBeOfNodes reports whether any credential of a mechanism may be the one that the nodes use.
func (l Logins) mayBeOfNodes(mechanism string) bool {
	return len(l.NodeUsers) == 0 && slices.Contains(l.NodeMechanisms, mechanism)
}

// guardNodes lets --force override nothing, because a job that prunes topics always has that.
func (p *planner) guardNodes() {
	logins := p.cluster.Logins
	for _, name := range logins.NodeUsers {
		if u := p.cluster.Users[name]; u == nil || len(u.Mechanisms) == 0 {
			p.Errors = append(p.Errors, fmt.Errorf("--node-user names %s, but no such user has a password; give it the username in the nodes' sasl.jaas.config", name))
		}
	}
	i := slices.IndexFunc(p.Steps, func(s Step) bool {
		return s.takesCredential() && logins.mayBeOfNodes(s.Mechanism) && p.cluster.protects(s.User) == ""
	})
	if i >= 0 {
		p.Refusals = append(p.Refusals, fmt.Sprintf("The nodes log in with SCRAM, and the brokers don't say as whom. "+
			"Before a user such as %s loses its password, name theirs with --node-user.", p.Steps[i].User))
	}
}

// guardSuperUsers is for a user with a password and no ACLs. It can do nothing, unless it is a
// super user such as the administrator, and the brokers don't name those. If no file names it, only
// a prefix has chosen it. That is refused, because a job that prunes always has --force.
func (p *planner) guardSuperUsers() {
	for _, s := range p.Steps {
		switch {
		case s.Action != RemoveCredential || p.cluster.NoAuthorizer || len(p.cluster.Users[s.User].ACLs) > 0:
		case s.At == Place{}:
			p.Refusals = append(p.Refusals, fmt.Sprintf("User %s is in no file, and has no ACLs, so it may be a super user. "+
				"To keep it, list it with the annotation strimzi.io/managed: \"false\". To remove it, delete its password with highwater configs.", s.User))
		default:
			p.Doubts = append(p.Doubts, fmt.Sprintf("User %s loses its password. It has no ACLs, so it may be a super user. Check that it isn't.", s.User))
		}
	}
	p.Refusals, p.Doubts = slices.Compact(p.Refusals), slices.Compact(p.Doubts)
}

func clusterACL(op kmsg.ACLOperation) ACL {
	return ACL{Type: kmsg.ACLResourceTypeCluster, Name: auth.ClusterName, Operation: op}
}

func topicACL(name string, op kmsg.ACLOperation) ACL {
	return ACL{Type: kmsg.ACLResourceTypeTopic, Name: name, Operation: op}
}

func coveredFromAnyHost(list []ACL, b ACL) bool {
	return slices.ContainsFunc(list, func(a ACL) bool {
		b.Host = a.Host
		return a.covers(b)
	})
}

// takesRight reports whether a step leaves less to a user whose ACLs end up as after.
func takesRight(s Step, after []ACL) bool {
	if s.ACL.Deny {
		return s.Action == AddACL
	}
	return s.Action == RemoveACL && !coveredBy(after, s.ACL)
}

func (s Step) takesCredential() bool {
	return s.Action == RemoveCredential || s.Action == UpdatePassword
}

// harm returns why a step of a listed user must not be taken, or "".
func (c *Cluster) harm(s Step, after []ACL) string {
	why := c.protects(s.User)
	switch {
	case s.takesCredential():
		return why
	case !takesRight(s, after):
		return ""
	case why == isSelf:
		return why
	case why == hasClusterAction && s.ACL.Type == kmsg.ACLResourceTypeCluster && s.ACL.implies(kmsg.ACLOperationClusterAction):
		if s.ACL.Deny || !coveredBy(after, ACL{Type: s.ACL.Type, Name: s.ACL.Name, Host: s.ACL.Host, Operation: kmsg.ACLOperationClusterAction}) {
			return why
		}
	}
	return ""
}

// guardAll checks what no single step shows.
func (p *planner) guardAll() {
	takes := func(s Step) bool { return s.takesCredential() || takesRight(s, nil) }
	if p.cluster.Logins.Self == "" && slices.ContainsFunc(p.Steps, takes) {
		p.Doubts = append(p.Doubts, "The cluster doesn't say as which user this command runs. Check that it isn't one of those that lose something.")
	}
	if len(p.files.Topics)+len(p.files.Users)+len(p.files.idleTopics)+len(p.files.idleUsers) == 0 && len(p.Steps) > 0 {
		// A template that has failed prints nothing, and a job that prunes always has --force.
		p.Refusals = append(p.Refusals, "The files have no topic and no user, so --prune would remove all that it names. "+
			"Check the files and --strimzi-cluster. If you mean it, also apply a file with a topic or a user that stays.")
	}
	if f := p.files; f.otherCluster != "" && f.cluster == "" { // --prune would remove what was skipped
		p.Errors = append(p.Errors, fmt.Errorf("no resource has the label strimzi.io/cluster=%s; check --strimzi-cluster, because some have %s", f.OnlyCluster, f.otherCluster))
	}
	p.guardNodes()
	p.guardSuperUsers()
	if p.cluster.Logins.MayAllowEveryone {
		p.guardOpenResources()
	}
}

func anyAppliesTo(list []ACL, resource ACL) bool {
	return slices.ContainsFunc(list, func(a ACL) bool { return a.Type == resource.Type && a.coversName(resource) })
}

// guardOpenResources is for allow.everyone.if.no.acl.found. If that is true, the first ACL of a
// resource takes it from all other users, and so perhaps from the nodes or from this run.
func (p *planner) guardOpenResources() {
	const intro = "If allow.everyone.if.no.acl.found is true, which the brokers don't show, the first ACL of "
	c := p.cluster
	var added []ACL
	for _, s := range p.Steps {
		if s.Action == AddACL {
			added = append(added, s.ACL)
		}
	}
	all, own := slices.Clone(c.SharedACLs), slices.Clone(c.SharedACLs)
	for _, name := range sortedKeys(c.Users) {
		all = append(all, c.Users[name].ACLs...)
		if name == c.Logins.Self {
			own = append(own, c.Users[name].ACLs...)
		}
	}
	closes := func(resource ACL) bool { return anyAppliesTo(added, resource) && !anyAppliesTo(all, resource) }
	if closes(clusterACL(kmsg.ACLOperationAlter)) {
		p.Doubts = append(p.Doubts, intro+"the cluster locks out the nodes and this command, unless they are super users. Check that they are.")
		return
	}
	// Only a super user sees a resource whose ACLs all belong to others.
	onlyOthersHave := func(resource ACL) bool { return anyAppliesTo(all, resource) && !anyAppliesTo(own, resource) }
	if len(added) == 0 || onlyOthersHave(clusterACL(kmsg.ACLOperationDescribe)) ||
		slices.ContainsFunc(c.Visible, func(topic string) bool { return onlyOthersHave(topicACL(topic, kmsg.ACLOperationDescribe)) }) {
		return
	}
	if u := p.files.Users[c.Logins.Self]; u != nil {
		own = u.ACLs
	}
	for _, name := range sortedKeys(p.files.Topics) {
		if needed := topicACL(name, kmsg.ACLOperationAlterConfigs); closes(needed) && !coveredFromAnyHost(own, needed) {
			p.Doubts = append(p.Doubts, fmt.Sprintf("%stopic %s locks this command out of it, unless %s is a super user. Check that, or give it All there too.", intro, name, c.Logins.Self))
			return
		}
	}
}
