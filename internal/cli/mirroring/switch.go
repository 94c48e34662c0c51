package mirroring

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/mirror"
	"github.com/highwater/highwater/internal/mirror/mirrorloop"
)

const aboutSwitch = `Moves consumer groups to another cluster, or back. Stop their consumers first, and start them there afterwards.

  highwater mirror switch mm2.properties --from A --to B --group GROUP
  highwater mirror switch mm2.properties --from A --to B --all-groups --source-lost

It waits until the copy has caught up, translates the offsets, shows its plan and asks. Then it commits the offsets.
Exit status: 0 if the groups have moved, 1 if it refused, 2 for an error.
`

// switchCommand has the options of highwater mirror switch.
type switchCommand struct {
	*command
	fromOption, toOption, group, all, lost, timeout, yes, force, dryRun *tool.Option

	from, to string
}

func switchGroups(base *command) error {
	c := &switchCommand{command: base}
	c.fromOption = c.Value("from", "alias", "REQUIRED: The cluster that the groups leave.")
	c.toOption = c.Value("to", "alias", "REQUIRED: The cluster that they move to.")
	c.group = c.Value("group", "name", "A group to move. Repeat it for several.")
	c.all = c.Flag("all-groups", "Move every group that the file selects and that reads a mirrored topic.")
	c.lost = c.Flag("source-lost", "The cluster that the groups leave is gone. Use their last checkpoints, and say what may be missing.")
	c.timeout = c.Value("timeout", "duration", "How long to wait for consumers to stop and for the copy to catch up. (default: 2m)")
	c.yes = c.Flag("yes", "Don't ask for confirmation.")
	c.force = c.Flag("force", "After --timeout, move the groups although the copy is behind, lacks records that they have not read, or can't be compared, or a lost source answers. "+
		"They may then never read those records.")
	c.dryRun = c.Flag("dry-run", "Show the plan as of now, and change nothing.")
	order, err := c.parseOrder()
	if err != nil {
		return err
	}
	s, err := mirrorloop.NewSwitch(c.config, c.from, c.to)
	if err != nil {
		return err
	}
	defer s.Close()
	move, err := c.plan(s, order)
	if err != nil {
		return err
	}
	if err := c.show(move); err != nil {
		return err
	}
	if err := c.permit(move); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(c.Env.Context, time.Minute)
	defer cancel()
	moved, err := s.Commit(ctx, move)
	if len(moved) > 0 {
		c.say("Moved %s to %s. Start the consumers there.", strings.Join(moved, ", "), c.to)
	}
	if err != nil {
		return fmt.Errorf("%w; stop that group's consumers on %s, and repeat the command for the groups that have not moved", err, c.to)
	}
	return nil
}

func (c *switchCommand) parseOrder() (o mirrorloop.SwitchOptions, err error) {
	if err := c.parse(aboutSwitch); err != nil {
		return o, err
	}
	from, fromErr := c.Get(c.fromOption)
	to, toErr := c.Get(c.toOption)
	if err := cmp.Or(fromErr, toErr); err != nil {
		return o, err
	}
	c.from, c.to = from, to
	if c.config.Flow(from, to) == nil {
		return o, fmt.Errorf("--from and --to need two different aliases of %s", strings.Join(c.config.Clusters, ", "))
	}
	if c.CountGiven(c.group, c.all) != 1 {
		return o, errors.New("name the groups with --group, or use --all-groups")
	}
	if c.Has(c.group) {
		o.Groups = slices.Compact(slices.Sorted(slices.Values(c.All(c.group))))
	}
	o.Wait, err = c.duration(c.timeout, 2*time.Minute)
	if c.Has(c.dryRun) && !c.Has(c.timeout) {
		o.Wait = 0
	}
	return o, err
}

// say prints a line for people. With --json it goes to standard error.
func (c *switchCommand) say(format string, args ...any) {
	if c.Has(c.json) {
		c.Env.Errorf(format, args...)
	} else {
		c.Env.Printf(format+"\n", args...)
		c.Env.Flush()
	}
}

func (c *switchCommand) plan(s *mirrorloop.Switch, o mirrorloop.SwitchOptions) (*mirror.Move, error) {
	// The copy usually catches up within a second, which needs no line.
	next := time.Now().Add(time.Second)
	s.Progress = func(text string) {
		if time.Now().After(next) {
			next = time.Now().Add(5 * time.Second)
			c.say("Waiting: %s", text)
		}
	}
	ctx, cancel := context.WithTimeout(c.Env.Context, duration.Sum(o.Wait, 2*time.Minute))
	defer cancel()
	if c.Has(c.lost) {
		return s.PlanWithoutSource(ctx, o)
	}
	move, err := s.Plan(ctx, o)
	if errors.Is(err, mirrorloop.ErrNoSource) {
		err = fmt.Errorf("%w; if %s is lost, repeat the command with --source-lost", err, c.from)
	}
	return move, err
}

func (c *switchCommand) show(m *mirror.Move) error {
	if c.Has(c.json) {
		return c.printJSON(m)
	}
	var rows []string
	for _, g := range m.Groups {
		for _, o := range g.Offsets {
			rows = append(rows, fmt.Sprintf("%s\t%s-%d\t%d\t%s-%d\t%d\t%d", tool.Printable(g.Group), o.Topic, o.Partition, o.Offset, o.ToTopic, o.Partition, o.ToOffset, o.ReadTwice))
		}
	}
	twice, bound, of := "READ TWICE", "", ""
	if c.Has(c.lost) {
		twice, bound, of = "READ TWICE, AT MOST", "at most ", " of these partitions"
	}
	c.table(fmt.Sprintf("GROUP\tON %s\tOFFSET\tON %s\tOFFSET\t%s", c.from, c.to, twice), rows)
	c.Env.Println()
	for _, g := range m.Groups {
		c.say("%s will read %s%s%s twice.", tool.Printable(g.Group), bound, tool.Many(int(g.ReadTwice), "record"), of)
	}
	for _, note := range m.Notes {
		c.say("%s", tool.Printable(note))
	}
	if len(m.Missing) == 0 {
		return nil
	}
	c.say("\nRecords that %s received after these offsets may be missing on %s:", c.from, c.to)
	rows = nil
	slices.SortStableFunc(m.Missing, func(a, b mirror.Missing) int { return cmp.Compare(b.Behind, a.Behind) })
	for _, x := range m.Missing {
		rows = append(rows, fmt.Sprintf("%s-%d\t%d\t%s\t%d", x.Topic, x.Partition, x.After, x.Saved.Format(time.DateTime), x.Behind))
	}
	c.table("PARTITION\tLAST COPIED\tSAVED AT\tKNOWN TO FOLLOW", rows)
	return nil
}

// permit ends the command unless the operator wants the move, and it is safe or forced.
func (c *switchCommand) permit(m *mirror.Move) error {
	if len(m.Risks) > 0 {
		c.say("\nIt is not safe to move the groups now:")
		for _, risk := range m.Risks {
			c.say("  %s", tool.Printable(risk))
		}
	}
	switch {
	case c.Has(c.dryRun):
		c.say("Nothing was changed (--dry-run).")
		return tool.Exit(0)
	case len(m.Risks) > 0 && !c.Has(c.force):
		c.say("Refused. Remove the cause, wait longer with --timeout, or accept the consequences with --force.")
		return tool.Exit(1)
	case !c.Has(c.yes) && (c.Has(c.json) || !c.Env.Confirm()):
		c.say("Nothing was changed. In a script, use --yes.")
		return tool.Exit(1)
	}
	return nil
}
