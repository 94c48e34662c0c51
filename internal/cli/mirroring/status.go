package mirroring

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/mirror"
	"github.com/highwater/highwater/internal/mirror/mirrorloop"
)

const aboutStatus = `Shows for each flow who runs it, how many records remain to be copied, and how old the oldest of them is.

  highwater mirror status mm2.properties

The figures count from the positions that the mirror has saved, which it does every second.
Exit status: 0 if every flow runs, 1 if one doesn't, a cluster doesn't answer or a record can't be read, 2 for an error.
`

func showStatus(c *command) error {
	timeout := c.Value("timeout", "duration", "How long the clusters may take to answer. (default: 15s)")
	if err := c.parse(aboutStatus); err != nil {
		return err
	}
	limit, err := c.duration(timeout, 15*time.Second)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(c.Env.Context, limit)
	defer cancel()
	flows := slices.DeleteFunc(slices.Clone(c.config.Flows), func(f *mirror.Flow) bool { return !f.Enabled })
	if len(flows) == 0 {
		return fmt.Errorf("%s enables no flow; highwater config check explains it", c.Rest[0])
	}
	all := make([]mirrorloop.Status, len(flows))
	var wg sync.WaitGroup
	for i, f := range flows {
		wg.Go(func() { all[i] = mirrorloop.StatusOf(ctx, f) })
	}
	wg.Wait()
	if c.Has(c.json) {
		err = c.printJSON(map[string]any{"flows": all})
	} else {
		c.printStatus(all)
	}
	if err == nil && slices.ContainsFunc(all, func(s mirrorloop.Status) bool { return s.Error != "" || s.Unreadable || len(s.Processes) == 0 }) {
		return tool.Exit(1)
	}
	return err
}

func (c *command) printStatus(all []mirrorloop.Status) {
	var flows, partitions, problems []string
	for _, s := range all {
		name, hosts := s.Source+"->"+s.Target, cmp.Or(strings.Join(s.Processes, ", "), "none")
		for _, text := range s.Problems {
			problems = append(problems, name+": "+tool.Printable(text))
		}
		if s.Error != "" {
			flows, problems = append(flows, name+"\t?\t?\t?\t"+cmp.Or(strings.Join(s.Processes, ", "), "?")), append(problems, name+": "+s.Error)
			continue
		}
		flows = append(flows, fmt.Sprintf("%s\t%d\t%d\t%s\t%s", name, len(s.Partitions), s.Remaining, delay(s.Delay), hosts))
		if len(s.Processes) == 0 {
			problems = append(problems, name+": no process runs this flow.")
		}
		if len(s.Processes) > 0 && s.Delay > 5000 {
			problems = append(problems, name+": if a delay keeps growing, the partition may have stopped. The mirror's log says why.")
		}
		slices.SortStableFunc(s.Partitions, func(a, b mirrorloop.PartitionStatus) int { return cmp.Compare(b.Delay, a.Delay) })
		for _, p := range s.Partitions {
			if p.Open != nil {
				problems = append(problems, fmt.Sprintf("%s: %s-%d waits at offset %d for an open transaction of %s. If it stays open, run highwater doctor on %s.",
					name, p.Topic, p.Partition, p.Open.Offset, p.Open.Producer(), s.Source))
			}
			if p.Remaining > 0 || c.Has(c.verbose) {
				partitions = append(partitions, fmt.Sprintf("%s\t%s-%d\t%d\t%s", name, p.Topic, p.Partition, p.Remaining, delay(p.Delay)))
			}
		}
	}
	c.table("FLOW\tPARTITIONS\tREMAINING\tDELAY\tPROCESSES", flows)
	if len(partitions) > 0 {
		c.Env.Println()
		c.table("FLOW\tPARTITION\tREMAINING\tDELAY", partitions)
	}
	if len(problems) > 0 {
		c.Env.Println("\n" + strings.Join(problems, "\n"))
	}
}

func delay(ms int64) time.Duration {
	return duration.Millis(ms).Round(100 * time.Millisecond)
}
