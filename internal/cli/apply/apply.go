package apply

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/maintenance/manifest"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

const aboutApply = `Makes topics, users, ACLs and quotas match files with Strimzi's KafkaTopic and KafkaUser.

  highwater apply --bootstrap-server HOST:PORT [--secrets DIR] [--prune PREFIX] PATH…

A PATH is a file, a directory, or - for standard input. The command shows the difference, and asks before it
changes anything. You can interrupt it and repeat it.
The exit status is 0 if the cluster matches the files, 1 if something differs and stays so, and 2 after an error.
`

// planFailed names the tool whose options the planner's errors may recommend.
const planFailed = "change the replicas, like highwater balance --replication-factor: %w"

// applier implements highwater apply.
type applier struct {
	*command
	yes, force, dryRun bool
	secrets            string
	nodeUsers          []string
	throttle           int64
	options            manifest.Options

	files     *manifest.Files
	self      string
	passwords map[string]string // by user
	report    report
}

// RunApply implements highwater apply.
func (t Tool) RunApply(e *tool.Env) int {
	a := &applier{files: &manifest.Files{}, passwords: map[string]string{}, report: report{State: notStarted}}
	status := t.run(e, a.run)
	if a.report.State == incomplete {
		e.FailLine("The work is incomplete. Fix the error, if there is one, and repeat the command to finish the rest. Moves that have begun continue meanwhile.")
	}
	e.Result(&a.report, nil)
	return status
}

func (a *applier) run(c *command) error {
	a.command = c
	if err := a.parseOptions(); err != nil {
		return err
	}
	if err := readFiles(a.files, a.Rest, a.Env.Stdin); err != nil {
		return err
	}
	a.note(a.files.Notes...)
	if err := a.connect(a.throttle); err != nil {
		return err
	}
	if a.needsUsers() {
		a.self = whoAmI(a.admin)
	}
	s, plan, err := a.compare(a.options)
	if err != nil {
		return err
	}
	a.note(plan.Notes...)
	if err := a.check(plan); err != nil {
		return err
	}
	if len(plan.Steps) == 0 {
		a.report.State = nothingToDo
		a.say("The cluster matches %s and %s.", tool.Many(len(a.files.Topics), "topic"), tool.Many(len(a.files.Users), "user"))
		return nil
	}
	if err := a.show(s, plan); err != nil {
		return err
	}
	if err := a.confirm(plan); err != nil {
		return err
	}
	a.report.State = incomplete
	a.Env.Stoppable()
	a.Env.Flush()
	if err := a.carryOut(s, plan); err != nil {
		return err
	}
	a.report.State = complete
	a.say("The cluster now matches the files.")
	return nil
}

func (a *applier) parseOptions() (err error) {
	yes := a.Flag("yes", "Don't ask for confirmation.")
	force := a.Flag("force", "Also do what deletes records: prune a topic, shorten a retention, turn on compaction. It doesn't permit an unsafe move of replicas.")
	dry := a.Flag("dry-run", "Show the difference and change nothing. The status is 0 if nothing differs, 1 if something does, and 2 after an error.")
	prune := a.Value("prune", "prefix", "Remove the topics and users that begin with this prefix and are in no file. For users, it also matches after CN=. Can be repeated.")
	secrets := a.Value("secrets", "directory", "Where the passwords are: in USER/password, or in NAME/KEY of a secretKeyRef.")
	update := a.Flag("update-passwords", "Also set the passwords of the users that have one.")
	nodeUser := a.Value("node-user", "name", "The user as which the nodes log in, if they use SCRAM. It keeps its password, and others may lose theirs. Can be repeated.")
	cluster := a.Value("strimzi-cluster", "name", "Skip the resources whose label strimzi.io/cluster has another name. Without it, two different names are an error.")
	throttle := a.Value("throttle", "bytes/s", "Limit the rate at which each broker sends and receives new replicas.")
	a.JSONFlag("Print the difference and the result as one JSON object, at the end. The text goes to standard error.")
	if err := a.parse(aboutApply); err != nil {
		return err
	}
	a.yes, a.force, a.dryRun = a.Has(yes), a.Has(force), a.Has(dry)
	a.options = manifest.Options{Prune: a.All(prune), UpdatePasswords: a.Has(update)}
	a.nodeUsers = a.All(nodeUser)
	if a.secrets, err = a.Get(secrets); err != nil {
		return err
	}
	if a.files.OnlyCluster, err = a.Get(cluster); err != nil {
		return err
	}
	var throttled bool
	a.throttle, throttled, err = a.Long(throttle)
	switch {
	case err != nil || (throttled && a.throttle < 1):
		return errors.New("--throttle needs one positive number of bytes per second, such as 50000000")
	case slices.ContainsFunc(a.options.Prune, func(prefix string) bool { return strings.TrimSpace(prefix) == "" }):
		return errors.New("--prune needs a prefix that isn't empty, such as shop-")
	case len(a.Rest) == 0:
		return errors.New("name the files or directories to apply, or - for standard input")
	case slices.Contains(a.Rest, "-") && !a.yes && !a.dryRun:
		return errors.New("standard input can't have both the files and your answer; add --dry-run or --yes")
	}
	return nil
}

