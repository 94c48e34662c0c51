package manifest

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/maintenance/preview"
)

// Options widen a plan.
type Options struct {
	Prune           []string // prefixes, none of them empty
	UpdatePasswords bool
}

// PrunesTopic reports whether a topic goes if no file has it. Names with two underscores in front
// belong to brokers and their plug-ins.
func (o Options) PrunesTopic(name string) bool {
	return !strings.HasPrefix(name, "__") && slices.ContainsFunc(o.Prune, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

func (o Options) prunesUser(name string) bool {
	return slices.ContainsFunc(o.Prune, func(prefix string) bool { return hasPrefix(name, prefix) })
}

// Plan is the difference between files and a cluster.
type Plan struct {
	Steps   []Step   // topics and then users, by name; Stages has the order in which they are taken
	Effects []Effect // on records, by topic
	Notes   []string

	Errors   []error  // what the files ask for, and no cluster can do
	Refusals []string // no option overrides them
	Doubts   []string // --force overrides them
}

// Action is a kind of step. Its text is in the JSON of apply.
type Action string

const (
	CreateTopic      Action = "create-topic"
	DeleteTopic      Action = "delete-topic"
	ChangeConfigs    Action = "change-configs"
	AddPartitions    Action = "add-partitions"
	ChangeReplicas   Action = "change-replicas"
	SetPassword      Action = "set-password"
	UpdatePassword   Action = "update-password"
	RemoveCredential Action = "remove-credential"
	AddACL           Action = "add-acl"
	RemoveACL        Action = "remove-acl"
	ChangeQuotas     Action = "change-quotas"
)

// Step is one change, which the controller makes as a whole. Only ChangeReplicas takes time.
type Step struct {
	Action      Action
	Topic, User string // one of them
	At          Place  // zero for what is pruned

	Changes   []Change // of configs or quotas, by key
	From, To  int      // partitions or replicas
	ACL       ACL
	Mechanism string

	stage stage
}

// Change is a config or a quota before and after. nil means that it isn't set.
type Change struct {
	Key  string  `json:"key"`
	From *string `json:"from"`
	To   *string `json:"to"`
}

// stage orders the steps: rights shrink, topics change, and rights grow. So nobody gets into a
// topic that is about to go, or creates one with the defaults before we do. A new user can log in
// only when all else is ready. The copying of replicas may take hours, so nothing else waits for
// it. See acl.go for the stages of ACLs.
type stage int

const (
	removeCredentials stage = iota
	updatePasswords
	deleteTopics
	addDenials
	grantCovered
	tightenQuotas
	revoke
	createTopics
	changeConfigs
	addPartitions
	grant
	revokeCovered
	removeDenials
	loosenQuotas
	setPasswords
	changeReplicas
	raiseMinISR
)

// Stages returns the steps in their order. Those of a stage have one action, and may be taken in
// any order. A stage must not begin before the previous one has succeeded.
func (p *Plan) Stages() (stages [][]Step) {
	for _, s := range slices.SortedStableFunc(slices.Values(p.Steps), func(a, b Step) int { return cmp.Compare(a.stage, b.stage) }) {
		if n := len(stages); n == 0 || stages[n-1][0].stage != s.stage {
			stages = append(stages, nil)
		}
		stages[len(stages)-1] = append(stages[len(stages)-1], s)
	}
	return stages
}

// NeedsMoves reports whether a step is the change of replicas, or has to wait for that.
func (s Step) NeedsMoves() bool { return s.stage >= changeReplicas }

type planner struct {
	Plan
	Options
	files   *Files
	cluster *Cluster
}

// NewPlan compares files, which have no errors, with a cluster.
func NewPlan(f *Files, c *Cluster, o Options) *Plan {
	p := &planner{Options: o, files: f, cluster: c}
	for _, name := range namesIn(f.Topics, c.Topics) {
		switch want, have := f.Topics[name], c.Topics[name]; {
		case want != nil && have != nil:
			p.changeTopic(want, have)
		case want != nil:
			p.Steps = append(p.Steps, Step{Action: CreateTopic, Topic: name, At: want.At, Changes: changes(nil, want.Config, sameConfig), stage: createTopics})
		case o.PrunesTopic(name) && !f.idleTopics[name]:
			p.Steps = append(p.Steps, Step{Action: DeleteTopic, Topic: name, stage: deleteTopics})
			p.Effects = append(p.Effects, Effect{Topic: name, Before: have.InForce})
		}
	}
	p.planUsers()
	p.guardAll()
	return &p.Plan
}

func namesIn[A, B any](a map[string]A, b map[string]B) []string {
	return slices.Compact(slices.Sorted(slices.Values(append(sortedKeys(a), sortedKeys(b)...))))
}

func changes(from, to map[string]string, same func(key, a, b string) bool) (list []Change) {
	get := func(m map[string]string, key string) *string {
		if value, set := m[key]; set {
			return &value
		}
		return nil
	}
	for _, key := range namesIn(from, to) {
		if c := (Change{key, get(from, key), get(to, key)}); c.From == nil || c.To == nil || !same(key, *c.From, *c.To) {
			list = append(list, c)
		}
	}
	return list
}

// sameConfig compares values as a broker reads them, which prints 0.50 as 0.5.
func sameConfig(key, a, b string) bool {
	k := config.TopicTable.Lookup(key)
	if a == b || k == nil {
		return strings.TrimSpace(a) == strings.TrimSpace(b)
	}
	x, _, errA := k.ParseStored(a)
	y, _, errB := k.ParseStored(b)
	return errA == nil && errB == nil && x.Text() == y.Text()
}

// minISRKey is the config that has to change at the right end of a move.
const minISRKey = "min.insync.replicas"

func (p *planner) changeTopic(want *Topic, have *LiveTopic) {
	add := func(s Step) {
		s.Topic, s.At = want.Name, want.At
		p.Steps = append(p.Steps, s)
	}
	switch n := len(have.Replicas); {
	case want.Partitions > n:
		add(Step{Action: AddPartitions, From: n, To: want.Partitions, stage: addPartitions})
	case want.Partitions > 0 && want.Partitions < n:
		p.Errors = append(p.Errors, want.partitionsAt.Errorf("topic %s has %d partitions, and none can be removed; write %d here, or use a new topic", want.Name, n, n))
	}
	configs := slices.DeleteFunc(changes(have.Config, want.Config, sameConfig), func(c Change) bool { return p.cluster.ofRunningMove(have, c.Key) })
	p.addEffect(want.Name, have, configs)
	if have.Moving {
		p.Notes = append(p.Notes, fmt.Sprintf("replicas of topic %s are still moving; a run after that removes any throttle that is left", want.Name))
	}

	// A higher min.insync.replicas would stop the writes until the new replicas have caught up.
	grows := slices.ContainsFunc(have.Replicas, func(n int) bool { return n < want.Replicas })
	if n := len(p.cluster.Brokers); grows && want.Replicas > n {
		p.Errors = append(p.Errors, want.replicasAt.Errorf("topic %s can't get %d replicas, because the number of live brokers is %d; add brokers, or ask for fewer", want.Name, want.Replicas, n))
	}
	var later []Change
	if i := slices.IndexFunc(configs, func(c Change) bool { return c.Key == minISRKey }); i >= 0 && (grows || have.Moving) && !lowers(configs[i], have) {
		later = []Change{configs[i]}
		configs = slices.Delete(configs, i, i+1)
	}
	if len(configs) > 0 {
		add(Step{Action: ChangeConfigs, Changes: configs, stage: changeConfigs})
	}
	if i := slices.IndexFunc(have.Replicas, func(n int) bool { return n != want.Replicas }); i >= 0 && want.Replicas > 0 {
		add(Step{Action: ChangeReplicas, From: have.Replicas[i], To: want.Replicas, stage: changeReplicas})
	} else if later != nil {
		add(Step{Action: ChangeReplicas, stage: changeReplicas}) // only waits for the move
	}
	if later != nil {
		add(Step{Action: ChangeConfigs, Changes: later, stage: raiseMinISR})
	}
}

func lowers(c Change, t *LiveTopic) bool {
	if c.To == nil {
		return false
	}
	before, _ := strconv.Atoi(t.InForce[c.Key])
	after, err := strconv.Atoi(*c.To)
	return err == nil && after < before
}

// LowerMinISR returns the topics whose min.insync.replicas falls before the moves, with its value.
func (p *Plan) LowerMinISR() map[string]int {
	lower := map[string]int{}
	for _, e := range p.Effects {
		before, _ := strconv.Atoi(e.Before[minISRKey])
		if after, err := strconv.Atoi(e.After[minISRKey]); err == nil && after < before {
			lower[e.Topic] = after
		}
	}
	return lower
}

func (p *planner) addEffect(topic string, have *LiveTopic, configs []Change) {
	if len(configs) == 0 {
		return
	}
	e := Effect{Topic: topic, Before: have.InForce, After: preview.Settings{}}
	maps.Copy(e.After, have.InForce)
	for _, c := range configs {
		inherited, known := p.cluster.Defaults[c.Key]
		switch {
		case c.To != nil:
			e.After[c.Key] = *c.To
		case known:
			e.After[c.Key] = inherited
		case config.TopicTable.Lookup(c.Key) != nil && !slices.Contains(throttleKeys, c.Key):
			text := fmt.Sprintf("The default of %s may delete records. The brokers don't show it to this login, or disagree. Give it a value in the file instead.", c.Key)
			e.Warnings = append(e.Warnings, preview.Warning{Text: text, Deletes: true})
		}
	}
	e.Warnings = append(e.Warnings, preview.Warnings(e.Before, e.After)...)
	p.Effects = append(p.Effects, e)
}

// EndsThrottle reports whether a step removes the throttle that an interrupted move has left.
func (s Step) EndsThrottle() bool {
	return s.Action == ChangeConfigs && slices.ContainsFunc(s.Changes, func(c Change) bool {
		return slices.Contains(throttleKeys, c.Key) && c.To == nil && strings.Contains(*c.From, ":")
	})
}
