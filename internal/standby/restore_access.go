package standby

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/security/auth"
)

// ownUsers returns the point's users that had credentials here before the restore.
func (r *restorer) ownUsers() (names []string) {
	if r.State.Role == pair.Restoring {
		return r.State.OwnUsers
	}
	own := map[string]bool{}
	for u := range r.Image.Scrams() {
		own[u.User] = true
	}
	for _, u := range r.order.Catalog.Users {
		if own[u.User] {
			names = append(names, u.User)
			delete(own, u.User)
		}
	}
	return names
}

// HasAuthorizer reports whether the broker obeys ACLs.
func (s *Survey) HasAuthorizer() bool { return s.Defaults[describe.AuthorizerKey] != "" }

func (s *Survey) policy() *auth.Policy {
	return &auth.Policy{SuperUsers: s.SuperUsers, AllowEveryone: describe.IsTrue(s.Defaults[describe.EveryoneKey])}
}

// checkAccess adds a risk for each way in which a topic that was closed may be open here.
func (r *restorer) checkAccess() {
	var unguarded, lenient []string
	for _, s := range r.Surveys {
		if !s.HasAuthorizer() {
			unguarded = append(unguarded, fmt.Sprint(s.Broker))
		} else if s.policy().AllowEveryone {
			lenient = append(lenient, fmt.Sprint(s.Broker))
		}
	}
	c := r.catalog
	if strict := unguarded == nil && lenient == nil; strict && len(c.ACLs) == 0 {
		add(&r.Notes, "The point has no ACLs, and this cluster has an authorizer. Give the applications their ACLs after the restore.")
	}
	if c.HasCustomAuthorizer() {
		add(&r.Risks, "The original had the authorizer %s, which may have closed topics by rules that the point lacks.", c.Defaults[describe.AuthorizerKey])
	} else if r.order.HadNoAuthorizer {
		return
	}
	if unguarded != nil {
		add(&r.Risks, "Everybody could read all topics, because these brokers have no %s: %s.", describe.AuthorizerKey, few(unguarded))
	}
	wasAsLenient := describe.IsTrue(c.Defaults[describe.EveryoneKey]) && !c.NoACLs
	if lenient != nil && !wasAsLenient {
		add(&r.Risks, "Everybody could read the topics without ACLs, because these brokers have %s=true: %s.", describe.EveryoneKey, few(lenient))
	}
	if names := r.newSuperUsers(); len(names) > 0 {
		add(&r.Risks, "These principals could read all topics, because only this cluster has them in %s: %s.", describe.SuperUsersKey, few(names))
	}
	if names := r.openedByOwnACLs(); names != nil {
		add(&r.Risks, "This cluster has ACLs that the point lacks, and that open restored topics: %s.", few(names))
	}
}

// newSuperUsers returns the super users that the original is known to have lacked. The operator and
// the brokers have the records anyway, but anybody can be anonymous.
func (r *restorer) newSuperUsers() (names []string) {
	if _, known := r.catalog.Settings[describe.SuperUsersKey]; !known {
		return nil
	}
	logins := map[string]bool{r.Operator.Principal: true}
	for _, s := range r.Surveys {
		names = append(names, s.SuperUsers...)
		for _, l := range s.Logins {
			logins[l.Principal] = true
		}
	}
	// A fenced broker's login must not stop a restore. All brokers were surveyed before it began.
	lacksLogins := len(r.Surveys) < len(slices.Collect(r.Image.Brokers()))
	original := r.catalog.Settings.SuperUsers()
	names = slices.DeleteFunc(names, func(user string) bool {
		exempt := user != "User:ANONYMOUS" && (logins[user] || lacksLogins)
		return exempt || slices.Contains(original, user)
	})
	slices.Sort(names)
	return slices.Compact(names)
}

func (r *restorer) openedByOwnACLs() (names []string) {
	inPoint := map[metadata.ACL]bool{}
	for _, a := range r.catalog.ACLs {
		inPoint[rule(&a)] = true
	}
	for a := range r.Image.ACLs() {
		opensTopics := a.ResourceType == int8(kmsg.ACLResourceTypeTopic) && a.Permission == int8(kmsg.ACLPermissionTypeAllow)
		if opensTopics && !inPoint[rule(a)] && slices.ContainsFunc(r.catalog.Topics, func(t describe.Topic) bool { return covers(a, t.Name) }) {
			add(&names, "%v on %s for %s", kmsg.ACLOperation(a.Operation), a.ResourceName, a.Principal)
		}
	}
	slices.Sort(names)
	return names
}

func covers(a *metadata.ACL, name string) bool {
	if a.PatternType == int8(kmsg.ACLResourcePatternTypePrefixed) {
		return strings.HasPrefix(name, a.ResourceName)
	}
	return a.ResourceName == name || a.ResourceName == "*"
}

// checkLogins refuses ACLs that would lock out the operator or a broker. A DENY can do that, and so
// can the first ACL of the cluster if resources without ACLs are open.
func (r *restorer) checkLogins() {
	acls := slices.Collect(r.Image.ACLs())
	before := auth.NewIndex(slices.Values(acls))
	for i := range r.catalog.ACLs {
		if a := &r.catalog.ACLs[i]; a.ResourceType == int8(kmsg.ACLResourceTypeCluster) {
			acls = append(acls, a)
		}
	}
	after := auth.NewIndex(slices.Values(acls))
	var locked []string
	check := func(l Login, op kmsg.ACLOperation) {
		action := auth.Action{Operation: op, Type: kmsg.ACLResourceTypeCluster, Name: auth.ClusterName}
		locksOut := func(s Survey) bool {
			allows := func(acls *auth.Index) bool { return s.policy().Decide(acls, auth.Client(l), action).Allowed }
			return s.HasAuthorizer() && allows(before) && !allows(after)
		}
		if !slices.Contains(locked, l.Principal) && slices.ContainsFunc(r.Surveys, locksOut) {
			locked = append(locked, l.Principal)
		}
	}
	check(r.Operator, kmsg.ACLOperationAlter)
	for _, s := range r.Surveys {
		for _, l := range s.Logins {
			check(l, kmsg.ACLOperationClusterAction)
		}
	}
	if locked != nil {
		add(&r.Obstacles, "The point's ACLs would lock out this command or this cluster's brokers, which log in as: %s. Give them logins that are in %s on all nodes.", few(locked), describe.SuperUsersKey)
	}
}