func (a *applier) note(notes ...string) {
	a.report.Notes = append(a.report.Notes, notes...)
	for _, note := range notes {
		a.Env.Errorf("Note: %s", tool.Printable(note))
	}
}

// needsUsers is false for files with only topics, which a team can apply with its own login.
func (a *applier) needsUsers() bool { return len(a.files.Users)+len(a.options.Prune) > 0 }

func (a *applier) compare(o manifest.Options) (*state, *manifest.Plan, error) {
	s, err := readCluster(a.admin, func(topic string) bool { return a.files.Topics[topic] != nil || o.PrunesTopic(topic) }, a.needsUsers())
	if err != nil {
		return nil, nil, err
	}
	if err := s.checkAbsent(slices.Sorted(maps.Keys(a.files.Topics))); err != nil {
		return nil, nil, err
	}
	if err := s.readBrokers(); err != nil {
		return nil, nil, err
	}
	if a.needsUsers() {
		s.Logins.Self, s.Logins.NodeUsers = a.self, a.nodeUsers
	}
	return s, manifest.NewPlan(a.files, &s.Cluster, o), nil
}

// check finds all that would make a step fail, as far as that is possible without taking it.
func (a *applier) check(plan *manifest.Plan) error {
	failures := slices.Clone(plan.Errors)
	for _, step := range plan.Steps {
		a.report.Changes = append(a.report.Changes, changeOf(step, a.files))
		// A check for drift can run without the secrets.
		if needsPassword := step.Action == manifest.SetPassword || step.Action == manifest.UpdatePassword; needsPassword && (!a.dryRun || a.secrets != "") {
			var err error
			if a.passwords[step.User], err = readPassword(a.secrets, a.files.Users[step.User]); err != nil {
				failures = append(failures, err)
			}
		}
	}
	trial := sender{admin: a.admin, files: a.files, validateOnly: true}
	for _, stage := range plan.Stages() {
		failures = append(failures, trial.send(stage)...)
	}
	if a.dryRun && slices.ContainsFunc(failures, client.Denied) {
		failures = slices.DeleteFunc(failures, client.Denied)
		a.note("this login may not make all changes, so the cluster has not checked them")
	}
	return firstErrors(failures)
}

// show prints the difference, and ends the command unless all of it is permitted.
func (a *applier) show(s *state, plan *manifest.Plan) error {
	a.report.Records = consequences(a.session.Links(), s, plan.Effects)
	a.printPlan(plan, &s.Cluster)
	var final, forcible []reason
	for _, text := range plan.Refusals {
		final = append(final, reason{Kind: "protected", Text: text})
	}
	if factors := factorsOf(plan); len(factors) > 0 {
		moves, verdict, err := a.session.PlanResize(factors, plan.LowerMinISR())
		if err != nil {
			return fmt.Errorf(planFailed, err)
		}
		for _, m := range moves {
			a.report.Moves = append(a.report.Moves, move{m.Partition.Topic, m.Partition.Partition, m.Replicas})
		}
		if err := a.session.PrintMoves(moves); err != nil {
			return err
		}
		a.note(verdict.Unchecked...)
		final = append(final, moveReasons(verdict)...)
	}
	for _, text := range plan.Doubts {
		forcible = append(forcible, reason{Kind: "unknown", Text: text})
	}
	if losers := losersOf(a.report.Records); losers != nil {
		forcible = append(forcible, reason{Kind: "deletes-records", Text: "This can delete records of " + clusterview.FirstFew(losers) + "."})
	}
	return a.permit(final, forcible)
}

