package manifest

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
)

func (p *planner) planUsers() {
	twins := map[string]*User{}
	for _, name := range sortedKeys(p.files.Users) {
		twins[p.files.Users[name].twin] = p.files.Users[name]
	}
	for _, name := range namesIn(p.files.Users, p.cluster.Users) {
		want, have := p.files.Users[name], cmp.Or(p.cluster.Users[name], &LiveUser{})
		switch {
		case want != nil:
			p.changeUser(want, have)
		case p.files.idleUsers[name] || !isUserName(name):
		case p.prunesUser(name):
			p.removeUser(&User{Name: name}, have, true)
		case twins[name] != nil:
			p.removeUser(&User{Name: name, At: twins[name].At}, have, false)
		}
	}
}

func (p *planner) changeUser(want *User, have *LiveUser) {
	if p.cluster.NoAuthorizer && len(want.ACLs) > 0 {
		p.Errors = append(p.Errors, want.At.Errorf("user %s has ACLs, but the cluster has no authorizer; set authorizer.class.name, or remove the user's authorization", want.Name))
		return
	}
	for _, what := range have.inexpressible() {
		p.Notes = append(p.Notes, fmt.Sprintf("user %s keeps %s, which a KafkaUser can't express", want.Name, what))
	}
	for _, s := range p.userSteps(want, have, false) {
		switch why := p.cluster.harm(s, want.ACLs); {
		case why == "":
		case s.Action == UpdatePassword:
			p.Notes = append(p.Notes, fmt.Sprintf("user %s keeps its password, because %s; change it with highwater configs", s.User, why))
			continue
		default:
			p.Refusals = append(p.Refusals, fmt.Sprintf("%v: user %s must not lose its credential or a right, because %s; change the file, or do that with highwater acls or highwater configs", s.At, s.User, why))
		}
		p.Steps = append(p.Steps, s)
	}
	p.Refusals = slices.Compact(p.Refusals)
}

// removeUser takes from a name that no file lists either all, or what a KafkaUser can express.
func (p *planner) removeUser(empty *User, have *LiveUser, all bool) {
	steps := p.userSteps(empty, have, all)
	if why := p.cluster.protects(empty.Name); why != "" && len(steps) > 0 {
		p.Notes = append(p.Notes, fmt.Sprintf("user %s is in no file, but stays, because %s", empty.Name, why))
		return
	}
	p.Steps = append(p.Steps, steps...)
}

func (p *planner) userSteps(want *User, have *LiveUser, all bool) (steps []Step) {
	for _, m := range slices.Sorted(slices.Values(have.Mechanisms)) {
		if all || (m == Scram512 && want.Secret == nil) {
			steps = append(steps, Step{Action: RemoveCredential, Mechanism: m, stage: removeCredentials})
		}
	}
	switch {
	case want.Secret == nil:
	case !slices.Contains(have.Mechanisms, Scram512):
		steps = append(steps, Step{Action: SetPassword, Mechanism: Scram512, stage: setPasswords})
	case p.UpdatePasswords:
		steps = append(steps, Step{Action: UpdatePassword, Mechanism: Scram512, stage: updatePasswords})
	}
	before := slices.DeleteFunc(sortedACLs(have.ACLs), func(a ACL) bool { return !all && !a.expressible() })
	steps = append(steps, aclSteps(before, want.ACLs, p.cluster.Logins.MayAllowEveryone)...)
	steps = append(steps, quotaSteps(have.Quotas, want.Quotas)...)
	for i := range steps {
		steps[i].User, steps[i].At = want.Name, want.At
	}
	return steps
}

func quotaSteps(before, after map[string]float64) (steps []Step) {
	texts := func(quotas map[string]float64) map[string]string {
		m := map[string]string{}
		for _, q := range quotaFields {
			if n, set := quotas[q[1]]; set {
				m[q[1]] = strconv.FormatFloat(n, 'f', -1, 64)
			}
		}
		return m
	}
	tighter, looser := Step{Action: ChangeQuotas, stage: tightenQuotas}, Step{Action: ChangeQuotas, stage: loosenQuotas}
	for _, c := range changes(texts(before), texts(after), func(_, a, b string) bool { return a == b }) {
		if c.From == nil || (c.To != nil && after[c.Key] < before[c.Key]) {
			tighter.Changes = append(tighter.Changes, c)
		} else {
			looser.Changes = append(looser.Changes, c)
		}
	}
	return slices.DeleteFunc([]Step{tighter, looser}, func(s Step) bool { return s.Changes == nil })
}

// inexpressible describes what a user has, and a KafkaUser can't.
func (u *LiveUser) inexpressible() (list []string) {
	for _, m := range u.Mechanisms {
		if m != Scram512 {
			list = append(list, "its credential for "+m)
		}
	}
	for _, a := range sortedACLs(u.ACLs) {
		if !a.expressible() {
			list = append(list, "its ACL to "+a.String())
		}
	}
	return list
}
