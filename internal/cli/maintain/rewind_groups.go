package maintain

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/rewind"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/schema"
)

const aboutRewindGroups = `Takes groups back to the offsets that they had committed before a time, so that they process the later records again.
It never moves a group forward. Stop the groups' members first.

  highwater rewind-groups --bootstrap-server HOST:PORT --group billing
  highwater rewind-groups --bootstrap-server HOST:PORT --group billing --before 2027-01-31T14:05:00Z

Without --before, the time comes from the receipt of the last promotion: it is when the standby's copy was last complete.
The user needs Read on the groups, their topics and __consumer_offsets, and Describe on the cluster for the receipt.
The exit status is 1 for a refusal or if a commit is missing, and 2 for an error.
`

// RunRewindGroups implements highwater rewind-groups.
func RunRewindGroups(e *tool.Env) int { return runMaintenance(e, rewindGroupsCommand) }

type rewinder struct {
	*maintenance
	groups    []string
	before    time.Time
	histories map[int32]*rewind.History // by partition of __consumer_offsets
	moves     map[string]map[kafka.TopicPartition]rewind.Move
}

func rewindGroupsCommand(m *maintenance) error {
	m.Is(tool.NeedsNoArgs)
	group := m.Value("group", "id", "REQUIRED: A group to rewind. Repeat the option for several.")
	before := m.Value("before", "time", "The time, such as 2027-01-31T14:05:00Z. It is compared with the times of commits, not of records.")
	m.yes = m.Flag("yes", "Don't ask for confirmation.")
	m.dryRun = m.Flag("dry-run", "Show the plan and change nothing.")
	if err := m.parseArgs(aboutRewindGroups); err != nil {
		return err
	}
	r := &rewinder{maintenance: m, histories: map[int32]*rewind.History{}, moves: map[string]map[kafka.TopicPartition]rewind.Move{}}
	r.groups = slices.Compact(slices.Sorted(slices.Values(m.All(group))))
	if len(r.groups) == 0 || len(m.Rest) > 0 {
		return errors.New("name each group with --group")
	}
	text, err := m.Get(before)
	if err == nil && m.Has(before) {
		r.before, err = time.Parse(time.RFC3339, text)
	}
	if err != nil {
		return errors.New("--before takes one time with its zone, such as 2027-01-31T14:05:00Z")
	}
	if err := m.connectToPrimary(); err != nil {
		return err
	}
	if !m.Has(before) {
		if r.before, err = r.timeOfReceipt(); errors.Is(err, errRewound) {
			m.Env.Printf("Refused, because %v. Another rewind would repeat their output. To do it anyway, name a time with --before.\n", err)
			return tool.Exit(1)
		} else if err != nil {
			return fmt.Errorf("%w; name a time with --before", err)
		}
	}
	return r.run()
}

var errRewound = errors.New("the promotion's cut has already taken all groups back")

func (r *rewinder) timeOfReceipt() (t time.Time, _ error) {
	a, err := r.pairStatus(true)
	switch {
	case err != nil:
		return t, fmt.Errorf("ask the cluster for its receipt: %w", err)
	case a.Status.Receipt == nil:
		return t, errors.New("this cluster has no receipt of a promotion")
	case a.State.CopyIncomplete:
		return t, errors.New("the copy was not complete at the promotion, so records of any age may be missing")
	case a.Status.Cut != nil && a.Status.Doubts == nil:
		return t, errRewound
	}
	oldest := a.State.Promotion.Time
	for _, l := range a.Status.Receipt {
		oldest = min(oldest, l.CaughtUpAt)
	}
	return time.UnixMilli(oldest), nil
}

func (r *rewinder) run() error {
	for _, group := range r.groups {
		if err := r.plan(group); err != nil {
			return fmt.Errorf("group %s: %w", group, err)
		}
	}
	moving, complete := r.printPlan()
	if moving == nil {
		r.Env.Println("No offset would move back. Nothing was changed.")
	} else if err := r.checkStopped(moving); err != nil {
		return err
	} else if err := r.confirm(); err != nil {
		return err
	}
	for _, group := range moving {
		if err := r.commit(group); err != nil {
			r.resume = "Check that the group has no members. The command can be repeated."
			return fmt.Errorf("group %s: %w", group, err)
		}
	}
	if !complete {
		return tool.Exit(1)
	}
	return nil
}