func moveReasons(v safety.Verdict) (reasons []reason) {
	for _, r := range v.Reasons {
		reasons = append(reasons, reason{string(r.Kind), r.Partition, r.Text + "; if you accept that, use highwater balance --replication-factor first"})
	}
	return reasons
}

func (a *applier) permit(final, forcible []reason) error {
	list := func(title string, reasons []reason) {
		if len(reasons) > 0 {
			a.say("%s", title)
		}
		for _, r := range reasons {
			a.say("  %s", r.Text)
		}
	}
	a.report.Reasons = slices.Concat(a.report.Reasons, final, forcible)
	list("Refused:", final)
	if a.force {
		list("Accepted because of --force:", forcible)
	} else {
		list("Refused without --force:", forcible)
	}
	if len(final) == 0 && (a.force || len(forcible) == 0) {
		return nil
	}
	if a.report.State == notStarted {
		a.report.State = refused
		a.say("Nothing was changed.")
	}
	return tool.Exit(1)
}

func (a *applier) confirm(plan *manifest.Plan) error {
	switch {
	case a.dryRun:
		a.report.State = dryRun
		a.say("Nothing was changed (--dry-run).")
		return tool.Exit(1)
	case a.yes:
		return nil
	case !a.Env.Confirm():
		a.say("Nothing was changed. In a script, use --yes.")
		return tool.Exit(1)
	}
	// The question may have been open for hours.
	s, now, err := a.compare(a.options)
	if err != nil {
		return err
	}
	if !reflect.DeepEqual(now, plan) || !slices.Equal(losersOf(consequences(a.session.Links(), s, now.Effects)), losersOf(a.report.Records)) {
		return errors.New("the cluster has changed since the difference was shown, so nothing was applied; repeat the command")
	}
	return nil
}

// losersOf returns the topics that can lose records.
func losersOf(all []manifest.Consequence) (topics []string) {
	for _, c := range all {
		if c.Deletes {
			topics = append(topics, c.Topic)
		}
	}
	return topics
}

func factorsOf(plan *manifest.Plan) map[string]int {
	factors := map[string]int{}
	for _, s := range plan.Steps {
		if s.Action == manifest.ChangeReplicas {
			factors[s.Topic] = s.To
		}
	}
	return factors
}

func (a *applier) carryOut(s *state, plan *manifest.Plan) error {
	// A later run would no longer know that the brokers' rates belong to a move.
	if slices.ContainsFunc(plan.Steps, manifest.Step.EndsThrottle) && !s.Moves {
		if err := a.session.RemoveThrottle(); err != nil {
			return err
		}
	}
	requests := sender{admin: a.admin, files: a.files, cluster: &s.Cluster, passwords: a.passwords}
	for _, stage := range plan.Stages() {
		var err error
		if stage[0].Action == manifest.ChangeReplicas {
			err = a.resize(factorsOf(plan))
		} else {
			err = firstErrors(requests.send(stage))
		}
		if err != nil {
			return err
		}
	}
	return a.await(func(manifest.Step) bool { return true })
}

// resize plans again, because partitions and configs have changed.
func (a *applier) resize(factors map[string]int) error {
	if err := a.await(func(s manifest.Step) bool { return !s.NeedsMoves() }); err != nil {
		return err
	}
	moves, verdict, err := a.session.PlanResize(factors, nil)
	if err != nil {
		return fmt.Errorf(planFailed, err)
	}
	if err := a.permit(moveReasons(verdict), nil); err != nil {
		return err
	}
	err = a.session.Resize(factors, moves)
	if errors.Is(err, tool.Exit(1)) { // the cluster has changed, and the mover has refused to go on
		a.say("Only highwater balance --replication-factor can accept that.")
	}
	return err
}

// await compares again until a broker shows the result of some steps.
func (a *applier) await(counts func(manifest.Step) bool) error {
	return clusterview.Poll(a.Env.Context, func(waited time.Duration) (bool, error) {
		_, plan, err := a.compare(manifest.Options{Prune: a.options.Prune})
		if err == nil {
			i := slices.IndexFunc(plan.Steps, counts)
			if i < 0 {
				return true, nil
			}
			left := plan.Steps[i]
			err = fmt.Errorf("%s still differs (%s); somebody else may be changing it", subject(left), strings.Join(a.stepLines(left), ", "))
		}
		if waited > a.admin.Timeout || client.Denied(err) {
			return false, err
		}
		return false, nil // a broker learns of a change a moment after the controller
	})
}
