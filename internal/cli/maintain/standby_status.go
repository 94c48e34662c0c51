package maintain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/standby"
)

func (t *standbyTool) status() error {
	a, err := t.ask(standby.Query{Kind: standby.AskStatus, WithDetails: true})
	if err != nil {
		return err
	}
	s := a.Status
	t.Env.Println(s.Summary())
	if s.Role == pair.Standby {
		t.Env.Println(s.Loss())
	}
	t.section("Notes:", s.Notes)
	t.printReceipt(a)
	t.printTails(a)
	t.section("Problems:", s.Findings())
	if len(s.Findings()) > 0 {
		return tool.Exit(1)
	}
	return nil
}

func (t *standbyTool) printReceipt(a *standby.Answer) {
	if a.Status.Receipt == nil {
		return
	}
	offset := func(o kafka.Offset) string {
		if o < 0 || o == pair.UnknownEnd {
			return "unknown"
		}
		return fmt.Sprint(o)
	}
	var rows [][]string
	var lost, aborted int64
	var damaged, incomplete, unheard []string
	oldest := a.State.Promotion.Time
	for _, l := range a.Status.Receipt {
		n := standby.KnownLoss(l.Fork)
		lost, aborted, oldest = lost+n, aborted+l.AbortedTxns, min(oldest, l.CaughtUpAt)
		loss := fmt.Sprint(n)
		if l.Incomplete {
			incomplete = append(incomplete, l.Name)
		}
		switch {
		case l.Damaged:
			damaged, loss = append(damaged, l.Name), "unknown"
		case l.SourceHighWatermark < 0, l.Incomplete && n == 0:
			unheard, loss = append(unheard, l.Name), "unknown"
		}
		if t.Has(t.verbose) || loss != "0" || l.AbortedTxns > 0 {
			complete := moment(l.CaughtUpAt)
			if a.State.CopyIncomplete || l.Incomplete {
				complete = "unknown"
			}
			rows = append(rows, []string{l.Name, offset(l.EndOffset), offset(l.SourceHighWatermark), loss, fmt.Sprint(l.AbortedTxns), complete})
		}
	}
	t.Env.Printf("Receipt of the promotion at %s, for %s (--verbose lists all):\n", moment(a.State.Promotion.Time), tool.Many(len(a.Status.Receipt), "partition"))
	if rows != nil {
		tool.PrintTable(t.Env, []string{"PARTITION", "FORK", "SOURCE-END", "LOST", "ABORTED", "LAST-COMPLETE"}, rows)
	}
	t.Env.Printf("Known loss: %s. This is a lower bound until the old primary returns: its rejoin and its status list what it has saved.\n", t.knownLoss(lost, a.Status.AbortedCommits, damaged, slices.Concat(unheard, a.Status.MissingTopics)))
	t.Env.Printf("Open transactions that were aborted, counted in each partition: %d.\n", aborted)
	t.printCut(a)
	if a.State.CopyIncomplete {
		t.Env.Println("The copy was not complete. Records of any age may be missing, and their transactions torn.")
		return
	}
	if names := slices.Concat(incomplete, a.Status.MissingTopics); names != nil {
		t.Env.Printf("The copy of %s was not complete. Records of any age may be missing there.\n", t.someOf(names))
	}
	if a.Status.Cut != nil && a.Status.Doubts == nil {
		t.Env.Printf("The copy was last complete at %s.\n", moment(oldest))
		return
	}
	t.Env.Printf("The copy was last complete at %s. Transactions that ended around or after then may be torn.\n", moment(oldest))
	t.Env.Println("highwater rewind-groups takes groups back to that time. Don't use --to-datetime, with which a group that was behind would skip records.")
}

// knownLoss describes the records that the logs lack at their ends, in aborted commits and in
// damaged partitions. It only says 0 if the source has shown the end of each partition.
func (t *standbyTool) knownLoss(atEnds, abortedCommits int64, damaged, unknown []string) string {
	var parts []string
	if abortedCommits > 0 {
		parts = append(parts, "the records of "+tool.Many(int(abortedCommits), "committed transaction")+" that the cut has aborted")
	}
	if atEnds > 0 || (abortedCommits == 0 && damaged == nil && unknown == nil) {
		parts = append(parts, tool.Many(int(atEnds), "record"))
	}
	if damaged != nil {
		parts = append(parts, "the damaged or missing records of "+t.someOf(damaged)+", which highwater doctor lists")
	}
	if unknown != nil {
		parts = append(parts, "an unknown number of records in "+t.someOf(unknown))
	}
	return strings.Join(parts, ", and ")
}

// printTails lists the shortest file for each end, because several replicas may have saved it.
func (t *standbyTool) printTails(a *standby.Answer) {
	inReceipt := func(x standby.SavedTail) bool { return x.SavedByCut && a.Status.Receipt != nil }
	tails := slices.DeleteFunc(slices.Clone(a.SavedTails), inReceipt)
	key := func(x standby.SavedTail) string { return x.Partition + x.Path[strings.LastIndex(x.Path, ".to-")+1:] }
	slices.SortStableFunc(tails, func(a, b standby.SavedTail) int {
		return cmp.Or(cmp.Compare(key(a), key(b)), cmp.Compare(b.FirstOffset, a.FirstOffset))
	})
	var lines []string
	var n int64
	for _, x := range slices.CompactFunc(tails, func(a, b standby.SavedTail) bool { return key(a) == key(b) }) {
		n += x.LastOffset - x.FirstOffset + 1
		lines = append(lines, fmt.Sprintf("%s, offsets %d to %d: broker %d, %s", x.Partition, x.FirstOffset, x.LastOffset, x.Broker, x.Path))
	}
	t.section(fmt.Sprintf("Saved before a truncation: %s. This is not the loss: the files may overlap, be from earlier truncations, or have records that the peer had too. Get the lost records back with highwater recover-records, and then remove the files:", tool.Many(int(n), "offset")), lines)
}

// printCut describes the cut of the last promotion. It names the longest file of each partition,
// because a follower saves only what it truncates.
func (t *standbyTool) printCut(a *standby.Answer) {
	sentences := a.Status.Cut
	if t.Has(t.verbose) && a.Status.VerboseCut != nil {
		sentences = a.Status.VerboseCut
	}
	for _, sentence := range sentences {
		t.Env.Println(tool.Printable(sentence)) // clients choose the groups' names
	}
	t.section("The cut is not proven:", a.Status.Doubts)
	files := slices.DeleteFunc(slices.Clone(a.SavedTails), func(x standby.SavedTail) bool { return !x.SavedByCut })
	slices.SortStableFunc(files, func(a, b standby.SavedTail) int {
		return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.FirstOffset, b.FirstOffset), cmp.Compare(b.LastOffset, a.LastOffset))
	})
	var lines []string
	for _, x := range slices.CompactFunc(files, func(a, b standby.SavedTail) bool { return a.Partition == b.Partition }) {
		lines = append(lines, fmt.Sprintf("%s: broker %d, %s", x.Partition, x.Broker, x.Path))
	}
	t.section("What the cut has taken back is in these files:", lines)
}