func (r *rewinder) plan(group string) error {
	current, err := r.Admin.GroupOffsets(group, true)
	if err != nil {
		return err
	}
	if len(current) == 0 {
		return errors.New("it has no committed offsets; check its name with highwater groups --list")
	}
	history, err := r.historyOf(group)
	if err != nil {
		return fmt.Errorf("read %s: %w", kafka.ConsumerOffsetsTopic, err)
	}
	logs, err := r.logsOf(client.SortedPartitions(current)...)
	r.moves[group] = map[kafka.TopicPartition]rewind.Move{}
	for tp, log := range logs {
		r.moves[group][tp] = history.Move(group, tp, rewind.Position{Current: current[tp].Offset, LogStart: log.Start, LogEnd: log.End})
	}
	return err
}

// historyOf reads a group's partition of __consumer_offsets, unless another group has the same.
func (r *rewinder) historyOf(group string) (*rewind.History, error) {
	all, err := r.Admin.DescribeTopic(kafka.ConsumerOffsetsTopic)
	if err != nil {
		return nil, err
	}
	tp := kafka.TopicPartition{Topic: kafka.ConsumerOffsetsTopic, Partition: kafka.CoordinatorPartition(group, int32(len(all)))}
	if h := r.histories[tp.Partition]; h != nil {
		return h, nil
	}
	logs, err := r.logsOf(tp)
	if err != nil {
		return nil, err
	}
	h := rewind.NewHistory(r.before.UnixMilli())
	r.histories[tp.Partition] = h
	var malformed error
	err = logs[tp].EachCommitted(0, func(b record.Batch) bool {
		malformed = r.replay(h, b)
		return malformed == nil
	})
	return h, cmp.Or(err, malformed)
}

func (r *rewinder) replay(h *rewind.History, b record.Batch) error {
	if b.Control() {
		h.AddMarker(b.ProducerID(), b.MaxTimestamp())
		return nil
	}
	for rec, err := range b.All() {
		if err != nil {
			return err
		}
		key, _ := schema.ReadKey(schema.LogGroup, rec.Key) // an unknown key is no commit
		k, ok := key.(*schema.OffsetCommitKey)
		if !ok || !slices.Contains(r.groups, k.Group) {
			continue
		}
		if rec.Value == nil {
			h.Add(*k, nil)
			continue
		}
		v := schema.NewOffsetCommitValue()
		if _, err := schema.ReadVersioned(v, rec.Value); err != nil {
			return fmt.Errorf("offset %d: %w", rec.Offset, err)
		}
		if b.Transactional() {
			h.AddPending(b.ProducerID(), *k, v)
		} else {
			h.Add(*k, v)
		}
	}
	return nil
}

// printPlan returns the groups that move, and whether each partition has a commit to go back to.
func (r *rewinder) printPlan() (moving []string, complete bool) {
	var rows [][]string
	var missing, expired []string
	for _, group := range r.groups {
		for _, tp := range client.SortedPartitions(r.moves[group]) {
			m, name := r.moves[group][tp], fmt.Sprintf("%s in %v", group, tp)
			committed := moment(m.Committed)
			if m.Committed == 0 {
				committed, missing = "-", append(missing, name)
			}
			if m.Expired {
				expired = append(expired, name)
			}
			if m.To < m.From {
				moving = append(moving, group)
			}
			rows = append(rows, []string{group, tp.String(), fmt.Sprint(m.From), fmt.Sprint(m.To), committed})
		}
	}
	r.Env.Printf("Plan: go back to the last commits before %s.\n", moment(r.before.UnixMilli()))
	tool.PrintTable(r.Env, []string{"GROUP", "PARTITION", "CURRENT-OFFSET", "NEW-OFFSET", "COMMITTED-AT"}, rows)
	r.section("These stay where they are, because no earlier commit is left. Compaction has removed it, or the group began later:", missing)
	r.section("These can't go back all the way, because the records were deleted:", expired)
	return slices.Compact(moving), missing == nil
}

func (r *rewinder) checkStopped(groups []string) error {
	all, err := r.Admin.ListGroups(nil, nil)
	var running []string
	for _, g := range all {
		if slices.Contains(groups, g.Group) && g.GroupState != "Empty" {
			running = append(running, g.Group)
		}
	}
	if running != nil {
		r.section("It is not possible to rewind groups that have members. Stop those of:", running)
		return tool.Exit(1)
	}
	return err
}

// commit reads the offsets again, because someone may have lowered them since the plan was shown.
func (r *rewinder) commit(group string) error {
	current, err := r.Admin.GroupOffsets(group, true)
	offsets := map[kafka.TopicPartition]int64{}
	for tp, m := range r.moves[group] {
		if m.To < min(m.From, current[tp].Offset) {
			offsets[tp] = m.To
		}
	}
	if err == nil && len(offsets) > 0 {
		err = r.Admin.AlterGroupOffsets(group, offsets)
	}
	if err == nil {
		r.Env.Printf("Moved %s back in %s.\n", group, tool.Many(len(offsets), "partition"))
	}
	return err
}
